"""The summary of `.ci/run`, with a fake `make`."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

FAKE_MAKE = '#!/bin/sh\ntest "$1" != sim\n'


@pytest.mark.integration
def test_summary_has_the_duration_of_a_failed_stage_and_the_total_cpu_time(tmp_path):
    shutil.copytree(Path(__file__).parents[2] / ".ci", tmp_path / ".ci")
    (tmp_path / "make").write_text(FAKE_MAKE)
    (tmp_path / "make").chmod(0o755)
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    command = [tmp_path / ".ci" / "run", "sim", "lint"]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert result.returncode == 1
    assert re.sub(r"\d+", "N", result.stdout.partition("== summary\n")[2]).splitlines() == [
        "== sim took N s, with N s of user and N s of system CPU time",
        "== lint took N s, with N s of user and N s of system CPU time",
        "== total CPU time: N s",
        "",
        "== FAILED after N s: sim",
    ]
