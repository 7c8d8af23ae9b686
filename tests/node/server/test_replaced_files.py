"""A running node whose libraries, interpreter or package an update replaces."""

import asyncio
import importlib.metadata

import pytest
from structlog.testing import capture_logs
from support.harness.polling import wait_until

from strongroom_node.backup.snapshots.verdict import FailureReason
from strongroom_node.backup.snapshots.verifier import SnapshotVerifier
from strongroom_node.ha.catch_up.process import run_conversion
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.server import replaced_files
from strongroom_node.version import BUILD_REPLACED, is_build_replaced, read_build_version

MAPS = """\
00400000-0041f000 r-xp 00000000 fe:00 11 /usr/bin/python3.11 (deleted)
7f0000001000-7f0000002000 r-xp 00000000 fe:00 12 /opt/my libraries/libssl.so.3 (deleted)
7f0000002000-7f0000003000 r-xp 00000000 fe:00 13 /usr/lib/x86_64-linux-gnu/libc.so.6
7f0000003000-7f0000004000 r--s 00000000 fe:00 14 /var/lib/strongroom/node.sofia (deleted)
7f0000004000-7f0000005000 r-xs 00000000 00:01 15 /memfd:libffi (deleted)
7f0000005000-7f0000006000 rw-p 00000000 00:00 0
"""


def install_another_version(monkeypatch):
    running_version = read_build_version()
    assert not is_build_replaced()
    monkeypatch.setattr(importlib.metadata, "version", lambda _name: "99.0")
    assert read_build_version() == running_version


def test_only_deleted_code_counts_as_replaced():
    assert replaced_files.list_replaced_code(MAPS) == {"python3.11", "libssl.so.3"}


async def test_each_update_is_logged_once(tmp_path, monkeypatch):
    maps_file = tmp_path / "maps"
    maps_file.write_text("")
    monkeypatch.setattr(replaced_files, "_MAPS_FILE", maps_file)
    monkeypatch.setattr(replaced_files, "CHECK_INTERVAL_SECONDS", 0.001)
    with capture_logs() as logs:
        task = asyncio.create_task(replaced_files.warn_of_replaced_files())
        await asyncio.sleep(0.005)
        maps_file.write_text(MAPS)
        await wait_until(lambda: logs)
        install_another_version(monkeypatch)
        await wait_until(lambda: len(logs) > 1)
        await asyncio.sleep(0.005)
        task.cancel()
    assert [entry["files"] for entry in logs] == ["libssl.so.3,python3.11", "libssl.so.3,python3.11,strongroom"]


async def test_another_version_neither_verifies_a_snapshot_nor_converts_a_catch_up(tmp_path, monkeypatch):
    install_another_version(monkeypatch)
    verdict = await SnapshotVerifier(tmp_path, "auto", None).verify_file(-1)
    assert (verdict.reason, verdict.error) == (FailureReason.INTERRUPTED, BUILD_REPLACED)
    with pytest.raises(Unavailable, match="restart the node"):
        await run_conversion(None, id)
