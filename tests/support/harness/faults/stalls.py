"""Block the event loop of a real node from outside, as the worst request would: with the interpreter lock held."""

import os
import signal

from support.harness.clusters.cluster import Node

_SIGNAL = signal.SIGRTMIN + 1
# Python runs a signal handler on the main thread, which runs the event loop. `PyDLL` keeps the lock during a call.
_SITECUSTOMIZE = """
import ctypes, pathlib, signal

def stall(_number, _frame):
    seconds = int(pathlib.Path(__file__).with_name("seconds").read_text())
    while seconds:
        seconds = ctypes.PyDLL(None).sleep(seconds)

signal.signal({number}, stall)
"""


def enable_stalls(node: Node) -> None:
    """Prepare a node that has not started yet for `stall`."""
    directory = node.folder / "stalls"
    directory.mkdir()
    (directory / "sitecustomize.py").write_text(_SITECUSTOMIZE.format(number=_SIGNAL))
    node.environment["PYTHONPATH"] = str(directory)


def stall(node: Node, seconds: int) -> None:
    """Start a stall, and return at once."""
    (node.folder / "stalls" / "seconds").write_text(str(seconds))
    os.kill(node.pid, _SIGNAL)
