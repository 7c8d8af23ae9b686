import pytest
from support.takeover.command import create_command
from support.takeover.storage import SourceStorage


@pytest.fixture
def storage():
    storage = SourceStorage()
    storage.mount("kv/", "kv").put("a", {"password": "s3cret"})
    return storage


@pytest.fixture
def command(storage, tmp_path, monkeypatch):
    return create_command(storage, tmp_path, monkeypatch)
