"""A member that has its data is who its directory says, whatever the --initial-... flags are."""

import json
from pathlib import Path

import pytest

from racos.mvcc.members.commands import Occupant
from racos.mvcc.members.table import Members
from racos.node.settings.config import ConfigError, NodeConfig, parse
from racos.node.settings.identity import (
    Identity,
    Member,
    follow,
    identify,
    moved,
    remember,
    serves_at,
)

URLS = {f"n{i}": f"http://10.0.0.{i}:2380" for i in (1, 2, 3)}
INITIAL = ",".join(f"{name}={url}" for name, url in URLS.items())
FOUNDING = f"--name=n1 --initial-cluster={INITIAL} --initial-advertise-peer-urls={URLS['n1']}"
LONE = "--name=n1 --initial-advertise-peer-urls=http://10.0.0.1:2380"
ONLY_IDS = ("version", "member_id", "cluster_id", "name")  # what the first version wrote


def read(directory: Path, flags: str) -> NodeConfig:
    return parse([*flags.split(), f"--data-dir={directory}"], {})


def found(directory: Path, flags: str = FOUNDING) -> Identity:
    identity = identify(read(directory, flags))
    remember(directory, identity)
    return identity


def forget_members(directory: Path) -> None:
    path = directory / "identity.json"
    fields = json.loads(path.read_text())
    path.write_text(json.dumps({name: fields[name] for name in ONLY_IDS}))


def urls_of(identity: Identity) -> dict[str, tuple[str, ...]]:
    return {member.name: member.peer_urls for member in identity.members}


@pytest.mark.parametrize(
    "flags",
    [
        "",
        "--name=n1",
        "--name=n1 --initial-cluster-token=other",
        "--name=n1 --initial-cluster=n1=http://10.0.0.1:2380",
        "--name=n1 --initial-cluster=nonsense --initial-advertise-peer-urls=ftp://x/y",
        f"--name=n1 --initial-cluster={','.join(f'{n}={u}/' for n, u in URLS.items())}",
        f"--initial-advertise-peer-urls={URLS['n1']}/ --initial-cluster=a=http://10.0.0.9:1",
    ],
)
def test_flags_that_say_nothing_new_change_nothing(tmp_path: Path, flags: str) -> None:
    founded = found(tmp_path)
    config = read(tmp_path, flags)
    assert (config.name, config.n) == ("n1", 3)
    assert identify(config) == founded


def test_members_are_looked_for_where_flags_say_and_where_they_were(tmp_path: Path) -> None:
    founded = found(tmp_path)
    moved = "n1=http://b:1,n2=http://b:2,renamed=http://10.0.0.3:2380,x=http://b:9"
    config = read(tmp_path, f"--name=n1 --initial-cluster={moved}")
    identity = identify(config)
    assert identity[:3] == founded[:3]
    assert [member.id for member in identity.members] == [member.id for member in founded.members]
    assert urls_of(identity) == {
        "n1": ("http://b:1",),
        "n2": ("http://b:2", URLS["n2"]),
        "renamed": (URLS["n3"],),
    }
    assert config.initial_advertise_peer_urls == ("http://b:1",)
    (warning,) = config.warnings
    assert "x not in the cluster" in warning


def test_a_member_may_be_renamed_but_not_to_another_ones_name(tmp_path: Path) -> None:
    founded = found(tmp_path)
    renamed = identify(read(tmp_path, f"--name=new --initial-cluster={INITIAL}"))
    assert (renamed.member_id, renamed.members[renamed.lane].name) == (founded.member_id, "new")
    with pytest.raises(ConfigError, match="belongs to the member named n1, not n2, which is"):
        read(tmp_path, "--name=n2")


def test_another_engine_cannot_read_it(tmp_path: Path) -> None:
    found(tmp_path)
    with pytest.raises(ConfigError, match="was not made with --engine=queue"):
        read(tmp_path, "--engine=queue")


def test_a_damaged_identity_is_named(tmp_path: Path) -> None:
    (tmp_path / "identity.json").write_text("{")
    with pytest.raises(ConfigError, match=r"identity.json: damaged"):
        read(tmp_path, FOUNDING)


def test_a_directory_without_members_learns_them_from_the_founding_flags(tmp_path: Path) -> None:
    founded = found(tmp_path)
    forget_members(tmp_path)
    wrong = identify(read(tmp_path, FOUNDING + " --initial-cluster-token=other"))
    with pytest.raises(Exception, match="start it once with the --initial-cluster and"):
        remember(tmp_path, wrong)
    assert found(tmp_path) == founded
    assert identify(read(tmp_path, "")) == founded


def test_the_directory_of_a_lone_member_needs_no_founding_flags(tmp_path: Path) -> None:
    founded = found(tmp_path, LONE)
    forget_members(tmp_path)
    other = found(tmp_path, "--name=x --initial-advertise-peer-urls=http://b:1")
    assert (other.member_id, other.cluster_id) == (founded.member_id, founded.cluster_id)
    assert urls_of(other) == {"x": ("http://b:1",)}


def table_of(identity: Identity, changes: int, lane: int, occupant: Occupant | None) -> Members:
    """Its members, but for one."""
    positions = [Occupant(*each[:3]) for each in identity.members]
    return Members(changes, (*positions[:lane], occupant, *positions[lane + 1 :]))


def another(identity: Identity) -> int:
    return next(lane for lane in range(3) if lane != identity.lane)


@pytest.mark.parametrize("id_", [1, 2**64 - 1])
def test_who_takes_the_place_of_another_has_its_lane(tmp_path: Path, id_: int) -> None:
    founded = found(tmp_path)
    lane, new = another(founded), Occupant(id_, "", ("http://new:1",), since=2)
    changed = follow(founded, table_of(founded, 2, lane, new))
    assert changed.members[lane] == Member(id_, "", ("http://new:1",), ())
    remember(tmp_path, changed)
    again = identify(read(tmp_path, ""))
    assert (again.lane, again.changes) == (founded.lane, 2)
    assert [each[:3] for each in again.members] == [each[:3] for each in changed.members]


def test_a_place_without_a_member_stays_free(tmp_path: Path) -> None:
    founded = found(tmp_path)
    lane = another(founded)
    remember(tmp_path, follow(founded, table_of(founded, 1, lane, None)))
    config = read(tmp_path, f"--initial-cluster={INITIAL}")  # which still names who has left
    assert (config.n, config.f) == (3, 1)
    assert [at for at, each in enumerate(identify(config).members) if not each.id] == [lane]


def test_a_table_of_a_later_generation_is_kept_as_such_with_as_many_members(tmp_path: Path) -> None:
    founded = found(tmp_path)
    remember(tmp_path, follow(founded, table_of(founded, 9, another(founded), None), 2))
    again = identify(read(tmp_path, ""))
    assert (again.voters, again.generation) == (3, 2)


def test_the_number_of_a_directory_outlasts_a_change_and_a_start(tmp_path: Path) -> None:
    founded = found(tmp_path)
    lane = another(founded)
    met = serves_at(tmp_path, serves_at(tmp_path, founded, lane, (), 2**63 - 1), lane, (), 0)
    remember(tmp_path, follow(met, table_of(founded, 1, 3 - lane - founded.lane, None)))
    assert identify(read(tmp_path, "")).members[lane].directory == 2**63 - 1


def test_an_address_is_the_last_one_told(tmp_path: Path) -> None:
    """By the member itself since the table had it, or to the table since."""
    founded = found(tmp_path)
    lane = another(founded)
    own = Occupant(*founded.members[lane][:3])
    told = moved(tmp_path, founded, lane, ("http://itself:1",))
    after = follow(told, table_of(founded, 1, lane, own))
    assert after.members[lane].peer_urls == ("http://itself:1",)
    updated = own._replace(peer_urls=("http://table:1",), since=2)
    after = follow(after, table_of(founded, 2, lane, updated))
    assert after.members[lane].peer_urls == ("http://table:1",)


@pytest.mark.parametrize("in_the_way", ["identity.json.new", "identity.json"])
def test_client_urls_that_cannot_be_kept_are_known_and_warned_of_once(tmp_path, caplog, in_the_way):
    identity, urls = found(tmp_path), ("http://elsewhere:1",)
    lane = another(identity)
    (tmp_path / in_the_way).unlink(missing_ok=True)
    (tmp_path / in_the_way).mkdir()
    for _ in range(2):
        identity = serves_at(tmp_path, identity, lane, urls)
    assert identity.members[lane].client_urls == urls
    assert caplog.text.count(f"peer.urls lane={lane} cannot be kept") == 1


def test_a_directory_knows_how_its_values_are_coded(tmp_path: Path) -> None:
    config = read(tmp_path, f"{FOUNDING} --data-fragments=1")
    remember(tmp_path, identify(config), config.k)
    moved(tmp_path, identify(config), 1, ("http://10.0.0.9:2380",))
    assert read(tmp_path, "").k == read(tmp_path, "--data-fragments=1").k == 1
    with pytest.raises(ConfigError, match=r"--data-fragments is 2, but .* was made with 1"):
        read(tmp_path, "--data-fragments=2")


def test_an_older_directory_takes_no_flag_for_how_they_are_coded(tmp_path: Path) -> None:
    remember(tmp_path, found(tmp_path), 2)
    assert read(tmp_path, "--data-fragments=1").k == 1
