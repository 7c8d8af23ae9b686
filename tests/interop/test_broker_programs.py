"""curl, requests, git, gh and npm through the credential broker. They run in a network namespace, as one batch."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.broker.programs import CHECKS, MODES
from support.servers import debian

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def failures(tmp_path_factory):
    if missing := [name for name in ("curl", "git", "npm", "ip", "unshare") if not shutil.which(name)]:
        pytest.skip(f"NOT TESTED: needs {', '.join(missing)}")
    command = [sys.executable, "-m", "support.broker.programs", tmp_path_factory.mktemp("broker")]
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1])}
    return json.loads(subprocess.check_output([*command, debian.package("gh").program], env=environment))


@pytest.mark.parametrize("check", CHECKS)
@pytest.mark.parametrize("mode", MODES)
def test_program_works_through_the_broker(failures, mode, check):
    assert not failures[f"{mode}-{check}"], failures[f"{mode}-{check}"]
