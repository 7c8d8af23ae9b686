"""The model of docs/size.md, held against what was measured."""

from benchmarks.size import MIB, Load, measured, need, request_us


def test_the_model_is_near_the_newest_result():
    found = measured()
    for workload, load in {
        "kv-read": Load(reads=1),
        "kv-write": Load(writes=1),
        "kv-mixed": Load(reads=9, writes=1),
    }.items():
        assert 0.75 < request_us(load) / found[workload] < 1.35, workload


def test_more_load_needs_no_less():
    before = need(Load(reads=1))
    for factor in (10, 100, 1000, 10_000):
        after = need(Load(reads=factor, writes=factor / 10, secrets=factor * 100))
        assert after.cores >= before.cores
        assert after.disk_bytes >= before.disk_bytes
        assert after.memory_bytes >= before.memory_bytes
        before = after
    assert need(Load(writes=10_000)).clusters == 4
    assert need(Load(secrets=1_000_000)).disk_bytes > 2400 * MIB
