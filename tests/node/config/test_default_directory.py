"""The default directory of the local copy for `storage "postgresql"`."""

import os
import tempfile
from pathlib import Path

import pytest

from strongroom_cluster.recovery import StoreDirectory
from strongroom_node.config import default_directory
from strongroom_node.config.default_directory import apply_default_storage_path, claim_legacy_directory
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.storage import StorageConfig


@pytest.fixture(autouse=True)
def _own_directories(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(default_directory, "_CONTAINER_DIRECTORY", tmp_path / "absent")


def configure(port=8200, url="postgres://u:pw@db/vault", **settings):
    storage = StorageConfig("postgresql", {"connection_url": url, **settings})
    return ServerConfig(storage=storage, listeners=(ListenerConfig(address=f"127.0.0.1:{port}"),))


def choose(config, **environ):
    return Path(apply_default_storage_path(config, environ).storage.path)


def test_default_directory_depends_on_database_and_listener_but_not_on_the_password(tmp_path):
    configs = [configure(), configure(8300), configure(url="postgres://u:pw@db/other"), configure(table="other")]
    assert len({choose(config) for config in configs}) == len(configs)
    assert choose(configure()).parent == tmp_path
    assert choose(configure(url="postgres://u:rotated@db/vault")) == choose(configure())


def test_explicit_path_overrides_the_state_directory_which_overrides_the_default():
    assert choose(configure(), STATE_DIRECTORY="/var/lib/a:/var/lib/b") == Path("/var/lib/a")
    assert choose(configure(path="/data"), STATE_DIRECTORY="/var/lib/a") == Path("/data")


def test_directory_of_an_earlier_release_is_claimed_by_only_one_node(tmp_path):
    legacy = tmp_path / f"strongroom-{os.getuid()}"
    first, second = configure(), configure(8300)
    running = StoreDirectory(legacy / "postgresql")
    assert choose(second) != legacy
    running.unlock()
    assert choose(first) == legacy
    claim_legacy_directory(legacy, first)
    assert choose(second) != legacy
    running = StoreDirectory(legacy / "postgresql")
    assert choose(first) == legacy, "a reload finds the same folder"
    running.unlock()
