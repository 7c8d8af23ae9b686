import mmap
import resource
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from support.harness.polling import wait_for
from support.servers.server import running_production

from strongroom_node.process import hardening
from strongroom_node.process.environment import OOM_POLICY_VARIABLE, build_child_environment
from strongroom_storage import process_memory

pytestmark = [pytest.mark.integration, pytest.mark.real_exec]


def run_in_child(code):
    """Run code that permanently changes its process in a child, and return the output."""
    imports = "from strongroom_node.process import hardening\nfrom strongroom_storage import process_memory"
    command = [sys.executable, "-c", f"{imports}\n{code}"]
    return subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout.strip()


@pytest.mark.guarantee(label="G60")
def test_server_disables_core_dumps_before_it_is_unsealed(tmp_path):
    with running_production(tmp_path) as server:
        limits = Path(f"/proc/{server.process.pid}/limits").read_text()
    assert "Max core file size 0 0 " in " ".join(limits.split())


def test_core_dumps_are_disabled():
    code = (
        "import resource, ctypes\nprocess_memory.disable_core_dumps()\n"
        "print(ctypes.CDLL(None).prctl(3, 0, 0, 0, 0), resource.getrlimit(resource.RLIMIT_CORE))"
    )
    assert run_in_child(code) == "0 (0, 0)"


@pytest.mark.guarantee(label="G60")
def test_process_of_the_same_user_cannot_read_the_memory():
    code = """
import ctypes, os
if os.getuid() == 0:  # root may read any process
    try:
        os.setgid(65534)
        os.setuid(65534)
    except OSError:
        raise SystemExit(print("only root"))
    ctypes.CDLL(None).prctl(4, 1, 0, 0, 0)  # the change of user has cleared PR_SET_DUMPABLE

def is_readable_by_child():
    if os.fork() == 0:
        try:
            os.read(os.open(f"/proc/{os.getppid()}/environ", os.O_RDONLY), 1)
        except PermissionError:
            os._exit(1)
        os._exit(0)
    return os.wait()[1] == 0

before = is_readable_by_child()
process_memory.disable_core_dumps()
print(before, is_readable_by_child())
"""
    output = run_in_child(code)
    if output == "only root":
        pytest.skip("this user namespace has no unprivileged user")
    assert output == "True False"


def test_low_memlock_limit_is_reported_before_locking(monkeypatch):
    monkeypatch.setattr(process_memory, "_has_capability", lambda _number: False)
    monkeypatch.setattr(resource, "getrlimit", lambda _name: (65536, 65536))
    with pytest.raises(process_memory.MemoryLockFailed, match="CAP_IPC_LOCK"):
        process_memory.lock_memory()


def test_lock_memory_succeeds_or_reports_the_reason():
    code = (
        "try:\n    process_memory.lock_memory()\nexcept process_memory.MemoryLockFailed as error:\n    print('refused', error)\n"
        "else:\n    print([l for l in open('/proc/self/status') if l.startswith('VmLck')][0].split()[1] != '0')"
    )
    output = run_in_child(code)
    assert output == "True" or output.startswith("refused ")


def test_munlock_applies_only_to_file_mappings_in_the_given_directory(tmp_path):
    path = tmp_path / "data.mdb"
    path.write_bytes(b"x" * 8192)
    with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ):
        assert hardening.unlock_file_mappings(tmp_path) == 1
        assert hardening.unlock_file_mappings(tmp_path / "other") == 0


def test_connection_limit_leaves_reserved_file_descriptors():
    code = (
        "import resource\nname = resource.RLIMIT_NOFILE\nresource.setrlimit(name, (256, 900))\n"
        "left = hardening.raise_file_limit()\nprint(resource.getrlimit(name), left)"
    )
    assert run_in_child(code) == f"(900, 900) {900 - hardening.FILES_RESERVED}"


def test_very_low_file_limit_still_allows_connections():
    code = (
        "import resource\nresource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))\n"
        "print(hardening.raise_file_limit() >= 16)"
    )
    assert run_in_child(code) == "True"


@pytest.mark.parametrize(
    ("module", "constant", "call", "event"),
    [
        ("process_memory", "_PR_SET_DUMPABLE", "disable_core_dumps", "cannot protect the process's memory"),
        ("hardening", "_PR_SET_PDEATHSIG", "exit_with_parent", "cannot make the process exit with its parent"),
    ],
)
def test_prctl_call_is_logged_only_if_it_fails(module, constant, call, event):
    code = (
        "import sys\nfrom strongroom_node.telemetry.log import LogSettings, ServerLog\n"
        f"ServerLog(LogSettings(), sys.stdout).install()\n{module}.{call}()\n"
        f"{module}.{constant} = -1\n{module}.{call}()"  # the kernel rejects an unknown option
    )
    [line] = run_in_child(code).splitlines()
    assert f"[WARN]  server: {event}" in line
    assert line.endswith("Invalid argument")


@pytest.mark.slow
@pytest.mark.parametrize("module", ["manual", "recovery.verification", "takeover.catch_up"])
def test_helper_process_is_killed_before_the_server_when_memory_runs_out(tmp_path, monkeypatch, module):
    monkeypatch.setenv(OOM_POLICY_VARIABLE, "continue")
    command = [sys.executable, "-m", f"strongroom_node.{module}", tmp_path, "0"]
    own_end, child_end = socket.socketpair()
    with (
        own_end,
        child_end,
        subprocess.Popen(command, stdin=child_end, stdout=child_end, env=build_child_environment()) as child,
    ):
        try:
            wait_for(lambda: Path(f"/proc/{child.pid}/oom_score_adj").read_text() == "1000\n")
        finally:
            child.kill()


def test_oom_score_is_unchanged_where_the_death_of_a_child_may_stop_the_server(monkeypatch):
    monkeypatch.delenv(OOM_POLICY_VARIABLE, raising=False)
    score = Path("/proc/self/oom_score_adj").read_text()
    hardening.raise_oom_score()
    assert Path("/proc/self/oom_score_adj").read_text() == score
