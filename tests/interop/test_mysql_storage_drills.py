"""The short failover drills on MySQL and MariaDB. Each fails on a lost write or a stale read."""

import json
import subprocess
import sys

import pytest
from support.servers.debian import PROJECT

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

DRILLS = ("kill-leader", "pause-leader", "cut-sessions", "restart-database", "wipe-all")


@pytest.mark.parametrize("storage", ["mysql", "mariadb"])
def test_mysql_storage_loses_no_write_and_serves_no_stale_read_under_faults(tmp_path, monkeypatch, storage):
    monkeypatch.setenv("PYTHONPATH", str(PROJECT / "tests"))
    file = tmp_path / "figures.json"
    command = [sys.executable, "-m", "drills", f"--storage={storage}", "--times=1", f"--json={file}", *DRILLS]
    subprocess.run(command, cwd=PROJECT, check=True)
    figures = json.loads(file.read_text())
    for drill in DRILLS:
        assert figures[drill]["writes acknowledged"] > 0
        assert figures[drill]["acknowledged writes missing"] == figures[drill]["linearizability violations"] == 0
