"""The invariants of `backup_model.py` hold in random histories, and the model finds the faults that it is meant for."""

import asyncio
import os

import pytest
from support.harness.clusters.backup_model import run_backup_model

pytestmark = pytest.mark.integration

FAULTS = {
    "the youngest copy is taken for production": {
        "backup.log_archive.backups._continues": lambda copy, source: copy.series > source.backup.series,
        "backup.log_archive.backups._describe_copy": lambda *_: [],
    },
    "a copy shares the series unnoticed": {
        "server.migration._SERIES_KEY": b"",
        "backup.snapshots.tenure.WriterTenure.find_foreign_snapshot": lambda *_: None,
        "backup.health.check.BackupChecker._is_of_another_log": lambda *_: asyncio.sleep(0, result=False),
    },
    "the status ignores the bucket": {"backup.health.check._find_defect": lambda *_: ""},
    "every snapshot counts toward retain": {"backup.snapshots.automated.is_on_schedule": lambda *_: True},
    "a time in the future stays": {
        "backup.log_archive.archiver.CLOCK_SKEW_SECONDS_MAX": 1e9,
        "backup.snapshots.schedule.CLOCK_SKEW_SECONDS_MAX": 1e9,
    },
    "the clock orders timelines": {"backup.log_archive.chains._find_ended_timelines": lambda _: set()},
    "estimated times pass as exact": {"backup.log_archive.reader._describe_estimate": lambda *_: ""},
}


async def test_invariants_hold_in_a_random_history(tmp_path):
    await run_backup_model(tmp_path, 0, 15)


@pytest.mark.slow
@pytest.mark.parametrize("run", [0, *(pytest.param(run, marks=pytest.mark.sweep) for run in range(1, 20))])
async def test_invariants_hold_in_a_long_random_history(tmp_path, run):
    await run_backup_model(tmp_path, int(os.environ.get("STRONGROOM_SEED", "1")) * 100 + run, 30)


@pytest.mark.slow
@pytest.mark.sweep
@pytest.mark.timeout(600)
@pytest.mark.parametrize("fault", FAULTS)
async def test_random_histories_find_a_fault_that_is_put_back(tmp_path, monkeypatch, fault):
    async def run_histories():
        for seed in range(100, 120):
            (folder := tmp_path / str(seed)).mkdir()
            await run_backup_model(folder, seed, 30)

    for name, replacement in FAULTS[fault].items():
        monkeypatch.setattr(f"strongroom_node.{name}", replacement)
    with pytest.raises(AssertionError, match="invariant") as raised:
        await run_histories()
    print(f"{fault}: {str(raised.value)[:80]}; {raised.value.__notes__[0]}")
