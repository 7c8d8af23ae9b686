"""The sizing model of docs/size.md, compared with measurements."""

from benchmarks.size import MIB, Load, estimate_request_us, estimate_requirements, load_measured_costs
from strongroom_node.process.memory import CORE_BYTES, WORKER_BYTES, plan_memory


def test_sizing_model_matches_the_latest_measurement():
    costs = load_measured_costs()
    for workload, load in {
        "kv-read": Load(reads=1),
        "kv-write": Load(writes=1),
        "kv-mixed": Load(reads=9, writes=1),
    }.items():
        assert 0.75 < estimate_request_us(load) / costs[workload] < 1.35, workload


def test_estimated_memory_holds_the_workers_and_caches_that_the_node_plans():
    for reads, worker_count in ((100, 0), (7_000, 3), (100_000, 7)):
        memory_bytes = estimate_requirements(Load(reads=reads, secrets=100_000)).memory_bytes
        plan = plan_memory(memory_bytes, worker_count, is_fixed=False)
        assert plan.worker_count == worker_count
        assert memory_bytes - CORE_BYTES - worker_count * WORKER_BYTES - plan.node_cache_bytes > 200 * MIB


def test_estimated_hardware_requirements_do_not_decrease_with_more_load():
    before = estimate_requirements(Load(reads=1))
    for factor in (10, 100, 1000, 10_000):
        after = estimate_requirements(Load(reads=factor, writes=factor / 10, secrets=factor * 100))
        assert after.cores >= before.cores
        assert after.disk_bytes >= before.disk_bytes
        assert after.memory_bytes >= before.memory_bytes
        before = after
    assert estimate_requirements(Load(writes=3_500)).clusters == 4
    assert estimate_requirements(Load(secrets=1_000_000)).disk_bytes > 2400 * MIB
