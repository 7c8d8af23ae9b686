"""`VAULT_LOCAL_CONFIG` replaces the file that Vault's image would write."""

import pytest

from strongroom_node.agent.config.load import load_config as load_agent_config
from strongroom_node.config import sources

ENVIRON = {"VAULT_LOCAL_CONFIG": '{"pid_file": "variable"}'}


@pytest.fixture(autouse=True)
def local_file(tmp_path, monkeypatch):
    file = tmp_path / "config/local.json"
    file.parent.mkdir()
    monkeypatch.setattr(sources, "_LOCAL_CONFIG_FILE", file)
    monkeypatch.chdir(tmp_path)
    return file


def list_source_names(paths, environ):
    return [source.name for source in sources.read_sources(paths, environ)]


@pytest.mark.parametrize("has_stale_file", [False, True])
@pytest.mark.parametrize("paths", [["config/"], ["config/local.json"], ["config", "./config/local.json"]])
def test_variable_replaces_local_json_for_the_server_and_the_agent(local_file, paths, has_stale_file):
    if has_stale_file:
        local_file.write_text('{"pid_file": "stale"}')
    assert list_source_names(paths, ENVIRON) == ["VAULT_LOCAL_CONFIG"]
    assert load_agent_config(paths, ENVIRON).config.pid_file == "variable"


@pytest.mark.parametrize("environ", [{}, {"VAULT_LOCAL_CONFIG": ""}])
def test_local_json_is_read_without_the_variable(local_file, environ):
    local_file.write_text("{}")
    assert list_source_names(["config"], environ) == ["config/local.json"]


def test_variable_replaces_no_other_file(tmp_path):
    files = ["config/a.json", "local.json"]
    for name in files:
        (tmp_path / name).write_text("{}")
    assert list_source_names(["config", "local.json"], ENVIRON) == ["VAULT_LOCAL_CONFIG", *files]
    assert not load_agent_config(files, ENVIRON).config.pid_file


@pytest.mark.parametrize("path", ["config/a.hcl", "./config/../config/a.hcl", "link.hcl"])
def test_file_that_two_paths_name_is_read_once_at_its_last_position(tmp_path, path):
    (tmp_path / "config/a.hcl").write_text('pid_file = "a"\nlistener "tcp" { tls_disable = true }')
    (tmp_path / "config/b.hcl").write_text('pid_file = "b"')
    (tmp_path / "link.hcl").symlink_to("config/a.hcl")
    assert list_source_names(["config", path], {}) == ["config/b.hcl", path.removeprefix("./")]
    config = load_agent_config(["config", path], {}).config
    assert (config.pid_file, len(config.listeners)) == ("a", 1)
