"""What a container or a systemd unit may use of the machine."""

import os
from pathlib import Path

import pytest

from strongroom_node.server import cpu_count


@pytest.fixture
def groups(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A machine with 16 cores, whose control groups are in a folder."""
    monkeypatch.setattr(cpu_count, "_GROUPS", tmp_path)
    monkeypatch.setattr(cpu_count, "_OWN", tmp_path / "own")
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
def test_a_container_counts_the_cores_it_has_the_time_of(quota: str, usable: int, workers: int, groups: Path) -> None:
    (groups / "cpu.max").write_text(quota)
    for own in ("0::/\n", "0::/outside/of/it\n", "", "nonsense\n"):
        (groups / "own").write_text(own)
        assert cpu_count.count_usable_cores() == usable
        assert cpu_count.count_spare_cores() == workers


@pytest.mark.parametrize(
    ("unit", "above", "usable"), [("100000", "max", 1), ("max", "200000", 2), ("900000", "300000", 3)]
)
def test_a_unit_has_the_least_of_its_quota_and_those_above(unit: str, above: str, usable: int, groups: Path) -> None:
    """`CPUQuota=` of systemd: the root group has no such file on a machine."""
    (groups / "own").write_text("0::/system.slice/strongroom.service\n")
    service = groups / "system.slice" / "strongroom.service"
    service.mkdir(parents=True)
    (service / "cpu.max").write_text(f"{unit} 100000\n")
    (groups / "system.slice" / "cpu.max").write_text(f"{above} 100000\n")
    assert cpu_count.count_usable_cores() == usable


def test_the_first_version_of_control_groups(groups: Path) -> None:
    (groups / "own").write_text("5:cpu,cpuacct:/system.slice/strongroom.service\n1:name=systemd:/x\n")
    service = groups / "cpu" / "system.slice" / "strongroom.service"
    service.mkdir(parents=True)
    (service / "cpu.cfs_quota_us").write_text("400000\n")
    (service / "cpu.cfs_period_us").write_text("100000\n")
    assert cpu_count.count_usable_cores() == 4
