"""A majority is gone for good: the survivors go on with all they have, and agree."""

import json
from pathlib import Path

import msgpack
import pytest
from cluster.raft.test_store import fill, read, started
from sim.calm import calm
from sim.world import World
from structlog.testing import capture_logs

from strongroom_cluster.membership import (
    Members,
    MembershipChangeRejected,
    MembersInvalid,
    decode_members,
    encode_members,
    require_single_change,
)
from strongroom_cluster.raft.restore import quorum_recovery
from strongroom_cluster.raft.restore.quorum_recovery import (
    QuorumRecovery,
    QuorumRecoveryRejected,
    begin_quorum_recovery,
    end_quorum_recovery,
    load_quorum_recovery,
    parse_peers_file,
)
from strongroom_storage.errors import StoreCorrupt

OLD = Members({"n0": "h:1", "n1": "h:2", "n2": "h:3"})


def peers(*entries: object) -> str:
    return json.dumps(entries)


def peer(name: str, address: str = "10.0.0.1:8201", **more: object) -> dict[str, object]:
    return {"id": name, "address": address, **more}


# The file


def test_vaults_form_is_read(tmp_path: Path) -> None:
    path = tmp_path / "peers.json"
    path.write_text(
        peers(peer("n0", non_voter=False), peer("n1", "[::1]:8201"), peer("n2", "node.example:1", non_voter=True))
    )
    assert parse_peers_file(path, "n0") == Members(
        {"n0": "10.0.0.1:8201", "n1": "[::1]:8201"}, {"n2": "node.example:1"}
    )
    assert parse_peers_file(path, "n2").learners


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "no JSON"),
        ("\x00\xff", "no JSON"),
        ("[" * 100_000, "no JSON|larger"),
        ("{}", "list of 1 to"),
        ("[]", "list of 1 to"),
        ('"n0"', "list of 1 to"),
        (peers(*[peer(f"n{number}", f"10.0.0.1:{number + 1}") for number in range(65)]), "list of 1 to"),
        (peers("n0"), "entry 1 must be an object"),
        (peers({"id": "n0"}), "entry 1 must be an object"),
        (peers({"id": 7, "address": "h:1"}), "entry 1 must be an object"),
        (peers(peer("")), "entry 1 must be an object"),
        (peers(peer("n0", nonvoter=True)), 'entry 1 has the unknown key "nonvoter"'),
        (peers({"id": "n0", "addr": "h:1"}), 'entry 1 has the unknown key "addr"'),
        (peers(peer("n0", non_voter="false")), "true or false"),
        (peers(peer("n0", non_voter=None)), "true or false"),
        (peers(peer("n0", "10.0.0.1")), "address of entry 1"),
        (
            peers(peer("n0", "https://10.0.0.1:8201")),
            "address of entry 1: a cluster address is host:port, with nothing",
        ),
        (peers(peer("n0", "0.0.0.0:8201")), "address of entry 1"),
        (peers(peer("n0"), peer("n0", "10.0.0.2:1")), "entry 2 has the id"),
        (peers(peer("n0"), peer("n1")), "entry 2 has the id or the address"),
        (peers(peer("n1")), 'does not name this node, "n0"'),
        (peers(peer("n0", non_voter=True)), "at least one node must be a voter"),
        (peers(peer("n0"), peer("x" * 254, "10.0.0.2:1")), "too long"),
        (" " * (quorum_recovery.PEERS_BYTES_MAX + 1), "larger than"),
    ],
)
def test_what_makes_no_sense_is_refused_and_changes_nothing(tmp_path: Path, text: str, said: str) -> None:
    (tmp_path / "peers.json").write_text(text, encoding="latin-1")
    with pytest.raises(QuorumRecoveryRejected, match=said) as refusal:
        begin_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    assert str(tmp_path / "peers.json") in str(refusal.value)
    assert [path.name for path in tmp_path.iterdir()] == ["peers.json"]


def test_a_node_without_data_is_refused(tmp_path: Path) -> None:
    (tmp_path / "peers.json").write_text(peers(peer("n0")))
    with pytest.raises(QuorumRecoveryRejected, match="no data"):
        begin_quorum_recovery(tmp_path, "n0", Members(), 0, 1000.0)


def test_vaults_place_is_looked_at_and_two_files_are_refused(tmp_path: Path) -> None:
    (tmp_path / "raft").mkdir()
    (tmp_path / "raft" / "peers.json").write_text(peers(peer("n0")))
    (tmp_path / "peers.json").write_text(peers(peer("n0")))
    with pytest.raises(QuorumRecoveryRejected, match="keep one"):
        begin_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    (tmp_path / "peers.json").unlink()
    begin_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    assert (tmp_path / "raft" / "peers.json.applied").exists()
    assert load_quorum_recovery(tmp_path, OLD).members.voters == {"n0": "10.0.0.1:8201"}


class Crash(BaseException):
    pass


@pytest.mark.parametrize("step", ["write", "sync", "rename", "name"])
def test_a_crash_at_any_step_is_made_up_for(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str) -> None:
    (tmp_path / "peers.json").write_text(peers(peer("n0")))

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
            begin_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    for moment in (1001.0, 1002.0):
        begin_quorum_recovery(tmp_path, "n0", OLD, 9, moment)
    found = load_quorum_recovery(tmp_path, OLD)
    assert (found.members.voters, found.replaced) == ({"n0": "10.0.0.1:8201"}, 0)
    assert (tmp_path / "peers.json.applied").exists()
    assert not (tmp_path / "peers.json").exists()


def test_a_rescue_is_over_when_the_store_has_newer_members(tmp_path: Path) -> None:
    (tmp_path / "peers.json").write_text(peers(peer("n0")))
    begin_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    members = load_quorum_recovery(tmp_path, OLD).members
    assert members.generation == 1000
    assert load_quorum_recovery(tmp_path, members.with_learner("n7", "h:7")) is None
    assert not (tmp_path / "rescue").exists()
    end_quorum_recovery(tmp_path)
    # A second one counts on, whatever the clock says.
    (tmp_path / "peers.json").write_text(peers(peer("n0")))
    begin_quorum_recovery(tmp_path, "n0", members, 9, 5.0)
    assert load_quorum_recovery(tmp_path, members).members.generation == 1001


def test_a_damaged_rescue_refuses_to_start(tmp_path: Path) -> None:
    (tmp_path / "peers.json").write_text(peers(peer("n0")))
    begin_quorum_recovery(tmp_path, "n0", OLD, 9, 1000.0)
    path = tmp_path / "rescue"
    good = path.read_bytes()
    for at in range(len(good)):
        path.write_bytes(good[:at] + bytes([good[at] ^ 1]) + good[at + 1 :])
        with pytest.raises(QuorumRecoveryRejected, match="corrupt"):
            load_quorum_recovery(tmp_path, OLD)
        path.write_bytes(good[:at])
        with pytest.raises(QuorumRecoveryRejected, match="corrupt"):
            load_quorum_recovery(tmp_path, OLD)


def test_members_keep_their_generation() -> None:
    members = Members({"a": "h:1"}, {}, 7)
    assert decode_members(encode_members(members)) == members
    changed = members.with_learner("b", "h:2").with_voter("b").with_demoted("a").without("a").with_learner("b", "h:3")
    assert changed == Members({"b": "h:3"}, {}, 7)
    assert encode_members(Members({"a": "h:1"})) == encode_members(Members({"a": "h:1"}, {}, 0))
    with pytest.raises(MembersInvalid):
        decode_members(encode_members(members)[:-1] + b"\x00")
    with pytest.raises(MembershipChangeRejected, match="operator"):
        require_single_change(members, Members({"a": "h:1"}))


# Survivors whose logs end differently


def leading(world: World, names: set[str]):
    cores = [world.nodes[name].core for name in names]
    return next((core for core in cores if core is not None and core.raft.is_established_leader), None)


def cut(world: World, *side: str) -> None:
    rest = set(world.nodes) - set(side)
    world._cut = {(a, b) for a in side for b in rest} | {(b, a) for a in side for b in rest}


def write(world: World, core, count: int) -> None:
    def settled(index: int | None, value: int) -> None:
        if index is not None:
            world.acknowledged[index] = ("r", value)

    for _ in range(count):
        world._value += 1
        core.propose(msgpack.packb(("r", world._value)), lambda index, value=world._value: settled(index, value))


@pytest.mark.parametrize("survivors", [{"stray", "first"}, {"stray", "late"}, {"first", "late"}])
@pytest.mark.parametrize("is_power_cut", [False, True])
def test_survivors_with_different_tails_agree_and_keep_what_was_promised(
    survivors: set[str], is_power_cut: bool
) -> None:
    """Of five nodes: one led alone and wrote for nobody, one has all, one lacks the end. Three of the five are gone."""
    world = calm(5)
    assert world.run_for(5, lambda: leading(world, set(world.nodes)) is not None)
    stray = leading(world, set(world.nodes))
    write(world, stray, 5)
    world.run_for(0.5)
    cut(world, stray.name)
    write(world, stray, 30)  # far more entries than the others will have, of an older term
    world.run_for(1)
    others = set(world.nodes) - {stray.name}
    assert world.run_for(5, lambda: leading(world, others) is not None)
    first = leading(world, others)
    write(world, first, 4)
    world.run_for(0.5)
    late = next(name for name in sorted(others) if name != first.name)
    cut(world, stray.name, late)
    write(world, first, 3)
    world.run_for(0.5)
    promised = dict(world.acknowledged)
    assert len(promised) == 12
    known = {"stray": stray.name, "first": first.name, "late": late}
    left = {known[name] for name in survivors}
    for node in world.nodes.values():
        node.crash(is_power_cut=is_power_cut)
    assert len({world.nodes[name].disk.last_index for name in left}) == 2
    forget_the_lost(world, left)
    for generation, name in enumerate(sorted(left), 1000):
        others = Members({other: f"{other}:1" for other in left}, {}, generation)
        world.nodes[name].start(quorum_recovery=QuorumRecovery(others, 0))
    check, world.check_promises = world.check_promises, bool  # what was committed before, the new members lack at first
    assert world.run_for(10, lambda: leading(world, left) is not None)
    assert world.run_for(5, lambda: all(not world.nodes[name].core.configuration.quorum_recovery for name in left))
    world.check_promises = check
    core = leading(world, left)
    if "first" in survivors:
        assert world.acknowledged == promised
    else:
        assert len(world.acknowledged) >= 5
    write(world, core, 3)
    world.run_for(0.5)
    world.check()
    assert set(core.configuration.members.voters) == left
    assert core.configuration.members.generation >= 1000
    core.change_members(core.configuration.members.with_learner("n9", "h:9"), lambda _index: None)
    world.run_for(0.5)
    for name in left:
        world.nodes[name].crash(is_power_cut=is_power_cut)
    for name in left:
        world.nodes[name].start()  # needs the operator no more
    assert world.run_for(10, lambda: leading(world, left) is not None)
    assert "n9" in leading(world, left).configuration.members.learners


def forget_the_lost(world: World, left: set[str]) -> None:
    """What only the lost nodes had is gone, whoever was promised it. Nothing else."""
    world.nodes = {name: node for name, node in world.nodes.items() if name in left}
    held = {(index, term, data) for node in world.nodes.values() for data, index, term in node.disk.entries}
    world._applied = {index: entry for index, entry in world._applied.items() if (index, *entry) in held}
    world.acknowledged = {index: told for index, told in world.acknowledged.items() if index in world._applied}
    world.history.operations.clear()
    world._committed, world._configurations = (0, 0), [Members()]
    world._cut.clear()


# Real nodes


def rescued(cluster, *names: str, **non_voters: bool) -> None:
    entries = [peer(name, cluster.addresses[name]) for name in names]
    for name in names:
        (cluster.folder / name / "peers.json").write_text(json.dumps(entries))


@pytest.mark.integration
async def test_one_of_three_goes_on_alone_with_all_it_has(cluster, until):
    leader = await started(cluster, until)
    await fill(leader, 50)
    survivor = next(name for name, store in cluster.stores.items() if store is not leader)
    await until(lambda: cluster.stores[survivor].applied_index == leader.applied_index)
    for name in list(cluster.stores):
        await cluster.kill(name)
    rescued(cluster, survivor)
    with capture_logs() as logs:
        store = await cluster.start(survivor)
        await cluster.leader([survivor])
    said = next(entry for entry in logs if entry["event"] == "quorum recovery: members replaced from the peers file")
    assert said["old_voters"] == "n0,n1,n2"
    assert said["voters"] == survivor
    assert all(read(store, number) for number in range(50))
    await fill(store, 5, start=50)
    await until(lambda: not (cluster.folder / survivor / "rescue").exists())
    assert (cluster.folder / survivor / "peers.json.applied").exists()
    await cluster.stores.pop(survivor).close()
    store = await cluster.start(survivor)
    await cluster.leader([survivor])
    new = await cluster.start("n9", bootstrap=False)
    await store.log.change_members(lambda members: members.with_learner("n9", cluster.addresses["n9"]))
    await until(lambda: new.applied_index == store.applied_index)
    assert read(new, 54) is not None
    assert set(store.log.members.voters) == {survivor}


@pytest.mark.integration
async def test_two_of_three_go_on_whoever_had_more(cluster, until):
    leader = await started(cluster, until)
    await fill(leader, 20)
    names = sorted(cluster.stores, key=lambda name: cluster.stores[name] is leader)
    behind, ahead, lost = names
    await cluster.kill(behind)
    await fill(leader, 20, start=20)
    await until(lambda: cluster.stores[ahead].applied_index == leader.applied_index)
    await cluster.kill(ahead)
    await cluster.kill(lost)
    rescued(cluster, behind, ahead)
    for name in (behind, ahead):
        await cluster.start(name)
    winner = await cluster.leader([behind, ahead])
    assert winner is cluster.stores[ahead]
    await fill(winner, 1, start=40)
    other = cluster.stores[behind]
    await until(lambda: other.applied_index == winner.applied_index)
    assert all(read(other, number) for number in range(41))
    assert set(other.log.members.voters) == {behind, ahead}
    await until(lambda: not any((cluster.folder / name / "rescue").exists() for name in (behind, ahead)))


@pytest.mark.integration
async def test_a_file_that_makes_no_sense_stops_the_start(cluster, until):
    leader = await started(cluster, until)
    await fill(leader, 2)
    await cluster.kill("n0")
    path = cluster.folder / "n0" / "peers.json"
    path.write_text(peers(peer("n7")))
    with pytest.raises(StoreCorrupt, match="does not name this node"):
        await cluster.start("n0")
    path.unlink()
    await cluster.start("n0")
