"""Interpreter tuning for serving: garbage collection and the thread switch interval."""

import gc
import sys
from typing import Final

from strongroom_node.process.heap import release_free_pages

GC_THRESHOLDS: Final = (20_000, 20, 50)
"""The arguments of `gc.set_threshold`, far above Python's default of 2,000, because requests create almost no cycles.

Together with `gc.freeze`, this saves 1 to 8 % of a 20 us KV read, and avoids full collections that stall all requests.
"""

SWITCH_INTERVAL_SECONDS: Final = 0.0005
"""How long a thread may hold the GIL while the event loop waits for it; Python's default is ten times as long.

While requests are served, threads call fsync on slow disks, and create and unpack snapshots. In a measurement, the
slowest of 1,500 reads took 7 ms instead of 70.
"""


def tune_interpreter() -> None:
    """Apply the tuning and freeze existing objects. Call this once all long-lived objects have been created."""
    sys.setswitchinterval(SWITCH_INTERVAL_SECONDS)
    gc.freeze()  # no `gc.collect()` first, because it would delay the first requests and free very little memory
    gc.set_threshold(*GC_THRESHOLDS)
    gc.enable()  # the `server` command disabled it before importing the server
    release_free_pages()  # opening Raft storage leaves about 12 MiB
