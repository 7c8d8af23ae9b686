"""Complete jobs from the manual, on three nodes behind HAProxy. Those that need a browser are in `ui/jobs`."""

import pytest
from support.harness.clusters.deployment import running_deployment


@pytest.fixture
def deployment(tmp_path):
    """A deployment that still runs the previous release."""
    with running_deployment(tmp_path) as deployment:
        yield deployment
