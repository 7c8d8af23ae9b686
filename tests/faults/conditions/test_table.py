"""Every condition has the effects of its row, on the active node and on a standby, with Raft and PostgreSQL.

The nodes are real servers, with one more detector for each condition, which a file switches on.
"""

import time

import pytest
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.workers import write_patched_command

from strongroom_cluster.database.log import STEP_DOWN_WAIT_SECONDS
from strongroom_cluster.health.conditions import Condition
from strongroom_cluster.health.handover import SETTLE_SECONDS
from strongroom_node.runtime.problems.node import TYPES_BY_CONDITION

pytestmark = pytest.mark.slow

DETECTORS = """
from functools import partial
from strongroom_cluster.health.conditions import Condition
from strongroom_node.runtime.core import Core
async def start(core, start=Core.start):
    for condition in Condition:
        core.store.conditions.add_detector(condition, partial(os.path.exists, condition))
    await start(core)
Core.start = start
"""

EXPECTED = {  # the health code, whether the active node hands over, and the code if all nodes have the condition
    "reads_failing": (503, False, 503),
    "forwarding_failing": (503, False, 503),
    "site_unconfirmed": (503, False, 503),
    "slow": (503, True, 200),
    "clock_wrong": (503, True, 200),
    "certificate_invalid": (503, True, 200),
    "descriptors_exhausted": (503, True, 200),
    "storage_unwritable": (200, True, 200),
    "audit_failing": (503, True, 503),
    "disk_low": (200, True, 200),
    "quarantined": (503, True, None),  # a quarantine of all nodes ends with their repairs
    "disk_full": (200, True, 200),
    "disk_hung": (503, True, 503),
    "cluster_conflict": (503, True, 503),
    "database_diverged": (503, True, 503),
}
HANDOVER_SECONDS = SETTLE_SECONDS + 3


@pytest.fixture(scope="module", params=["raft", pytest.param("postgresql", marks=pytest.mark.sweep)])
def site(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp(request.param)
    options = {"binary": write_patched_command(directory, DETECTORS), "environment": PATIENT | {"VAULT_WORKERS": "0"}}
    with running_storage(request.param) as storage, running_cluster(directory, storage=storage, **options) as cluster:
        yield cluster


@pytest.fixture
def cluster(site):
    site.wait(lambda: list_by_node(site, "safe_to_stop") == dict.fromkeys(site.nodes, True), "all nodes are healthy")
    yield site
    for node in site:
        for condition in Condition:
            (node.folder / condition).unlink(missing_ok=True)


def list_by_node(cluster, field):
    response = cluster["n0"].request("GET", "sys/ha-status", token=cluster.token)
    names = {node.address: node.name for node in cluster}
    return {names[node["api_address"]]: node[field] for node in response.body.get("nodes", ())}


def list_problem_codes(cluster, node):
    problems = node.request("GET", "sys/problems", token=cluster.token).body.get("data", {}).get("problems", ())
    return [problem["code"] for problem in problems]


def read_health(node):
    return node.request("GET", "sys/health?standbyok=true")


def is_active(node):
    return not read_health(node).body["standby"]


@pytest.mark.parametrize("role", ["active", "standby"])
@pytest.mark.parametrize("condition", Condition)
def test_one_node_with_a_condition_leaves_the_service_to_the_others(cluster, condition, role):
    code, hands_over, _ = EXPECTED[condition]
    hands_over |= (condition, role) == ("reads_failing", "active") and cluster.storage != "raft"
    leader = cluster.leader()
    sick = leader if role == "active" else cluster.standbys()[0]
    others = [node for node in cluster if node is not sick]
    (sick.folder / condition).touch()
    cluster.wait(lambda: read_health(sick).status == code, f"its health is {code}")
    assert condition in read_health(sick).body or condition == "cluster_conflict"
    if role == "active" and hands_over:
        cluster.wait(lambda: any(map(is_active, others)), "another node is active")
    conditions = {node.name: [condition] if node is sick else [] for node in cluster}
    cluster.wait(lambda: list_by_node(cluster, "conditions") == conditions, "sys/ha-status has the condition")
    code = TYPES_BY_CONDITION[condition].code
    cluster.wait(lambda: list_problem_codes(cluster, others[0])[:1] == [code], "it is the first problem")
    safe = {node.name: node is sick or cluster.storage != "raft" for node in cluster}
    safe[sick.name] = not TYPES_BY_CONDITION[condition].blocks_restart
    cluster.wait(lambda: list_by_node(cluster, "safe_to_stop") == safe, "it does not count as a spare")
    if cluster.storage == "raft":
        state = cluster.root(others[0], "GET", "sys/storage/raft/autopilot/state").data
        assert (state["failure_tolerance"], state["servers"][sick.name]["healthy"]) == (0, False)
    if role == "standby" and hands_over:
        if cluster.storage != "raft":
            time.sleep(STEP_DOWN_WAIT_SECONDS)  # a node that handed over in the previous test does not campaign yet
        cluster.root(leader, "PUT", "sys/step-down")
        cluster.wait(lambda: is_active(next(node for node in others if node is not leader)), "the healthy one leads")
    for node in others:
        cluster.wait(
            lambda node=node: node.request("PUT", "cubbyhole/a", {"a": 1}, cluster.token).status == 204, "write"
        )
    assert is_active(sick) is (role == "active" and not hands_over)


@pytest.mark.parametrize("condition", [condition for condition in Condition if EXPECTED[condition][2]])
def test_leadership_does_not_move_if_all_nodes_share_a_condition(cluster, condition):
    leader = cluster.leader()
    for node in cluster.standbys():
        (node.folder / condition).touch()
    cluster.wait(lambda: sum(map(bool, list_by_node(cluster, "conditions").values())) == 2, "both have reported it")
    if EXPECTED[condition][1:] != (True, 200) and EXPECTED[condition][1]:
        assert condition in leader.request("PUT", "sys/step-down", token=cluster.token).errors
    (leader.folder / condition).touch()
    deadline = time.monotonic() + HANDOVER_SECONDS
    while time.monotonic() < deadline:
        assert is_active(leader)
        time.sleep(0.1)
    cluster.wait(lambda: {read_health(node).status for node in cluster} == {EXPECTED[condition][2]}, "health codes")
