"""`python -m strongroom_node.takeover.catch_up`: the process in which a node converts a newer snapshot.

Standard input has the task, and standard output gets the result. `ha/catch_up/process.py` defines both.
"""

import gc
import os
import sys

import msgspec

from strongroom_node.ha.catch_up.process import CatchUpResult, CatchUpTask
from strongroom_node.process import hardening
from strongroom_node.process.tuning import GC_THRESHOLDS
from strongroom_node.takeover.catch_up.rebuild import add_unrevoked_leases, rebuild_state
from strongroom_node.takeover.errors import TakeoverFailed
from strongroom_node.takeover.run import translate_errors
from strongroom_storage import process_memory


def run_task(task: CatchUpTask) -> CatchUpResult:
    """Build or amend the new state, or return why that has failed."""
    try:
        with translate_errors():
            return add_unrevoked_leases(task) if task.unrevoked_leases else rebuild_state(task)
    except TakeoverFailed as error:
        return CatchUpResult(error=str(error))


def main() -> None:
    """Run the task on standard input."""
    hardening.raise_oom_score()
    process_memory.disable_core_dumps()
    hardening.exit_with_parent()
    gc.set_threshold(*GC_THRESHOLDS)
    with os.fdopen(os.dup(sys.stdout.fileno()), "wb") as node:
        os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # a log line must not end up in the result
        task = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=CatchUpTask)
        node.write(msgspec.json.encode(run_task(task)))


if __name__ == "__main__":
    main()
