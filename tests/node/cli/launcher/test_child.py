"""Signals that arrive while `run` starts its program. Capturing signals is permanent, so each test has a process."""

import signal
import subprocess
import sys

import pytest

pytestmark = pytest.mark.integration

UNDISTURBED = -signal.SIGPROF
PARENT = """
import asyncio, os, shutil, signal, subprocess, sys, threading
from types import SimpleNamespace
from strongroom_node.cli.launcher.child import ChildProcess

number, moment = signal.Signals[sys.argv[1]], sys.argv[2]
is_idle, sigwaitinfo, popen = threading.Semaphore(0), signal.sigwaitinfo, subprocess.Popen

def wait_for_signal(signals):
    is_idle.release()
    return sigwaitinfo(signals)

def send_and_wait_until_handled():
    is_idle.acquire()
    os.kill(os.getpid(), number)
    is_idle.acquire()

def start_slowly(*arguments, **options):
    process = popen(*arguments, stdin=reader, **options)
    if moment == "during":
        send_and_wait_until_handled()
    return process

signal.sigwaitinfo, subprocess.Popen = wait_for_signal, start_slowly
signal.signal(number, signal.SIG_DFL)
child = ChildProcess(SimpleNamespace(path=shutil.which("cat"), arguments=["cat"]))
child.capture_signals(lambda _: None)
if moment == "before":
    send_and_wait_until_handled()

async def run_once():
    tree = await child.start({})
    if moment == "never" or (moment, number) == ("before", signal.SIGUSR1):
        tree.send_signal(signal.SIGPROF)  # after any deferred signal
    print(await tree.wait_for_exit())
    await tree.release()

reader, writer = os.pipe()
for _ in range(2):
    asyncio.run(run_once())
    moment = "never"
"""


def run_program_twice(name, moment):
    """Return the exit statuses of a program that is signalled around its first start, and of its restart."""
    return [int(line) for line in subprocess.check_output([sys.executable, "-c", PARENT, name, moment]).split()]


@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT", "SIGHUP", "SIGUSR1", "SIGALRM", "SIGRTMIN"])
def test_signal_reaches_a_program_whose_process_id_is_not_known_yet(name):
    assert run_program_twice(name, "during") == [-signal.Signals[name], UNDISTURBED]


@pytest.mark.parametrize(("name", "status"), [("SIGTERM", -signal.SIGTERM), ("SIGUSR1", UNDISTURBED)])
def test_only_a_terminating_signal_from_before_the_start_reaches_the_program(name, status):
    assert run_program_twice(name, "before") == [status, UNDISTURBED]
