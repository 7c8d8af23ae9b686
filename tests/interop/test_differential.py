"""Configuration and role paths behave as in Vault. `support/suites/differential` has the cases and the expected differences."""

import subprocess
import sys
from pathlib import Path

import pytest
from support.suites.differential import areas

pytestmark = pytest.mark.interop

TIMEOUT_SECONDS = 900


@pytest.mark.timeout(TIMEOUT_SECONDS + 60)
@pytest.mark.parametrize("area", areas.NAMES)
def test_config_and_role_paths_have_only_the_expected_differences_from_vault(area):
    command = [sys.executable, "-m", "support.suites.differential", area]
    result = subprocess.run(
        command, cwd=Path(__file__).parents[1], capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
