import pytest
from support.harness.clusters.scaling_groups import GROUP_TYPES, running_group


@pytest.fixture(params=GROUP_TYPES)
def provider(request):
    return request.param


@pytest.fixture
def group(provider, monkeypatch):
    with running_group(provider, monkeypatch) as running:
        yield running
