"""Single questions that cannot be answered end with a line that says why."""

import pytest

from bench.probe import back_up, member_status
from cluster.supervisor import LocalCluster
from etcdshim.pb import rpc_pb2 as pb
from etcdshim.pb.rpc_pb2_grpc import AuthStub
from tests.compat.endpoints import channel


@pytest.mark.parametrize(
    ("endpoint", "why"), [("127.0.0.1:99999", "is no endpoint"), ("127.0..1:1", "cannot connect")]
)
async def test_a_mistyped_endpoint(endpoint, why):
    with pytest.raises(ConnectionError, match=why):
        await member_status(endpoint)


@pytest.mark.process
async def test_a_backup_that_is_refused_is_not_timed_as_one():
    with LocalCluster(1) as cluster, channel(cluster.endpoints()[0]) as to:
        await back_up(cluster.endpoints()[0], 10.0)
        auth = AuthStub(to)
        auth.UserAdd(pb.AuthUserAddRequest(name="root", password="p"))
        auth.UserGrantRole(pb.AuthUserGrantRoleRequest(user="root", role="root"))
        auth.AuthEnable(pb.AuthEnableRequest())
        with pytest.raises(ConnectionError, match=r"a backup is not whole: .*user name is empty"):
            await back_up(cluster.endpoints()[0], 10.0)
