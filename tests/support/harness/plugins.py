"""Observe the processes of external plugins."""

from contextlib import suppress
from pathlib import Path


def list_plugin_processes(directory, *, with_supervisors=True):
    """List the live processes that were started from a plugin directory: each holds the descriptor of its file."""
    pids = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            is_supervisor = b"supervisor.py" in (process / "cmdline").read_bytes()
            for descriptor in (process / "fd").iterdir():
                with suppress(OSError):
                    file = descriptor.readlink()
                    is_executable = file.parent == Path(directory) and file.stat().st_mode & 0o100 and file.is_file()
                    if is_executable and (with_supervisors or not is_supervisor):
                        pids.append(int(process.name))
                        break
    return pids
