"""Read the problems of an in-process node, independently of the machine's speed and load."""

import pytest

from strongroom_node.problems import sampler
from strongroom_node.runtime.problems import records
from strongroom_node.runtime.problems.report import list_problems

MACHINE_CODES = frozenset({"loop_stalls", "slow_requests"})
"""A busy machine causes these."""


async def read_problems(core, *codes):
    """Return the entries of `sys/problems` after a new scan, or only those with one of `codes`."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(records, "PAUSE_FACTOR", 0)
        for module in (sampler, records):
            patch.setattr(module, "SAMPLE_TIMEOUT_SECONDS", 120)
        patch.setattr(sampler, "STALL_SECONDS", 120)
        await list_problems(core)  # completes a scan that started before the test's last change
        entries = [problem.describe() for problem in await list_problems(core)]
    return [entry for entry in entries if (entry["code"] in codes if codes else entry["code"] not in MACHINE_CODES)]


async def read_summaries(core, *codes):
    return [entry["summary"] for entry in await read_problems(core, *codes)]
