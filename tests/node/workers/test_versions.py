"""A node keeps running while its files are replaced by those of another version."""

import subprocess
import sys

import pytest


@pytest.mark.integration
def test_worker_exits_if_the_node_has_another_version() -> None:
    """The descriptors are invalid, so a worker that continued would fail differently."""
    command = (sys.executable, "-P", "-m", "strongroom_node.workers", "90", "91", "92", "0.0.1")
    process = subprocess.run(command, capture_output=True, text=True, timeout=50, check=False)
    assert process.returncode == 1
    assert "restart the node" in process.stderr
