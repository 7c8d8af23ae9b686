"""The memory limit of a node, and its division among processes and caches."""

import os

import pytest
from support.harness.clusters.server_node import running_server_node

from strongroom_node.config.options import ServerOptions
from strongroom_node.process import cgroups
from strongroom_node.process.memory import plan_memory, read_memory_limit

MIB = 1 << 20
MACHINE_BYTES = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


@pytest.fixture
def write_cgroups(tmp_path, monkeypatch):
    monkeypatch.setattr(cgroups, "_CGROUP_ROOT", tmp_path)
    monkeypatch.setattr(cgroups, "_OWN_CGROUP_FILE", tmp_path / "own")

    def write(files):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(f"{text}\n")

    return write


@pytest.mark.parametrize(
    ("files", "limit_bytes"),
    [
        ({}, MACHINE_BYTES),
        ({"own": "0::/", "memory.max": "max", "memory.high": "max"}, MACHINE_BYTES),
        ({"own": "0::/", "memory.max": 2 * MACHINE_BYTES}, MACHINE_BYTES),
        ({"own": "0::/outside/the/container", "memory.max": 300 * MIB}, 300 * MIB),
        ({"own": "0::/a/b", "a/b/memory.max": "max", "a/memory.max": 300 * MIB, "c/memory.max": MIB}, 300 * MIB),
        ({"own": "0::/a/b", "a/b/memory.high": 200 * MIB, "a/memory.max": 300 * MIB}, 200 * MIB),
        ({"own": "4:memory:/a/b\n3:cpu:/c", "memory/a/memory.limit_in_bytes": 300 * MIB}, 300 * MIB),
        ({"own": "4:memory:/ecs/a/b", "memory/memory.stat": f"rss 1\nhierarchical_memory_limit {MIB}\nswap 2"}, MIB),
        ({"own": "4:memory:/a", "memory/a/memory.stat": f"hierarchical_memory_limit {MIB}"}, MIB),
        ({"own": "4:memory:/", "memory/memory.stat": "hierarchical_memory_limit 9223372036854771712"}, MACHINE_BYTES),
        ({"own": "4:memory:/", "memory/memory.stat": "rss 1"}, MACHINE_BYTES),
        ({"own": "4:cpu,memory:/a", "cpu,memory/a/memory.limit_in_bytes": MIB}, MIB),
        ({"own": "4:memory:/", "memory/memory.limit_in_bytes": 9223372036854771712}, MACHINE_BYTES),
    ],
)
def test_lowest_limit_of_the_cgroups_and_the_machine_applies(write_cgroups, files, limit_bytes):
    write_cgroups(files)
    assert read_memory_limit() == limit_bytes


@pytest.mark.parametrize(("limit_mib", "worker_count"), [(256, 0), (512, 2), (1024, 6), (2048, 7)])
def test_default_workers_and_their_caches_fit_into_the_limit(limit_mib, worker_count):
    plan = plan_memory(limit_mib * MIB, 7, is_fixed=False)
    assert plan.worker_count == worker_count
    assert plan.node_cache_bytes == pytest.approx(limit_mib * MIB / 4, abs=8)
    assert not plan.is_overcommitted


def test_configured_worker_count_is_kept_even_if_it_does_not_fit():
    plan = plan_memory(256 * MIB, 7, is_fixed=True)
    assert plan.worker_count == 7
    assert plan.is_overcommitted


@pytest.mark.integration
@pytest.mark.parametrize(("setting", "limit_mib"), [("0", 600), ("400MiB", 400), ("1GiB", 600)])
async def test_server_logs_and_reports_its_budget(write_cgroups, tmp_path, setting, limit_mib):
    listener = 'listener "tcp" { address = "127.0.0.1:0" tls_disable = true }'
    config = f'storage "inmem" {{}}\n{listener}\ndisable_mlock = true\nmemory_limit = "{setting}"'
    write_cgroups({"memory.max": 600 * MIB, "server.hcl": config})
    async with running_server_node(ServerOptions(config_paths=(str(tmp_path / "server.hcl"),))) as node:
        readings = {reading.name: reading.value for collect in node.metrics.collectors for reading in collect()}
        assert readings["cache.limit_bytes"] == node.core.config.cache_bytes == limit_mib * MIB // 4
        assert 0 <= readings["cache.size_bytes"] < readings["cache.limit_bytes"]
    assert f"limit_mib={limit_mib}" in node.stream.getvalue()
    assert ("memory_limit exceeds" in node.stream.getvalue()) == (setting == "1GiB")
