"""When a node starts and retires workers, and moves connections."""

import pytest

from strongroom_node.workers import scaling
from strongroom_node.workers.scaling import MoveConnections, NodeLoad, ProcessLoad, Resize, ScalingPolicy


def build_load(*utilizations, reads=3000, writes=0, connections=16, new_connections=0):
    processes = [ProcessLoad(utilization, connections) for utilization in utilizations]
    return NodeLoad(processes, reads, writes, new_connections)


def list_decisions(loads, policy=None, start=0):
    """Return the decisions by second, for one load per second."""
    policy = policy or ScalingPolicy(3)
    decisions = {now: policy.decide(now, load) for now, load in enumerate(loads, start)}
    return {now: decision for now, decision in decisions.items() if decision is not None}


@pytest.mark.parametrize(
    "load",
    [
        build_load(0.9),
        build_load(0.9, writes=750),
        build_load(0.9, reads=250, connections=0, new_connections=250),
        build_load(0.5, 0.9, 0.8),
    ],
    ids=["reads", "some writes", "a connection for each read", "busy workers"],
)
def test_worker_starts_after_five_seconds_of_work_that_it_can_take(load):
    assert list_decisions([load] * 6) == {5: Resize.START}


@pytest.mark.parametrize(
    "load",
    [
        build_load(0.01, reads=0, connections=0),
        build_load(0.69),
        build_load(1.0, writes=751),
        build_load(1.0, reads=100),
        build_load(1.0, connections=3),
        build_load(0.9, 0.9, 0.9, 0.9),
        build_load(0.9, 0.6),
    ],
    ids=["idle", "ordinary", "writes", "background work", "few connections", "at the limit", "a worker has capacity"],
)
def test_steady_load_that_another_worker_cannot_help_changes_nothing(load):
    assert list_decisions([load] * 600) == {}


def test_bursts_start_no_worker():
    assert list_decisions(([build_load(1.0)] * 5 + [build_load(0.3)]) * 20) == {}


@pytest.mark.parametrize("load", [build_load(0.2, 0.2), build_load(0.9, 0.0, reads=10), build_load(0.3, 0.3, 0.3)])
def test_spare_worker_retires_after_thirty_seconds(load):
    assert list_decisions([load] * 31) == {30: Resize.RETIRE}


def test_pauses_retire_no_worker():
    assert list_decisions(([build_load(0.0, 0.0, reads=0)] * 30 + [build_load(0.4, 0.4)]) * 5) == {}


def test_writes_retire_a_worker_soon_and_delay_the_next_start():
    policy = ScalingPolicy(3)
    assert list_decisions([build_load(0.9, 0.5, reads=1000, writes=501)] * 6, policy) == {5: Resize.RETIRE}
    assert list_decisions([build_load(0.9)] * 120, policy, start=6) == {125: Resize.START}


def test_ratio_of_writes_between_the_thresholds_neither_starts_nor_retires():
    assert list_decisions([build_load(0.9, writes=1000)] * 100 + [build_load(0.9, 0.9, writes=1000)] * 100) == {}


def test_new_worker_gets_half_of_the_busiest_processs_connections_at_once():
    loads = [build_load(0.9, 0.5)] * 3 + [NodeLoad([ProcessLoad(0.6, 8), ProcessLoad(0.9, 20), ProcessLoad()], 3000)]
    assert list_decisions(loads) == {3: MoveConnections(source=1, target=2, connection_count=10)}


def test_lasting_imbalance_moves_a_limited_number_of_connections_every_thirty_seconds():
    move = MoveConnections(0, 1, scaling.MOVED_CONNECTIONS_MAX)
    assert list_decisions([build_load(0.9, 0.1, connections=5000)] * 61) == {0: move, 30: move, 60: move}


@pytest.mark.parametrize("load", [build_load(0.9, 0.0, connections=1), build_load(0.9, 0.0, writes=1000)])
def test_single_connection_or_writes_are_not_moved(load):
    assert list_decisions([load] * 20) == {}


@pytest.mark.parametrize("overhead", [1.0, 1.5, 2.2])
@pytest.mark.parametrize("demand", [step / 10 for step in range(1, 40, 3)])
def test_constant_demand_settles_and_the_workers_retire_when_it_ends(demand, overhead):
    """`demand` is in cores, for a single process. Workers multiply it by `overhead`, as their batches are smaller."""
    policy = ScalingPolicy(7)
    worker_count = 0
    changes = []
    for now in range(900):
        current_demand = demand if now < 600 else 0.0
        utilization = min(current_demand * (overhead if worker_count else 1) / (worker_count + 1), 1.0)
        decision = policy.decide(now, build_load(*[utilization] * (worker_count + 1), reads=3000 * current_demand))
        if isinstance(decision, Resize):
            worker_count += 1 if decision is Resize.START else -1
            changes.append((now < 600, decision))
    assert set(changes) == ({(True, Resize.START), (False, Resize.RETIRE)} if demand >= 0.7 else set())
    assert worker_count == 0
