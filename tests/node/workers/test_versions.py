"""A node runs on while its files are replaced by those of another version."""

import subprocess
import sys

import pytest


@pytest.mark.integration
@pytest.mark.parametrize("told", [(), ("0.0.1",)])
def test_a_worker_serves_no_node_of_another_version(told: tuple[str, ...]) -> None:
    """The first release tells no version. Descriptors that are none would make any other worker fail otherwise."""
    command = (sys.executable, "-P", "-m", "strongroom_node.workers", "90", "91", "92", *told)
    ended = subprocess.run(command, capture_output=True, text=True, timeout=50, check=False)
    assert ended.returncode == 1
    assert "restart the node" in ended.stderr
