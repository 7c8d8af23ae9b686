"""A destination holds one complete version through kills, a full disk and an unwritable directory."""

import os
import stat
import subprocess
import time

import pytest
from support.harness.clients.agents import AgentProcess, agent_process
from support.harness.faults.tiny_disk import tiny_disks

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="needs root to set owners and to mount")]

OWNER = 'user = "1234"\n group = "4321"\n perms = "0440"'


def configure(app, copies):
    contents = (
        f'{{{{ with secret "secret/{app.name}/a" }}}}{{{{ sprig_repeat {copies} .Data.data.value }}}}{{{{ end }}}}'
    )
    return app.configure(app.template("disk/out", contents, OWNER), app.template("other", app.value_of("a")))


def read_version(app, copies) -> str:
    """Return the version in the destination, after checking that it is complete."""
    with (app.directory / "disk/out").open() as file:
        text, status = file.read(), os.fstat(file.fileno())
    assert (status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)) == (1234, 4321, 0o440)
    is_complete = text == text[:9] * copies
    assert is_complete
    return text[:9]


def test_destination_is_never_partially_written_when_the_agent_is_killed_during_writes(app):
    copies, disk, interrupted = 1_000_000, app.directory / "disk", 0
    config = configure(app, copies)
    app.put("a", "MARKED-00")
    with agent_process(config, "-exit-after-auth") as agent:
        assert agent.wait() == 0
    for number in range(1, 31):
        app.put("a", f"MARKED-{number:02}")
        before, inode = set(os.listdir(disk)), (disk / "out").stat().st_ino
        agent = AgentProcess(config)
        try:
            while set(os.listdir(disk)) <= before and (disk / "out").stat().st_ino == inode:
                assert agent.process.poll() is None, agent.log
                time.sleep(0.002)
        finally:
            agent.process.kill()
            agent.wait()
        interrupted += len(os.listdir(disk)) > 1
        assert len(os.listdir(disk)) <= 2
        assert read_version(app, copies) <= f"MARKED-{number:02}"
        assert "MARKED" not in agent.log
    assert interrupted, "no kill interrupted a write"
    with agent_process(config, "-exit-after-auth") as agent:
        assert agent.wait() == 0
    assert (os.listdir(disk), read_version(app, copies)) == (["out"], "MARKED-30")


def test_template_destination_stays_intact_on_a_full_disk_or_a_read_only_file_system(app):
    copies = 10_000
    app.put("a", "MARKED-01")
    with tiny_disks(app.directory / "disk", mebibytes=1) as (disk,), agent_process(configure(app, copies)) as agent:

        def remount(option):
            subprocess.run(["mount", "-o", f"remount,{option}", disk.folder], check=True)

        faults = ((disk.fill, disk.empty, "No space left"), (lambda: remount("ro"), lambda: remount("rw"), "Read-only"))
        agent.wait_for(lambda: app.read("disk/out"))
        for number, (start_fault, end_fault, message) in enumerate(faults, 2):
            start_fault()
            app.put("a", f"MARKED-{number:02}")
            agent.wait_for(lambda: message in agent.log and app.read("other") == f"MARKED-{number:02}")
            assert read_version(app, copies) == f"MARKED-{number - 1:02}"
            end_fault()
            agent.wait_for(lambda: read_version(app, copies) == f"MARKED-{number:02}")
            assert os.listdir(disk.folder) == ["out"]
    assert "MARKED" not in agent.log
