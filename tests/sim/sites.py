"""Simulate two replicating sites with crashes and partitions: `make sim KIND=sites ARGS="--seeds 200 --start 0"`."""

import sys

from support.harness.faults.schedules import run_schedules

if __name__ == "__main__":
    sys.exit(run_schedules("sites", __doc__, "sim.site_world:SiteWorld"))
