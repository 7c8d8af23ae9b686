"""Keep code with a disabled guard away from the machine: a test's hostile path or address would now be used.

The network namespace takes care of IP addresses. This is a precaution against accidents, not a sandbox.
"""

import asyncio
import os
import sys
import threading
from pathlib import Path

import pytest
from support.pytest_plugins.process_tracker import PROCESS_EVENTS

BACKGROUND_PROCESS_STATUS = 77
"""The exit status after a test tried to start a process from where a skip would not reach pytest."""
WRITE_FLAGS = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC
# For each audit event that changes a file, the positions of its paths among the arguments.
CHANGED_PATHS = {
    **dict.fromkeys(("os.chmod", "os.chown", "os.mkdir", "os.remove", "os.rmdir", "os.truncate"), (0,)),
    **dict.fromkeys(("os.link", "os.symlink", "socket.bind", "socket.connect", "socket.sendto"), (1,)),
    "os.rename": (0, 1),
    "shutil.rmtree": (0,),
}


def is_in_background() -> bool:
    """Return whether the caller is a thread, callback or task whose exceptions may never reach pytest."""
    if threading.current_thread() is not threading.main_thread():
        return True
    try:
        task = asyncio.current_task()
    except RuntimeError:  # no event loop is running
        return False
    frame = task and getattr(task.get_coro(), "cr_frame", None)
    is_test = frame and frame.f_code.co_name.startswith("test_")
    is_fixture = frame and frame.f_globals["__name__"].startswith("pytest_asyncio.")
    return not (is_test or is_fixture)


def confine(directory: Path) -> None:
    """Skip tests that start a process, and allow changes of files and Unix sockets only in `directory`."""

    def check_event(event: str, arguments: tuple) -> None:
        if event in PROCESS_EVENTS:
            if is_in_background():
                os._exit(BACKGROUND_PROCESS_STATUS)
            pytest.skip("not applicable: starts a process")
        positions = (0,) if event == "open" and arguments[2] & WRITE_FLAGS else CHANGED_PATHS.get(event, ())
        for position in positions:
            if isinstance(arguments[position], str | bytes | os.PathLike):
                path = os.fsdecode(arguments[position])
                if "\0" not in path and not _is_writable(Path(os.path.abspath(path)), directory):
                    raise PermissionError(f"{path} is outside the directory of `make guards`")

    os.chdir(directory)  # for relative paths, including those that are relative to a descriptor
    sys.dont_write_bytecode = True
    sys.addaudithook(check_event)


def _is_writable(path: Path, directory: Path) -> bool:
    return path.is_relative_to(directory) or path.is_relative_to("/proc/self") or str(path) in {os.devnull, "/dev/full"}
