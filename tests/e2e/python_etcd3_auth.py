"""What python-etcd3 does for a user who may read and write below app/, at the port of localhost
given, with the files of an authority, a key and a certificate: it sends tokens over TLS only.

A program of its own, as python_etcd3.py.
"""

import sys
from typing import Any

import etcd3  # type: ignore[import-untyped]
import grpc
import pytest


def main() -> None:
    port, (trusted, key, certificate) = int(sys.argv[1]), sys.argv[2:]

    def log_in(password: str) -> Any:
        files = trusted, key, certificate
        return etcd3.client("localhost", port, *files, timeout=20, user="ann", password=password)

    with pytest.raises(grpc.RpcError, match="invalid user ID or password"):
        log_in("wrong")
    client = log_in("pencil")
    client.put("app/python", "1")
    assert client.get("app/python")[0] == b"1"
    client.put("app/large", "x" * 100_000)
    assert len(client.get("app/large")[0]) == 100_000
    lease = client.lease(60)
    client.put("app/leased", "1", lease=lease)
    assert lease.refresh()[0].TTL == 60
    assert lease.keys == [b"app/leased"]
    lease.revoke()
    assert client.get("app/leased") == (None, None)
    with pytest.raises(grpc.RpcError, match="permission denied"):
        client.put("b", "1")
    events, cancel = client.watch_prefix("app/")
    client.put("app/watched", "1")
    assert next(events).key == b"app/watched"
    cancel()
    client.close()
    print("done")


if __name__ == "__main__":
    main()
