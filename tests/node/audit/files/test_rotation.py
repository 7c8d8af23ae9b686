"""Rotation and retention of the file device lose and repeat no record, and delete only the device's own files."""

import errno
import gzip
import itertools
import json
import os
import signal
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

import pytest
from support.harness.audit import run_audited_node
from support.harness.problems import read_summaries
from support.samples.audit_logs import RECORDS, TWO_RECORDS, build_records, deliver, list_rotated, open_sink, read_log

from strongroom_node.audit.devices import file, registry
from strongroom_node.audit.files import rotation
from strongroom_node.audit.table import create_device
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.telemetry.audit import _collect_readings

SYSTEM_CALLS = ("open", "write", "fchmod", "fdatasync", "fsync", "rename", "unlink")


class Killed(BaseException):
    """Stands for SIGKILL: no error handler of the device catches it."""


@pytest.fixture
def log(tmp_path, monkeypatch):
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda _: None)
    return tmp_path / "audit.log"


def interrupt_at(patch, step, interrupt):
    """Call `interrupt` before the system call with this index. A write is first completed in part."""
    counter = itertools.count()

    def wrap(name, call):
        def run(*arguments, **keywords):
            if next(counter) == step:
                if name == "write":
                    call(arguments[0], arguments[1][:5])
                interrupt()
            return call(*arguments, **keywords)

        return run

    for name in SYSTEM_CALLS:
        patch.setattr(os, name, wrap(name, getattr(os, name)))
    return counter


def raise_killed():
    raise Killed


def raise_disk_full(*_, **__):
    raise OSError(errno.ENOSPC, "No space left on device")


def check_recovery(log, max_files):
    """Deliver the interrupted records again, as the spool does, and check the files and the manifest."""
    deliver(log, RECORDS[3:8], max_bytes=TWO_RECORDS, max_files=max_files)
    assert read_log(log) == RECORDS[4 if max_files == "1" else 0 : 8]
    manifest = json.loads(log.with_name(".audit.log.retention").read_text().splitlines()[0])
    assert list(manifest["retained"]) == [path.name for path in list_rotated(log)]
    assert manifest["deleted_count"] + len(manifest["retained"]) == 3


def prepare_log(directory, max_files):
    directory.mkdir()
    deliver(directory / "audit.log", RECORDS[:3], max_bytes=TWO_RECORDS, max_files=max_files)
    return directory / "audit.log"


@pytest.mark.parametrize("max_files", ["0", "1"])
def test_crash_at_any_step_of_a_rotation_loses_and_repeats_no_record(log, max_files):
    for step in itertools.count():
        path = prepare_log(log.with_name(str(step)), max_files)
        with pytest.MonkeyPatch.context() as patch, suppress(Killed):
            interrupt_at(patch, step, raise_killed)
            deliver(path, RECORDS[3:7], max_bytes=TWO_RECORDS, max_files=max_files)
            break
        check_recovery(path, max_files)
    assert step > 30


def kill_at_every_step(directory):
    """Run in a process of its own, because a process with threads must not fork."""
    for max_files in "01":
        for step in itertools.count():
            path = prepare_log(Path(directory, f"{max_files}-{step}"), max_files)
            if not (child := os.fork()):
                interrupt_at(pytest.MonkeyPatch(), step, lambda: signal.raise_signal(signal.SIGKILL))
                deliver(path, RECORDS[3:7], max_bytes=TWO_RECORDS, max_files=max_files)
                os._exit(0)
            code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
            check_recovery(path, max_files)
            if code != -signal.SIGKILL:
                break
        assert (code, step > 30) == (0, True)


@pytest.mark.slow
def test_sigkill_at_any_step_of_a_rotation_loses_and_repeats_no_record(tmp_path):
    program = "import runpy, sys; runpy.run_path(sys.argv[1])['kill_at_every_step'](sys.argv[2])"
    subprocess.run([sys.executable, "-c", program, __file__, tmp_path], cwd=Path(__file__).parents[3], check=True)


def test_full_disk_at_any_step_of_a_rotation_loses_and_repeats_no_record(log):
    for step in itertools.count():
        path = log.with_name(f"log{step}x")
        with open_sink(path, max_bytes=TWO_RECORDS) as sink:
            with pytest.MonkeyPatch.context() as patch, suppress(OSError):
                counter = interrupt_at(patch, step, raise_disk_full)
                sink.write(b"".join(RECORDS[:3]))
            sink.write(b"".join(RECORDS[:4]))
        assert read_log(path) == RECORDS[:4]
        if next(counter) <= step:
            break


def test_lower_max_files_frees_a_full_disk(log, monkeypatch):
    deliver(log, RECORDS[:7], max_bytes=TWO_RECORDS)
    monkeypatch.setattr(rotation, "write_manifest", raise_disk_full)
    deliver(log, RECORDS[7:8], max_bytes=TWO_RECORDS, max_files="1")
    assert read_log(log) == RECORDS[4:8]


def test_file_that_cannot_be_renamed_keeps_receiving_records(log, monkeypatch):
    monkeypatch.setattr(os, "rename", raise_disk_full)
    deliver(log, RECORDS, max_bytes=TWO_RECORDS)
    assert log.read_bytes() == b"".join(RECORDS)


@pytest.mark.parametrize(("max_bytes", "count"), [("", 0), ("0", 0), ("1MiB", 0), (TWO_RECORDS, 9), ("1", 19)])
def test_files_are_filled_with_whole_records_up_to_max_bytes(log, max_bytes, count):
    deliver(log, RECORDS, max_bytes=max_bytes, mode="0640")
    assert (read_log(log), len(list_rotated(log))) == (RECORDS, count)
    assert {path.stat().st_mode & 0o777 for path in log.parent.iterdir()} == {0o640}


@pytest.mark.parametrize(
    ("minutes", "counts"),
    [([0, 59, 60, 119, 120], [2, 2]), ([0, 10**8, 10**8 + 1, 1, 2], [1, 2]), ([500, 0, 501, 1], [])],
    ids=["steady", "clock steps", "backlog of another node"],
)
def test_max_duration_counts_from_the_first_record_across_restarts(log, minutes, counts):
    for record in build_records(minutes):
        deliver(log, [record], max_duration="1h", prefix='{"x ')
    assert [path.read_bytes().count(b"\n") for path in list_rotated(log)] == counts


def test_retention_deletes_only_files_that_the_device_rotated(log):
    deliver(log, RECORDS[:5], max_bytes=TWO_RECORDS)
    replaced, compressed = list_rotated(log)
    Path(f"{compressed}.gz").write_bytes(gzip.compress(compressed.read_bytes()))
    compressed.unlink()
    other_records = build_records(range(6), "cd" * 8)
    deliver(log.with_name("audit.log.2"), other_records, max_bytes=TWO_RECORDS)
    for name in (replaced.name, f"{compressed.name}.bak", "audit.log-20200101", "audit.log.000001-20200101T000000Z"):
        log.with_name(name).write_bytes(other_records[0])
    log.with_name("audit.log.000007-20200101T000000Z").write_text("notes\n")
    log.with_name("audit.log.000008-20200101T000000Z").symlink_to("audit.log.2")
    before = set(log.parent.iterdir())
    deliver(log, RECORDS[5:], max_bytes=TWO_RECORDS, max_files="1")
    after = set(log.parent.iterdir())
    assert (before - after, len(after - before)) == ({Path(f"{compressed}.gz")}, 1)


def test_device_that_is_enabled_again_continues_the_retention(log):
    deliver(log, RECORDS[:10], max_bytes=TWO_RECORDS, max_files="2")
    deliver(log, RECORDS[10:], max_bytes=TWO_RECORDS, max_files="2", salt=b"new")
    assert read_log(log) == RECORDS[14:]


def test_node_does_not_write_to_a_file_that_another_node_rotated_before_the_lock(log, monkeypatch):
    other_records = build_records(range(3), "cd" * 8)
    lock_file = file._lock_file

    def rotate_then_lock(descriptor):
        monkeypatch.setattr(file, "_lock_file", lock_file)
        deliver(log, other_records, max_bytes=TWO_RECORDS)
        lock_file(descriptor)

    monkeypatch.setattr(file, "_lock_file", rotate_then_lock)
    deliver(log, RECORDS[:1])
    assert read_log(log) == [*other_records, RECORDS[0]]


def test_records_that_logrotate_compressed_after_a_crash_are_not_repeated(log):
    log.with_name("audit.log.1.gz").write_bytes(gzip.compress(b"".join(RECORDS[:3])))
    deliver(log, RECORDS[1:5])
    assert read_log(log) == RECORDS[3:5]


@pytest.mark.parametrize(
    "options",
    [
        *({"max_bytes": value} for value in ("-1", "big", "1.5")),
        *({"max_duration": value} for value in ("-1h", "daily", "1ms")),
        *({"max_bytes": "1", "max_files": value} for value in ("-1", "x", "10001")),
        {"max_files": "3"},
        {"max_bytes": "1", "file_path": "stdout"},
    ],
)
def test_invalid_rotation_option_is_rejected_but_does_not_stop_a_stored_device(log, options, capfd):
    options = {"file_path": str(log), **options}
    directories = file.AllowedDirectories((log.parent,))
    with pytest.raises(BadRequest, match="max_"):
        registry.check_options("file", options, directories)
    with closing(
        registry.create_device_sink(create_device("a/", "file", "", options, local=False), directories)
    ) as sink:
        sink.write(b"".join(RECORDS))
    assert b"".join(RECORDS).decode() in (log.read_text() if log.exists() else capfd.readouterr().out)


@pytest.mark.parametrize("step", ["rotate_file", "apply_retention"])
async def test_metric_reports_a_failing_rotation_until_it_succeeds(tmp_path, step):
    async def read_metric():
        await node.request("read", "sys/mounts")
        manager = node.core.audit_manager
        for delivery in manager.deliveries:
            await delivery.wait_until_delivered()
        return [each.value for each in _collect_readings(manager, 0) if each.name == "audit.device.rotation_failing"]

    async with run_audited_node(tmp_path, max_bytes="1") as node:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(file, step, raise_disk_full)
            await node.request("read", "sys/mounts")
            assert await read_metric() == [1]
            assert await read_summaries(node.core, "audit_rotation_failing")
        assert await read_metric() == [0]
