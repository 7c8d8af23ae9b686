"""Run the external services that the conformance recordings depend on, from the recordings' directory."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.servers.server import POLL_SECONDS, exits_within, free_port, is_responding, stop

PROJECT = Path(__file__).resolve().parents[3]
RECORDINGS = PROJECT / (os.environ.get("STRONGROOM_SHARED") or "../shared") / "conformance"


@contextmanager
def running_upstream() -> Iterator[str]:
    """Yield the address of the recordings' key sets, OpenID provider and Kubernetes API."""
    port = free_port()
    process = subprocess.Popen([sys.executable, RECORDINGS / "helpers" / "fake_upstream.py", str(port)])
    try:
        while not is_responding(f"http://127.0.0.1:{port}"):
            assert not exits_within(process, POLL_SECONDS)
        yield f"http://127.0.0.1:{port}"
    finally:
        stop(process)
