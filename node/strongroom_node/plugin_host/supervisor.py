"""The parent process of one plugin, which kills the plugin's process group when the node exits or stops it.

The node runs this file as a script, with three arguments: a file descriptor of the verified binary, the plugin's
temporary directory, and `plugin_directory`.

Standard input is a socket to the node. The node sends the command line and the environment on it,
receives the plugin's exit code, and closes it to stop the plugin. A parent-death signal alone would miss the plugin's
children. The kernel also clears that signal for a binary with file capabilities, which Vault recommends for `mlock`.
"""

import ctypes
import json
import os
import shutil
import signal
import sys
import threading
from contextlib import suppress
from typing import Final, NoReturn

_PR_SET_PDEATHSIG: Final = 1
_PR_CAPBSET_READ: Final = 23
_PR_CAPBSET_DROP: Final = 24
_PR_SET_NO_NEW_PRIVS: Final = 38
_CAP_SYS_PTRACE: Final = 19


def _set_process_option(name: str, option: int, value: int) -> None:
    """Call `prctl`, and report a failure on standard error, which the node logs."""
    if ctypes.CDLL(None, use_errno=True).prctl(option, value, 0, 0, 0) != 0:
        os.write(2, f"[WARN] cannot restrict the plugin: {name} failed: {os.strerror(ctypes.get_errno())}\n".encode())


def _link_script(executable: int, name: str, directory: str, plugin_directory: str) -> str:
    """Return a path that leads to a script's descriptor, and has links to the files of `plugin_directory` beside it.

    A wrapper finds its binary with `dirname "$0"`. The script's own path would let a replaced file run unverified.
    """
    mirror = f"{directory}/plugin_directory"
    os.mkdir(mirror, 0o700)  # noqa: PTH102 -- importing pathlib would slow down every start
    os.symlink(f"/proc/self/fd/{executable}", f"{mirror}/{name}")  # noqa: PTH211 -- as above
    with suppress(PermissionError), os.scandir(plugin_directory) as entries:  # it may be searchable but not readable
        for entry in entries:
            if entry.name != name:
                os.symlink(entry.path, f"{mirror}/{entry.name}")  # noqa: PTH211 -- as above
    return f"{mirror}/{name}"


def _execute_plugin(executable: int | str, arguments: list[str], environment: dict[str, str]) -> NoReturn:
    try:
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        _set_process_option("PR_SET_PDEATHSIG", _PR_SET_PDEATHSIG, signal.SIGKILL)
        # As in `hardening.raise_oom_score`, which this script cannot import.
        if os.environ.get("STRONGROOM_OOM_POLICY") == "continue":
            with suppress(OSError), open("/proc/self/oom_score_adj", "wb") as score:  # noqa: PTH123 -- as above
                score.write(b"1000")
        for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them
            signal.signal(number, signal.SIG_DFL)
        os.execve(executable, arguments, environment)  # noqa: S606 -- the descriptor that the node has verified
    except (OSError, ValueError) as error:
        os.write(2, f"[ERROR] cannot execute the plugin: {error}\n".encode())
    finally:
        os._exit(126)


def _kill_at_end_of_input(pid: int) -> None:
    try:
        os.read(0, 1)
    finally:
        os.kill(pid, signal.SIGKILL)


def supervise(executable: int, directory: str, plugin_directory: str) -> None:
    """Run the plugin until it or the node exits, then remove its directory and kill this process group."""
    try:
        # The node is not dumpable, so reading its memory needs CAP_SYS_PTRACE. Drop that capability from the bounding
        # set, so that the plugin cannot gain it. Normally only root has the capability and is allowed to drop it.
        libc = ctypes.CDLL(None)
        if os.geteuid() == 0 and libc.prctl(_PR_CAPBSET_READ, _CAP_SYS_PTRACE, 0, 0, 0) != 0:
            _set_process_option("PR_CAPBSET_DROP", _PR_CAPBSET_DROP, _CAP_SYS_PTRACE)
        else:  # a failure is expected and harmless, because a non-root user needs CAP_SETPCAP for this call
            libc.prctl(_PR_CAPBSET_DROP, _CAP_SYS_PTRACE, 0, 0, 0)
        _set_process_option("PR_SET_NO_NEW_PRIVS", _PR_SET_NO_NEW_PRIVS, 1)
        arguments, environment = json.loads(sys.stdin.buffer.readline())
        is_script = os.pread(executable, 2, 0) == b"#!"
        program = _link_script(executable, arguments[0], directory, plugin_directory) if is_script else executable
        pid = os.fork()
        if pid == 0:
            _execute_plugin(program, arguments, environment)
        # A service manager sends SIGTERM to every process. Ignore it, because the node decides when to stop the plugin.
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        threading.Thread(target=_kill_at_end_of_input, args=(pid,), daemon=True).start()
        os.write(0, b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    finally:
        shutil.rmtree(directory, ignore_errors=True)
        os.killpg(0, signal.SIGKILL)


if __name__ == "__main__":
    supervise(int(sys.argv[1]), sys.argv[2], sys.argv[3])
