"""Joins, promotions and removals on the active node, over a log that commits every membership change at once."""

import base64
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from strongroom_cluster.autopilot import PeerStatus
from strongroom_cluster.membership import Members
from strongroom_cluster.network.join import JoinCandidate, JoinFailed, derive_join_key, solve_challenge
from strongroom_cluster.store import open_store
from strongroom_node.ha.autopilot import Autopilot
from strongroom_node.ha.cluster_ca import ClusterCAStore
from strongroom_node.ha.join.admission import JoinAdmission
from strongroom_node.ha.members import Membership
from strongroom_node.ha.node_records import NodeRecord, NodeRecordStore
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_storage.errors import NotActive
from strongroom_storage.seal.shares import ShareConfig

ROOT_KEY = bytes(range(32))
NEW_NODE = JoinCandidate("new", "new:8201")


class FakeLog:
    """The log of leader `a`. `history` lists the committed configurations."""

    def __init__(self):
        self.members = Members({name: f"{name}:8201" for name in "abc"}, {"x": "x:8201"})
        self.history = []
        self.silent = set()
        self.last_index = 9
        self.has_successor = True
        self.before_change = lambda: None

    def list_peers(self):
        return [
            PeerStatus(name, name in self.members.voters, name == "a", 60.0 if name in self.silent else 0.0, 9)
            for name in self.members.addresses
        ]

    async def change_members(self, change):
        self.before_change()
        self.members = change(self.members)
        self.history.append(self.members)

    async def transfer_leadership(self):
        return self.has_successor


class ActiveNode:
    def __init__(self, barrier):
        self.time = 1_700_000_000.0
        self.barrier = barrier
        self.log = FakeLog()
        self.node_records = NodeRecordStore(barrier, self.now, self.now)
        self.membership = Membership("a", self.log, self.node_records)
        self.ca_store = ClusterCAStore(barrier, self.now)
        seal = SimpleNamespace(build_join_seal_info=lambda: ("shamir", ShareConfig(1, 1), b""))
        self.admission = JoinAdmission(
            barrier, self.log, self.membership, self.ca_store, self.node_records, seal, self.now
        )

    def now(self):
        return self.time

    def solve(self, candidate, root_key=ROOT_KEY):
        """Return a challenge and its proof, in base64."""
        challenge = self.admission.issue_challenge(candidate.node_id)["challenge"]
        proof = solve_challenge(derive_join_key(root_key), base64.b64decode(challenge), candidate)
        return challenge, base64.b64encode(proof).decode()

    async def join(self, candidate):
        return await self.admission.admit_node(candidate, *self.solve(candidate))


@pytest.fixture
async def active():
    store = open_store(None)
    await store.start()
    await store.barrier.keyring.initialize(ROOT_KEY)
    store.barrier.unseal(ROOT_KEY)
    node = ActiveNode(store.barrier)
    await node.ca_store.start_rotation()
    yield node
    await store.close()


async def test_node_is_added_only_with_a_valid_proof_and_only_as_a_learner(active):
    challenge, proof = active.solve(NEW_NODE)
    with pytest.raises(BadRequest, match="response is invalid"):
        await active.admission.admit_node(NEW_NODE, challenge, base64.b64encode(bytes(32)).decode())
    assert (active.log.history, active.node_records.all()) == ([], {})
    assert (await active.admission.admit_node(NEW_NODE, challenge, proof))["grant"]
    assert "new" in active.log.members.learners


async def test_rekey_invalidates_the_join_key_and_its_challenges(active):
    solved = active.solve(NEW_NODE)
    await active.barrier.keyring.rekey(bytes(32), {}, {})
    with pytest.raises(BadRequest, match="not issued by this node"):
        await active.admission.admit_node(NEW_NODE, *solved)
    with pytest.raises(JoinFailed):
        active.solve(NEW_NODE)
    assert await active.admission.admit_node(NEW_NODE, *active.solve(NEW_NODE, bytes(32)))


async def test_join_with_the_id_of_a_responding_voter_changes_nothing(active):
    with pytest.raises(BadRequest, match="responded recently"):
        await active.join(JoinCandidate("b", "other:8201"))
    assert (active.log.history, active.node_records.all()) == ([], {})


@pytest.mark.parametrize(("version", "count"), [("1.0", 1), ("", 0)], ids=["has run", "repeats its first join"])
async def test_member_that_rejoins_with_an_empty_store_is_logged_as_a_warning(active, version, count):
    active.log.silent.add("x")
    await active.node_records.store_record("x", NodeRecord(version=version))
    with capture_logs() as logs:
        await active.join(JoinCandidate("x", "x:8201"))
    assert [line["node_id"] for line in logs if line["log_level"] == "warning"] == ["x"] * count


@pytest.mark.parametrize("node_id", ["b", "x"])
async def test_member_that_rejoins_is_removed_first_and_returns_as_a_learner(active, node_id):
    active.log.silent.add(node_id)
    await active.join(JoinCandidate(node_id, "other:8201"))
    removed, added = active.log.history
    assert node_id not in removed
    assert added.learners[node_id] == "other:8201"


async def test_removal_and_replacement_are_departures_but_a_repeated_join_is_not(active):
    await active.node_records.store_record("b", NodeRecord(version="1"))
    active.log.silent |= {"b", "new"}
    for candidate in (JoinCandidate("b", "other:8201"), NEW_NODE, NEW_NODE):
        await active.join(candidate)
    await active.membership.remove("x")
    assert active.node_records.departures.all() == {"b": active.time, "x": active.time}


async def test_voter_that_responds_again_during_a_join_is_not_replaced(active):
    active.log.silent.add("b")
    active.log.before_change = active.log.silent.clear
    with pytest.raises(BadRequest, match="responded recently"):
        await active.join(JoinCandidate("b", "other:8201"))
    assert not active.log.history


async def test_join_is_rejected_if_its_address_is_taken_concurrently(active):
    def take_address():
        active.log.members = active.log.members.with_learner("rival", NEW_NODE.address)

    active.log.before_change = take_address
    with pytest.raises(BadRequest, match="has the cluster_addr"):
        await active.join(NEW_NODE)


async def test_no_node_joins_or_changes_its_voter_status_during_a_restore(active):
    active.membership.is_restore_in_progress = True
    with pytest.raises(Unavailable, match="being restored"):
        await active.join(NEW_NODE)
    for change in (active.membership.promote, active.membership.demote):
        with pytest.raises(Unavailable, match="being restored"):
            await change("b")
    assert (active.log.history, active.node_records.all()) == ([], {})


async def test_voter_status_of_a_non_member_cannot_be_changed(active):
    for change in (active.membership.promote, active.membership.demote):
        with pytest.raises(BadRequest, match="is not a member"):
            await change("stranger")


@pytest.mark.parametrize("operation", ["remove", "demote"])
@pytest.mark.parametrize(
    ("voters", "has_successor", "error"), [("ab", True, NotActive), ("ab", False, Unavailable), ("a", True, BadRequest)]
)
async def test_active_node_never_removes_or_demotes_itself(active, operation, voters, has_successor, error):
    active.log.members = Members({name: f"{name}:8201" for name in voters}, {"x": "x:8201"})
    active.log.has_successor = has_successor
    with pytest.raises(error):
        await getattr(active.membership, operation)("a")
    assert (active.log.history, active.node_records.all()) == ([], {})


async def run_autopilot(active, verified):
    checks = SimpleNamespace(may_promote=verified.__contains__, forget_node=bool)
    options = {"checks": checks, "cluster_health": SimpleNamespace(find_faults=lambda _node_id: None)}
    autopilot = Autopilot(
        active.barrier, active.log, active.membership, active.node_records, active.now, active.now, **options
    )
    for _ in range(5):
        await autopilot._reconcile_members()
        active.time += 60


async def test_autopilot_does_not_promote_a_learner_before_its_store_has_matched(active):
    await run_autopilot(active, verified=set())
    assert "x" not in active.log.members.voters


async def test_autopilot_never_promotes_a_non_voter_or_a_demoted_node_even_if_it_reports_non_voter_false(active):
    await active.join(JoinCandidate("reader", "reader:8201", non_voter=True))
    await active.membership.demote("c")
    for node_id in ("reader", "c"):
        await active.node_records.store_record(node_id, NodeRecord(version="2", non_voter=False))
    await run_autopilot(active, verified={"reader", "c", "x"})
    assert set(active.log.members.voters) == {"a", "b", "x"}
