"""The process tree that `run` and the agent share: which processes a stop reaches, and which it never does."""

import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from support.harness.clocks import ManualClock
from support.harness.polling import wait_until

from strongroom_node.process.tree import control, table
from strongroom_node.process.tree.control import ProcessTree
from strongroom_node.process.tree.protocol import StartRequest

pytestmark = pytest.mark.integration

SERVER = "sh -c 'echo $$ > pid; exec sleep 600'"
MASTER = """
import os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM, signal.SIGCONT, signal.SIGUSR1})
if worker := os.fork():
    signal.sigwait({signal.SIGTERM})
    os.kill(worker, signal.SIGUSR1)
    os._exit(os.waitstatus_to_exitcode(os.wait()[1]))
print(os.getpid(), file=open("pid", "w"), flush=True)
signal.sigwait({signal.SIGCONT})
signal.sigwait({signal.SIGUSR1})
os._exit(signal.SIGTERM in signal.sigpending())
"""


def has_process(pid):
    return Path(f"/proc/{pid}").exists()


async def stop(tree):
    await tree.stop(signal.SIGTERM, ManualClock(), on_timeout=pytest.fail)


@pytest.fixture
async def start(tmp_path):
    """Return a function that starts a script, and returns its tree and the ID that it writes to the file `pid`."""
    trees = []

    async def start(script):
        arguments = ["sh", "-c", f"cd {tmp_path}; {script}"]
        trees.append(ProcessTree(StartRequest("/bin/sh", arguments, {}, shell_grace_seconds=0)))
        file = tmp_path / "pid"
        await wait_until(lambda: file.exists() and file.read_text())
        return trees[-1], int(file.read_text())

    yield start
    for tree in trees:
        tree.kill()
        await tree.ended.wait()


@pytest.mark.parametrize(
    "script",
    [
        f"{SERVER} | cat",
        f"while :; do {SERVER}; done",
        f"setsid {SERVER} & wait",
        f"(setsid {SERVER} &); sleep 600",
        f"setsid --fork --wait {SERVER}",
        f"{SERVER} &",
    ],
)
async def test_stop_ends_a_descendant_even_if_it_is_suspended(start, script):
    tree, pid = await start(script)
    os.kill(pid, signal.SIGSTOP)
    await stop(tree)
    assert not has_process(pid)


async def test_stop_ends_the_foreground_command_of_a_shell_but_not_the_commands_of_its_trap(start):
    tree, _ = await start(f"trap 'sleep 0.3 && exit 7' TERM; {SERVER}")
    await stop(tree)
    assert tree.status == 7


@pytest.mark.parametrize(
    "job",
    [f"{SERVER} < /dev/zero", f"env --default-signal {SERVER}", f"({SERVER}; exit)"],
    ids=["ignores-sigint", "has-no-input", "subshell"],
)
async def test_stop_leaves_a_background_job_to_the_trap_of_its_script(start, job):
    script = f"trap 'sleep 0.3; kill -USR1 $(cat pid); wait $!; exit $?' TERM; {job} & wait"
    tree, _ = await start(f"exec env --default-signal sh -c {shlex.quote(script)} < /dev/zero")
    await stop(tree)
    assert tree.status == 128 + signal.SIGUSR1


async def test_server_stops_its_workers_itself(start):
    tree, _ = await start(f"exec {sys.executable} -S -c {shlex.quote(MASTER)}")
    await stop(tree)
    assert tree.status == 0


async def test_daemon_that_ignores_the_signal_is_killed_after_the_timeout(start, monkeypatch):
    monkeypatch.setattr(control, "STOP_TIMEOUT_SECONDS", 0)
    tree, pid = await start(f"(trap '' TERM; setsid {SERVER} &); sleep 600")
    timeouts = []
    await tree.stop(signal.SIGTERM, ManualClock(), on_timeout=lambda: timeouts.append(has_process(pid)))
    assert (timeouts, has_process(pid), tree.has_survivors) == ([True], False, False)


async def test_orphan_is_reaped_while_the_program_runs(start):
    tree, pid = await start("(sleep 600 & echo $! > new); mv new pid; sleep 600")
    parents = {entry.pid: entry.parent_pid for entry in table.list_processes()}
    assert parents[parents[pid]] == os.getpid()
    os.kill(pid, signal.SIGKILL)
    await wait_until(lambda: not has_process(pid))
    assert tree.status is None


async def test_other_child_in_the_same_process_group_is_not_signalled(start):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        tree, _ = await start(SERVER)
        await stop(tree)
    assert other.returncode == 0


def test_process_with_a_reused_id_is_not_signalled():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        table.signal_process(table.ProcessEntry(other.pid, os.getpid(), os.getpgrp(), "1"), signal.SIGKILL)
    assert other.returncode == 0


def test_proc_of_another_pid_namespace_is_not_used(monkeypatch):
    monkeypatch.setattr(os, "getpid", lambda: 0)
    assert table.list_processes() == []


@pytest.mark.skipif(not Path("/bin/ps").exists(), reason="needs ps")
def test_ps_lists_the_same_tree_as_proc():
    with subprocess.Popen(["sh", "-c", "cat; exit"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as shell:
        os.write(shell.stdin.fileno(), b"\n")
        shell.stdout.readline()
        for entries in (table.list_processes(), table.list_processes_with_ps()):
            members = table.find_subtrees(entries, is_root=lambda entry: entry.pid == shell.pid)
            assert [(entry.parent_pid, table.is_shell(entry)) for entry in members] == [
                (os.getpid(), True),
                (shell.pid, False),
            ]
