"""The default directory of the local copy for `storage "postgresql"`."""

import os
import tempfile
from pathlib import Path

import pytest

from strongroom_node.config import default_directory
from strongroom_node.config.default_directory import apply_default_storage_path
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
    return Path(apply_default_storage_path(config, {"HOME": f"{tempfile.tempdir}/home", **environ}).storage.path)


def test_default_directory_depends_on_database_and_listener_but_not_on_the_password(tmp_path):
    configs = [configure(), configure(8300), configure(url="postgres://u:pw@db/other"), configure(table="other")]
    assert len({choose(config) for config in configs}) == len(configs)
    assert choose(configure()).parent == tmp_path / "home/.local/state/strongroom"
    assert choose(configure(), XDG_STATE_HOME=str(tmp_path)).parent == tmp_path / "strongroom"
    assert choose(configure(url="postgres://u:rotated@db/vault")) == choose(configure())


def test_explicit_path_overrides_the_state_directory_which_overrides_the_default():
    assert choose(configure(), STATE_DIRECTORY="/var/lib/a:/var/lib/b") == Path("/var/lib/a")
    assert choose(configure(path="/data"), STATE_DIRECTORY="/var/lib/a") == Path("/data")


def test_temporary_directory_of_an_earlier_release_is_used_while_it_exists(tmp_path):
    default = choose(configure())
    temporary = tmp_path / f"strongroom-{os.getuid()}-{default.name}"
    temporary.mkdir()
    assert (choose(configure()), choose(configure(8300)).parent) == (temporary, default.parent)
    temporary.rmdir()
    assert choose(configure()) == default


@pytest.mark.parametrize("home", ["", "/dev/null"])
def test_user_without_a_writable_home_gets_a_temporary_directory(tmp_path, home):
    assert choose(configure(), HOME=home).parent == tmp_path
