"""Quorum recovery with `peers.json`: the surviving nodes keep all their entries and converge."""

import json
from pathlib import Path

import msgpack
import pytest
from cluster.raft.test_store import fill, read, start_cluster
from sim.fault_free import build_fault_free_world
from sim.world import World
from structlog.testing import capture_logs
from support.harness.polling import wait_until

from strongroom_cluster.membership import (
    Members,
    MembershipChangeRejected,
    MembersInvalid,
    decode_members,
    encode_members,
    require_single_change,
)
from strongroom_cluster.raft.disk import quorum_recovery
from strongroom_cluster.raft.disk.quorum_recovery import (
    QuorumRecovery,
    QuorumRecoveryRejected,
    complete_quorum_recovery,
    load_quorum_recovery,
    parse_peers_file,
    read_pending_recovery,
)
from strongroom_storage.errors import StoreCorrupt

OLD = Members({"n0": "h:1", "n1": "h:2", "n2": "h:3"})


def encode_peers(*entries: object) -> str:
    return json.dumps(entries)


def build_peer(name: str, address: str = "10.0.0.1:8201", **fields: object) -> dict[str, object]:
    return {"id": name, "address": address, **fields}


def start_quorum_recovery(directory: Path, node_id: str, members: Members, last_index: int, now: float) -> None:
    if (pending := read_pending_recovery(directory, node_id, members, now)) is not None:
        pending.start(last_index)


# Parsing and applying `peers.json`


def test_peers_file_in_vaults_format_is_parsed(tmp_path: Path) -> None:
    path = tmp_path / "peers.json"
    path.write_text(
        encode_peers(
            build_peer("n0", non_voter=False),
            build_peer("n1", "[::1]:8201"),
            build_peer("n2", "node.example:1", non_voter=True),
        )
    )
    members = Members({"n0": "10.0.0.1:8201", "n1": "[::1]:8201"}, {"n2": "node.example:1"})
    assert parse_peers_file(path, "n0") == parse_peers_file(path, "n2") == (members, False)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "not valid JSON"),
        ("\x00\xff", "not valid JSON"),
        ("[" * 100_000, "not valid JSON|larger"),
        ("{}", "list of 1 to"),
        ("[]", "list of 1 to"),
        ('"n0"', "list of 1 to"),
        (encode_peers(*[build_peer(f"n{number}", f"10.0.0.1:{number + 1}") for number in range(65)]), "list of 1 to"),
        (encode_peers("n0"), "entry 1 needs the strings"),
        (encode_peers({"id": "n0"}), "entry 1 needs the strings"),
        (encode_peers({"id": 7, "address": "h:1"}), "entry 1 needs the strings"),
        (encode_peers(build_peer("")), "entry 1 needs the strings"),
        (encode_peers(build_peer("n0", nonvoter=True)), 'entry 1 has the unknown key "nonvoter"'),
        (encode_peers({"id": "n0", "addr": "h:1"}), 'entry 1 has the unknown key "addr"'),
        (encode_peers(build_peer("n0", non_voter="false")), "true or false"),
        (encode_peers(build_peer("n0", force="false")), '"force" of entry 1 must be true or false'),
        (encode_peers(build_peer("n0", non_voter=None)), "true or false"),
        (encode_peers(build_peer("n0", "10.0.0.1")), "address of entry 1"),
        (
            encode_peers(build_peer("n0", "https://10.0.0.1:8201")),
            "address of entry 1: a cluster address must be host:port, without a scheme",
        ),
        (encode_peers(build_peer("n0", "0.0.0.0:8201")), "address of entry 1"),
        (encode_peers(build_peer("n0"), build_peer("n0", "10.0.0.2:1")), "entry 2 has a duplicate id"),
        (encode_peers(build_peer("n0"), build_peer("n1")), "entry 2 has a duplicate id or address"),
        (encode_peers(build_peer("n1")), 'does not list this node, "n0"'),
        (encode_peers(build_peer("n0", non_voter=True)), "at least one node must be a voter"),
        (encode_peers(build_peer("n0"), build_peer("x" * 254, "10.0.0.2:1")), "too long"),
        (" " * (quorum_recovery.PEERS_BYTES_MAX + 1), "larger than"),
    ],
)
def test_invalid_peers_file_is_rejected_and_changes_nothing(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "peers.json").write_text(text, encoding="latin-1")
    with pytest.raises(QuorumRecoveryRejected, match=message) as raised:
        start_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    assert str(tmp_path / "peers.json") in str(raised.value)
    assert [path.name for path in tmp_path.iterdir()] == ["peers.json"]


def test_recovery_of_a_node_without_data_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "peers.json").write_text(encode_peers(build_peer("n0")))
    with pytest.raises(QuorumRecoveryRejected, match="no cluster state"):
        start_quorum_recovery(tmp_path, "n0", Members(), 0, 1000.0)


def test_peers_file_is_found_in_vaults_location_and_two_files_are_rejected(tmp_path: Path) -> None:
    (tmp_path / "raft").mkdir()
    (tmp_path / "raft" / "peers.json").write_text(encode_peers(build_peer("n0")))
    (tmp_path / "peers.json").write_text(encode_peers(build_peer("n0")))
    with pytest.raises(QuorumRecoveryRejected, match="exist: remove one"):
        start_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    (tmp_path / "peers.json").unlink()
    start_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    assert (tmp_path / "raft" / "peers.json.applied").exists()
    assert load_quorum_recovery(tmp_path, OLD).members.voters == {"n0": "10.0.0.1:8201"}


class Crash(BaseException):
    pass


@pytest.mark.parametrize("step", ["write", "sync", "rename", "name"])
def test_recovery_resumes_after_a_crash_at_any_step(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str) -> None:
    (tmp_path / "peers.json").write_text(encode_peers(build_peer("n0")))

    def crash(*_arguments: object) -> None:
        raise Crash

    with monkeypatch.context() as patch:
        if step == "write":
            patch.setattr(quorum_recovery, "replace_file", crash)
        elif step == "sync":
            real = quorum_recovery.replace_file
            patch.setattr(quorum_recovery, "replace_file", lambda path, content: (real(path, content), crash()))
        elif step == "rename":
            patch.setattr(
                Path, "replace", lambda path, target: crash() if path.name == "peers.json" else path.rename(target)
            )
        else:
            patch.setattr(quorum_recovery, "sync_directory", crash)
        with pytest.raises(Crash):
            start_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    for now in (1001.0, 1002.0):
        start_quorum_recovery(tmp_path, "n0", OLD, 9, now)
    recovery = load_quorum_recovery(tmp_path, OLD)
    assert (recovery.members.voters, recovery.replaced_generation) == ({"n0": "10.0.0.1:8201"}, 0)
    assert (tmp_path / "peers.json.applied").exists()
    assert not (tmp_path / "peers.json").exists()


def test_quorum_recovery_completes_when_the_store_has_a_newer_membership(tmp_path: Path) -> None:
    (tmp_path / "peers.json").write_text(encode_peers(build_peer("n0")))
    start_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    members = load_quorum_recovery(tmp_path, OLD).members
    assert members.generation == 1000
    assert load_quorum_recovery(tmp_path, members.with_learner("n7", "h:7")) is None
    assert not (tmp_path / "rescue").exists()
    complete_quorum_recovery(tmp_path)
    # A second recovery increments the generation, even if the clock went back.
    (tmp_path / "peers.json").write_text(encode_peers(build_peer("n0")))
    start_quorum_recovery(tmp_path, "n0", members, 9, 5.0)
    assert load_quorum_recovery(tmp_path, members).members.generation == 1001


def test_corrupt_recovery_file_prevents_startup(tmp_path: Path) -> None:
    (tmp_path / "peers.json").write_text(encode_peers(build_peer("n0")))
    start_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    path = tmp_path / "rescue"
    content = path.read_bytes()
    for offset in range(len(content)):
        path.write_bytes(content[:offset] + bytes([content[offset] ^ 1]) + content[offset + 1 :])
        with pytest.raises(QuorumRecoveryRejected, match="corrupt"):
            load_quorum_recovery(tmp_path, OLD)
        path.write_bytes(content[:offset])
        with pytest.raises(QuorumRecoveryRejected, match="corrupt"):
            load_quorum_recovery(tmp_path, OLD)


def test_membership_changes_preserve_the_quorum_recovery_generation() -> None:
    members = Members({"a": "h:1"}, {}, 7)
    assert decode_members(encode_members(members)) == members
    changed = members.with_learner("b", "h:2").with_voter("b").with_demoted("a").without("a").with_learner("b", "h:3")
    assert changed == Members({"b": "h:3"}, {}, 7)
    assert encode_members(Members({"a": "h:1"})) == encode_members(Members({"a": "h:1"}, {}, 0))
    with pytest.raises(MembersInvalid):
        decode_members(encode_members(members)[:-1] + b"\x00")
    with pytest.raises(MembershipChangeRejected, match="changed concurrently"):
        require_single_change(members, Members({"a": "h:1"}))


# Survivors with diverged logs


def find_leader(world: World, names: set[str]):
    cores = [world.nodes[name].core for name in names]
    return next((core for core in cores if core is not None and core.raft.is_established_leader), None)


def partition(world: World, *side: str) -> None:
    rest = set(world.nodes) - set(side)
    world._cut = {(a, b) for a in side for b in rest} | {(b, a) for a in side for b in rest}


def write(world: World, core, count: int) -> None:
    def record_result(index: int | None, value: int) -> None:
        if index is not None:
            world.acknowledged[index] = ("r", value)

    for _ in range(count):
        world._value += 1
        core.propose(msgpack.packb(("r", world._value)), lambda index, value=world._value: record_result(index, value))


@pytest.mark.parametrize("survivors", [{"stray", "first"}, {"stray", "late"}, {"first", "late"}])
@pytest.mark.parametrize("is_power_cut", [False, True])
def test_survivors_with_diverged_logs_converge_and_keep_acknowledged_writes(
    survivors: set[str], is_power_cut: bool
) -> None:
    """Three of five nodes are lost.

    One node has uncommitted entries as a partitioned leader, one has all entries, and one lags.
    """
    world = build_fault_free_world(5)
    assert world.run_for(5, lambda: find_leader(world, set(world.nodes)) is not None)
    stray = find_leader(world, set(world.nodes))
    write(world, stray, 5)
    world.run_for(0.5)
    partition(world, stray.name)
    write(world, stray, 30)  # far more entries than the others will have, of an older term
    world.run_for(1)
    others = set(world.nodes) - {stray.name}
    assert world.run_for(5, lambda: find_leader(world, others) is not None)
    first = find_leader(world, others)
    write(world, first, 4)
    world.run_for(0.5)
    late = next(name for name in sorted(others) if name != first.name)
    partition(world, stray.name, late)
    write(world, first, 3)
    world.run_for(0.5)
    acknowledged = dict(world.acknowledged)
    assert len(acknowledged) == 12
    names_by_role = {"stray": stray.name, "first": first.name, "late": late}
    survivor_names = {names_by_role[name] for name in survivors}
    for node in world.nodes.values():
        node.crash(is_power_cut=is_power_cut)
    assert len({world.nodes[name].disk.last_index for name in survivor_names}) == 2
    remove_lost_nodes(world, survivor_names)
    for generation, name in enumerate(sorted(survivor_names), 1000):
        others = Members({other: f"{other}:1" for other in survivor_names}, {}, generation)
        world.nodes[name].start(quorum_recovery=QuorumRecovery(others, 0))
    # at first, the new members lack entries that were committed before
    check, world.check_promises = world.check_promises, bool
    assert world.run_for(10, lambda: find_leader(world, survivor_names) is not None)
    assert world.run_for(
        5, lambda: all(not world.nodes[name].core.configuration.quorum_recovery for name in survivor_names)
    )
    world.check_promises = check
    core = find_leader(world, survivor_names)
    if "first" in survivors:
        assert world.acknowledged == acknowledged
    else:
        assert len(world.acknowledged) >= 5
    write(world, core, 3)
    world.run_for(0.5)
    world.check()
    assert set(core.configuration.members.voters) == survivor_names
    assert core.configuration.members.generation >= 1000
    core.change_members(core.configuration.members.with_learner("n9", "h:9"), lambda _index: None)
    world.run_for(0.5)
    for name in survivor_names:
        world.nodes[name].crash(is_power_cut=is_power_cut)
    for name in survivor_names:
        world.nodes[name].start()  # no `peers.json` is needed any more
    assert world.run_for(10, lambda: find_leader(world, survivor_names) is not None)
    assert "n9" in find_leader(world, survivor_names).configuration.members.learners


def remove_lost_nodes(world: World, survivor_names: set[str]) -> None:
    """Remove the lost nodes from the model, with the entries that only they had, even if acknowledged."""
    world.nodes = {name: node for name, node in world.nodes.items() if name in survivor_names}
    held = {(index, term, data) for node in world.nodes.values() for data, index, term in node.disk.entries}
    world._applied = {index: entry for index, entry in world._applied.items() if (index, *entry) in held}
    world.acknowledged = {index: write for index, write in world.acknowledged.items() if index in world._applied}
    world.history.operations.clear()
    world._committed, world._configurations = (0, 0), [Members()]
    world._cut.clear()


# Real nodes


def write_peers_files(cluster, *names: str, **fields: bool) -> None:
    entries = [build_peer(name, cluster.addresses[name], **fields) for name in names]
    for name in names:
        (cluster.folder / name / "peers.json").write_text(json.dumps(entries))


@pytest.mark.integration
async def test_single_survivor_recovers_with_all_its_data(cluster):
    leader = await start_cluster(cluster)
    await fill(leader, 50)
    survivor = next(name for name, store in cluster.stores.items() if store is not leader)
    await wait_until(lambda: cluster.stores[survivor].applied_index == leader.applied_index)
    for name in list(cluster.stores):
        await cluster.kill(name)
    write_peers_files(cluster, survivor)
    with capture_logs() as logs:
        store = await cluster.start(survivor)
        await cluster.leader([survivor])
    log_entry = next(
        entry for entry in logs if entry["event"] == "quorum recovery: members replaced from the peers file"
    )
    assert log_entry["old_voters"] == "n0,n1,n2"
    assert log_entry["voters"] == survivor
    assert all(read(store, number) for number in range(50))
    await fill(store, 5, start=50)
    await wait_until(lambda: not (cluster.folder / survivor / "rescue").exists())
    assert (cluster.folder / survivor / "peers.json.applied").exists()
    await cluster.stores.pop(survivor).close()
    store = await cluster.start(survivor)
    await cluster.leader([survivor])
    new = await cluster.start("n9", bootstrap=False)
    await cluster.change_members(lambda members: members.with_learner("n9", cluster.addresses["n9"]))
    await wait_until(lambda: new.applied_index == store.applied_index)
    assert read(new, 54) is not None
    assert set(store.log.members.voters) == {survivor}


@pytest.mark.integration
async def test_survivor_with_the_longer_log_is_elected_after_quorum_recovery(cluster):
    leader = await start_cluster(cluster)
    await fill(leader, 20)
    names = sorted(cluster.stores, key=lambda name: cluster.stores[name] is leader)
    behind, ahead, lost = names
    await cluster.kill(behind)
    await fill(leader, 20, start=20)
    await wait_until(lambda: cluster.stores[ahead].applied_index == leader.applied_index)
    await cluster.kill(ahead)
    await cluster.kill(lost)
    write_peers_files(cluster, behind, ahead)
    for name in (behind, ahead):
        await cluster.start(name)
    winner = await cluster.leader([behind, ahead])
    assert winner is cluster.stores[ahead]
    await fill(winner, 1, start=40)
    other = cluster.stores[behind]
    await wait_until(lambda: other.applied_index == winner.applied_index)
    assert all(read(other, number) for number in range(41))
    assert set(other.log.members.voters) == {behind, ahead}
    await wait_until(lambda: not any((cluster.folder / name / "rescue").exists() for name in (behind, ahead)))


@pytest.mark.integration
async def test_invalid_peers_file_prevents_startup(cluster):
    leader = await start_cluster(cluster)
    await fill(leader, 2)
    await cluster.kill("n0")
    path = cluster.folder / "n0" / "peers.json"
    path.write_text(encode_peers(build_peer("n7")))
    with pytest.raises(StoreCorrupt, match="does not list this node"):
        await cluster.start("n0")
    path.unlink()
    await cluster.start("n0")
