import pytest
from support.takeover.recovery import create_rig


@pytest.fixture
def rig(tmp_path, monkeypatch):
    return create_rig(tmp_path, monkeypatch)
