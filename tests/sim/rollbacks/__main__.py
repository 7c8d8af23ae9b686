"""Simulate failovers and restores of a database storage: `make sim KIND=rollbacks ARGS="--seeds 200 --start 0"`."""

import sys

from support.harness.faults.schedules import run_schedules

if __name__ == "__main__":
    sys.exit(run_schedules("rollbacks", __doc__, "sim.rollbacks.world:RollbackWorld"))
