"""A power failure discards exactly what was not synced, and only on the test's own disk."""

import fcntl
import os
import subprocess
from contextlib import closing

import pytest
from drills.robustness.disk import Ext4Disk
from support.harness.faults.tiny_disk import Unmountable

pytestmark = [pytest.mark.slow, pytest.mark.sweep]


@pytest.fixture
def disk(tmp_path):
    try:
        disk = Ext4Disk(tmp_path / "disk", 16)
    except Unmountable as reason:
        pytest.skip(f"NOT TESTED: {reason}")
    with closing(disk):
        yield disk


def test_power_failure_loses_the_unsynced_pages(disk):
    path = disk.folder / "file"
    with path.open("wb", buffering=0) as file:
        file.write(b"synced")
        os.fsync(file.fileno())
        os.pwrite(file.fileno(), b"cached", 0)
    disk.cut_power()
    assert path.read_bytes() == b"synced"


def test_directory_without_its_mount_is_not_shut_down(disk, monkeypatch):
    monkeypatch.setattr(fcntl, "ioctl", lambda *_arguments: pytest.fail("the host's disk would stop"))
    subprocess.run(["umount", disk.folder], check=True)
    with pytest.raises(Unmountable, match="is not mounted from"):
        disk.cut_power()
