"""A pytest plugin that makes `subprocess` fork the `strongroom` command from a preloaded parent.

See docs/design/structure.md#forked-test-processes.

The new process is a child of the test process, so signals, exit statuses and CPU accounting work as usual. A call that
a fork cannot reproduce gets a real `exec`. So does every call in a test marked `real_exec`, or with `--real-exec`.
"""

import ctypes
import inspect
import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
from support.servers import preloaded_parent

COMMAND = str(Path(sys.executable).with_name("strongroom"))
STARTUP_VARIABLES = ("PYTHON", "LD_", "MALLOC_", "LANG", "LC_", "TZ", "SSL", "OPENSSL_", "AIOHTTP_")
"""Prefixes of the variables that the loader, the interpreter or a preloaded module reads before a fork."""

_INHERITED_STATUS = ("Umask", "Uid", "Gid", "SigBlk", "SigIgn", "CapEff", "Seccomp", "Cpus_allowed")
_REQUIRED_OPTIONS = {
    "executable": None,
    "preexec_fn": None,
    "close_fds": True,
    "pass_fds": (),
    "shell": False,
    "restore_signals": True,
    "gid": None,
    "gids": None,
    "uid": None,
    "umask": -1,
    "process_group": -1,
}
_PIPES = ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")
_PR_SET_CHILD_SUBREAPER = 36
_execute_child = subprocess.Popen._execute_child
_SIGNATURE = inspect.signature(_execute_child)


def select_startup_variables(environment: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in environment.items() if name.startswith(STARTUP_VARIABLES)}


def read_inherited_state() -> tuple:
    """Return what a new process would inherit from the calling thread, but a fork inherits from the parent."""
    thread = Path("/proc/thread-self")
    return (
        [line for line in (thread / "status").read_text().splitlines() if line.startswith(_INHERITED_STATUS)],
        (thread / "limits").read_text(),
        [(thread / "ns" / kind).readlink() for kind in ("net", "mnt")],
    )


def _set_subreaper(*, is_enabled: bool) -> None:
    if ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(is_enabled), 0, 0, 0):
        raise OSError(ctypes.get_errno(), "cannot adopt forked processes; run pytest with --real-exec")


class PreloadedParent:
    """The test process's end of `support.servers.preloaded_parent`."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._channel, remote = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with remote:
            # Children keep the parent's stream objects, which must not take their files for seekable.
            self._process = subprocess.Popen(
                [sys.executable, "-P", preloaded_parent.__file__, str(remote.fileno())],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                pass_fds=[remote.fileno()],
                env=environment,
                cwd="/",
            )
        if not self._channel.recv(32):
            raise RuntimeError(f"the preloaded parent did not start:\n{self.close()}")

    def fork(self, request: bytes, streams: list[int]) -> int:
        """Start a command, and return its process ID."""
        _set_subreaper(is_enabled=True)  # only briefly, because nothing here would reap other orphans
        try:
            socket.send_fds(self._channel, [request], streams)
            return int(self._channel.recv(32))
        finally:
            _set_subreaper(is_enabled=False)

    def close(self) -> str:
        """Stop the parent, and return its output."""
        self._channel.close()
        return self._process.communicate()[0].decode(errors="replace")


class ForkServer:
    """Intercept `subprocess.Popen`. The parent starts on first use, and again if its inherited state is outdated."""

    def __init__(self) -> None:
        self._variables = select_startup_variables(os.environ)
        self._state: tuple = ()
        self._parent: PreloadedParent | None = None
        self._lock = threading.Lock()
        self._patch = pytest.MonkeyPatch()
        self._is_enabled = True

    def pytest_sessionstart(self) -> None:
        def execute_child(*arguments: Any) -> None:
            if not (self._is_enabled and self._try_fork(_SIGNATURE.bind(*arguments).arguments)):
                _execute_child(*arguments)

        self._patch.setattr(subprocess.Popen, "_execute_child", execute_child)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._is_enabled = not item.get_closest_marker("real_exec")

    def pytest_unconfigure(self) -> None:
        self._patch.undo()
        self._stop_parent()

    def _try_fork(self, call: Mapping[str, Any]) -> bool:
        """Do the work of `Popen._execute_child` with a fork, or return False if the result would differ."""
        if not isinstance(call["args"], list | tuple) or os.fsdecode(call["args"][0]) != COMMAND:
            return False
        variables = os.environ if call["env"] is None else call["env"]
        environment = {os.fsdecode(name): os.fsdecode(value) for name, value in variables.items()}
        directory = Path(call["cwd"] or ".").absolute()
        redirections = (call["p2cread"], call["c2pwrite"], call["errwrite"])
        streams = [number if descriptor == -1 else descriptor for number, descriptor in enumerate(redirections)]
        request = json.dumps(
            {
                "arguments": [os.fsdecode(argument) for argument in call["args"]],
                "environment": environment,
                "directory": str(directory),
                "is_new_session": call["start_new_session"],
            }
        ).encode()
        if (
            any(call[name] != value for name, value in _REQUIRED_OPTIONS.items())
            or select_startup_variables(environment) != self._variables
            or any(map(os.isatty, streams))
            or not directory.is_dir()
            or len(request) > preloaded_parent.REQUEST_BYTES_MAX
        ):
            return False
        sys.audit("subprocess.Popen", COMMAND, call["args"], call["cwd"], call["env"])
        process = call["self"]
        process.pid = self._fork(request, streams)
        process._child_created = True
        process._close_pipe_fds(*(call[name] for name in _PIPES))
        return True

    def _fork(self, request: bytes, streams: list[int]) -> int:
        with self._lock:
            state = read_inherited_state()
            if state != self._state:
                self._stop_parent()
                self._state = state
            self._parent = self._parent or PreloadedParent(self._variables)
            try:
                return self._parent.fork(request, streams)
            except BaseException:  # such as a test's timeout; the next request must not get this one's response
                self._stop_parent()
                raise

    def _stop_parent(self) -> None:
        if self._parent:
            self._parent.close()
            self._parent = None
