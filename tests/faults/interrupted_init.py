"""Run a server that sends itself a signal at a step of its initialization: `interrupted_init.py STEP SIGNAL PROGRAM …`."""

import os
import signal
import sys

from strongroom_node.cli.main import main
from strongroom_node.server.self_init import initializer, staging
from strongroom_node.server.self_init.evaluation import ValueEvaluator
from strongroom_storage.barrier.barrier import Barrier

# Each step is just before a call of a function.
STEPS = {
    "elected": (initializer, "stage_records"),
    "first request done": (ValueEvaluator, "record_response"),
    "requests done": (staging, "_read_records"),
    "log acquired": (Barrier, "import_records"),
    "committed": (initializer._log, "info"),
}


def interrupt_at(step: str, number: int) -> None:
    owner, name = STEPS[step]
    original = getattr(owner, name)

    def interrupt(*arguments, **options):
        if step != "committed" or arguments[0].startswith("initialized"):
            setattr(owner, name, original)
            os.kill(os.getpid(), number)
        return original(*arguments, **options)

    setattr(owner, name, interrupt)


if __name__ == "__main__":
    interrupt_at(sys.argv[1], signal.Signals[sys.argv[2]])
    del sys.argv[:3]
    sys.exit(main())
