"""The number of usable cores in a container or a systemd unit."""

import os
from pathlib import Path

import pytest

from strongroom_node.process import cgroups as process_cgroups
from strongroom_node.server import cpu_count


@pytest.fixture
def cgroups(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Simulate a machine with 16 cores, whose cgroup files are in a temporary directory."""
    monkeypatch.setattr(process_cgroups, "_CGROUP_ROOT", tmp_path)
    monkeypatch.setattr(process_cgroups, "_OWN_CGROUP_FILE", tmp_path / "own")
    monkeypatch.setattr(os, "sched_getaffinity", lambda _pid: set(range(16)))
    return tmp_path


@pytest.mark.parametrize(
    ("quota", "usable", "workers"),
    [
        ("max 100000", 16, cpu_count.WORKERS_MAX),
        ("250000 100000", 3, 2),
        ("150000 100000", 2, 0),
        ("50000 100000", 1, 0),
        ("800000 100000", 8, 7),
        ("", 16, cpu_count.WORKERS_MAX),
    ],
)
def test_usable_cores_follow_the_containers_cpu_quota(quota: str, usable: int, workers: int, cgroups: Path) -> None:
    (cgroups / "cpu.max").write_text(quota)
    for membership in ("0::/\n", "0::/outside/of/it\n", "", "nonsense\n"):
        (cgroups / "own").write_text(membership)
        assert cpu_count.count_usable_cores() == usable
        assert cpu_count.compute_default_worker_count() == workers


@pytest.mark.parametrize(
    ("unit_quota", "parent_quota", "usable"), [("100000", "max", 1), ("max", "200000", 2), ("900000", "300000", 3)]
)
def test_lowest_cpu_quota_of_the_cgroup_and_its_ancestors_applies(
    unit_quota: str, parent_quota: str, usable: int, cgroups: Path
) -> None:
    """Models systemd's `CPUQuota=`. On a host, the root cgroup has no `cpu.max`."""
    (cgroups / "own").write_text("0::/system.slice/strongroom.service\n")
    service = cgroups / "system.slice" / "strongroom.service"
    service.mkdir(parents=True)
    (service / "cpu.max").write_text(f"{unit_quota} 100000\n")
    (cgroups / "system.slice" / "cpu.max").write_text(f"{parent_quota} 100000\n")
    assert cpu_count.count_usable_cores() == usable


def test_cgroup_v1_quota_is_read(cgroups: Path) -> None:
    (cgroups / "own").write_text("5:cpu,cpuacct:/system.slice/strongroom.service\n1:name=systemd:/x\n")
    service = cgroups / "cpu" / "system.slice" / "strongroom.service"
    service.mkdir(parents=True)
    (service / "cpu.cfs_quota_us").write_text("400000\n")
    (service / "cpu.cfs_period_us").write_text("100000\n")
    assert cpu_count.count_usable_cores() == 4
