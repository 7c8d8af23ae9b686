"""Vault works with our fakes of Azure, GCP and Okta, and we survive the injected errors that it survives."""

import subprocess
import sys
from pathlib import Path

import pytest
from support.suites.cloud_faults.scenarios import SCENARIOS

pytestmark = [pytest.mark.interop, pytest.mark.sweep]

TIMEOUT_SECONDS = 1200
"""Both servers really wait between retries, for about five minutes in the longest scenario."""


@pytest.mark.timeout(TIMEOUT_SECONDS + 60)
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_injected_cloud_errors_are_tolerated_wherever_vault_tolerates_them(scenario):
    command = [sys.executable, "-m", "support.suites.cloud_faults", scenario]
    result = subprocess.run(
        command, cwd=Path(__file__).parents[1], capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
