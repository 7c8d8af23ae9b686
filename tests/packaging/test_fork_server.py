"""A forked `strongroom` command behaves like an executed one."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from support.pytest_plugins.cost_report import CPU_FIELDS, measure_cpu_seconds
from support.pytest_plugins.fork_server import COMMAND
from support.servers import preloaded_parent
from support.servers.server import clean_environment

pytestmark = [pytest.mark.integration, pytest.mark.skipif("config.option.real_exec", reason="nothing is forked")]

PRINT_SHARED_STATE = """
import os, runpy, sys

def report_calls(frame, event, function):
    if event == "c_call" and function is os.urandom:
        print("random bytes")
    elif event == "call" and frame.f_code is os.environ.get.__code__ and frame.f_locals["self"] is os.environ:
        if frame.f_back.f_globals["__name__"].startswith("strongroom_"):
            print("variable", frame.f_locals["key"])

preload = runpy.run_path(sys.argv[1])["preload"]
sys.setprofile(report_calls)
preload()
print("threads", len(os.listdir("/proc/self/task")))
"""


@contextmanager
def running_command(home, variables=None, **options):
    """Run a command that waits for its input, and kill it afterwards."""
    command = [COMMAND, "write", "-output-curl-string", "a/b", "-"]
    environment = clean_environment(home, variables)
    with subprocess.Popen(command, stdin=subprocess.PIPE, env=environment, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def is_forked(process):
    return preloaded_parent.__file__ in Path(f"/proc/{process.pid}/cmdline").read_text()


@pytest.mark.parametrize(
    ("words", "status"),
    [("write -output-curl-string a/b file=@value input=- name=é", 0), ("kv get", 1), ("nonsense", 127)],
)
def test_fork_and_exec_give_the_same_result(tmp_path, words, status):
    (tmp_path / "value").write_text("from the directory")
    environment = clean_environment(tmp_path, {"VAULT_NAMESPACE": "team"})
    options = {"env": environment, "cwd": tmp_path, "input": b"from stdin", "capture_output": True}
    forked = subprocess.run([COMMAND, *words.split()], check=False, **options)
    executed = subprocess.run([sys.executable, COMMAND, *words.split()], check=False, **options)
    assert (forked.returncode, forked.stdout, forked.stderr) == (status, executed.stdout, executed.stderr)


@pytest.mark.parametrize("is_new_session", [False, True])
def test_fork_is_a_child_in_the_requested_session(tmp_path, is_new_session):
    with running_command(tmp_path, start_new_session=is_new_session) as process:
        assert is_forked(process)
        assert os.getpgid(process.pid) == (process.pid if is_new_session else os.getpgid(0))
    assert process.returncode == -signal.SIGKILL


def test_fork_inherits_a_change_of_the_umask(tmp_path, request):
    original = os.umask(0o022)
    request.addfinalizer(lambda: os.umask(original))
    for umask in (original, 0o057):
        os.umask(umask)
        with running_command(tmp_path) as process:
            assert f"Umask:\t{umask:04o}" in Path(f"/proc/{process.pid}/status").read_text()


@pytest.mark.parametrize(
    "options",
    [
        {"variables": {"LD_PRELOAD": ""}},
        {"variables": {"PYTHONPATH": "plugins"}},
        {"variables": {"SSL_CERT_FILE": "ca.pem"}},
        {"variables": {"LARGE": "x" * preloaded_parent.REQUEST_BYTES_MAX}},
        {"pass_fds": [2]},
        {"umask": 0o077},
        pytest.param({}, marks=pytest.mark.real_exec),
    ],
)
def test_call_that_a_fork_cannot_reproduce_is_executed(tmp_path, options):
    with running_command(tmp_path, **options) as process:
        assert not is_forked(process)


def test_command_on_a_terminal_is_executed(tmp_path):
    controller, terminal = os.openpty()
    with os.fdopen(controller), os.fdopen(terminal), running_command(tmp_path, stdout=terminal) as process:
        assert not is_forked(process)


def test_missing_directory_is_raised(tmp_path):
    with pytest.raises(FileNotFoundError):
        subprocess.run([COMMAND, "version"], cwd=tmp_path / "missing", check=False)


def test_cost_report_counts_a_fork_before_and_after_it_is_reaped(tmp_path):
    with running_command(tmp_path, stdout=subprocess.DEVNULL) as process:
        assert is_forked(process)
        before = measure_cpu_seconds()
        seconds_before = read_cpu_seconds(process)
        process.stdin.write(b'{"a": [%s0]}' % (b"0.1," * 300_000))
        process.stdin.close()
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        seconds = read_cpu_seconds(process) - seconds_before
        assert measure_cpu_seconds() - before >= seconds > 0
    assert measure_cpu_seconds() - before >= seconds


def read_cpu_seconds(process):
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[CPU_FIELDS])) / os.sysconf("SC_CLK_TCK")


def test_preloaded_modules_draw_no_randomness_read_no_variable_and_start_no_thread():
    """All forks would share such a value, and would lack the thread."""
    command = [sys.executable, "-c", PRINT_SHARED_STATE, preloaded_parent.__file__]
    assert subprocess.check_output(command, text=True) == "threads 1\n"
