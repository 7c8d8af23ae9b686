import gc

import pytest

from strongroom_node.telemetry.runtime import RuntimeMetrics


@pytest.mark.integration
def test_runtime_metrics_report_memory_and_garbage_collection():
    runtime = RuntimeMetrics()
    runtime.start()
    try:
        before = {reading.name: reading.value for reading in runtime.readings()}
        gc.collect()
        after = {reading.name: reading.value for reading in runtime.readings()}
    finally:
        runtime.stop()
        runtime.stop()
    assert after["runtime.total_gc_runs"] > before["runtime.total_gc_runs"]
    assert after["runtime.total_gc_pause_ns"] > before["runtime.total_gc_pause_ns"]
    assert 1 << 20 < after["runtime.alloc_bytes"] == after["runtime.sys_bytes"]
    assert after["runtime.num_goroutines"] >= 1
    assert runtime._on_collection not in gc.callbacks


async def test_num_goroutines_metric_counts_asyncio_tasks():
    assert {reading.name: reading.value for reading in RuntimeMetrics().readings()}["runtime.num_goroutines"] >= 2
