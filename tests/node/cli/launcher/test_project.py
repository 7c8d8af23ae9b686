"""The project file."""

import os

import pytest

from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.launcher.project import FILE_BYTES_MAX, FILE_NAME, load_selection
from strongroom_node.cli.launcher.variables import Source

PROJECT = """
paths       = ["kv/common"]
default_env = "dev"
env "dev" { paths = ["kv/dev/"] }
env "staging" { paths = ["DB_=db/creds/a"] }
"""


@pytest.fixture
def file(tmp_path, monkeypatch):
    (tmp_path / ".git").mkdir()
    (tmp_path / "src").mkdir()
    monkeypatch.chdir(tmp_path / "src")
    return tmp_path / FILE_NAME


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_shared_paths_come_before_those_of_the_environment(file, encoding):
    file.write_text(PROJECT, encoding, newline="\r\n")
    assert load_selection("").sources == [Source("kv/common"), Source("kv/dev/")]
    assert load_selection("staging").sources == [Source("kv/common"), Source("db/creds/a", "DB_")]


@pytest.mark.guarantee(label="G11")
@pytest.mark.parametrize("name", ["address", "ca_cert", "tls_skip_verify", "namespace", "allow", "pass_token"])
@pytest.mark.parametrize("template", ['{} = "x"', 'env "other" {{ {} = "x" }}'])
def test_file_can_name_nothing_but_paths(file, template, name):
    file.write_text(PROJECT + template.format(name))
    with pytest.raises(UsageFailed, match=f'At 6:.*"{name}" is not allowed'):
        load_selection("dev")


@pytest.mark.parametrize(
    ("text", "environment", "message"),
    [
        (PROJECT, "prod", 'no environment "prod"; the file has: dev, staging'),
        ('paths = ["kv/a"]', "prod", "the file has: none"),
        ('env "a" { paths = ["kv/a"] }', "", "select an environment"),
        ("", "", "no path"),
        (PROJECT + 'env "dev" {}', "", "defined twice"),
        (PROJECT + "paths = []", "", "set once"),
        ('env = "a"', "", "expected env"),
        ('paths = "kv/a"', "", "must be a list"),
        ("paths = [1]", "", "expected a string"),
        ('paths = ["https://example/v1/kv/a"]', "", "no segment"),
        ("paths = [", "", "At 1:"),
        ("paths = [\u201ckv/a\u201d]", "", "replace typographic quotes"),
        pytest.param("#" * (FILE_BYTES_MAX + 1), "", "longer than", id="long"),
    ],
)
def test_mistake_is_reported_with_the_file(file, text, environment, message):
    file.write_text(text)
    with pytest.raises(UsageFailed, match=f"Error in {file}: .*{message}"):
        load_selection(environment)


def test_search_stops_at_the_root_of_the_repository(file):
    file.write_text(PROJECT)
    (file.parent / "src/.git").mkdir()
    with pytest.raises(UsageFailed, match="was found"):
        load_selection("")


def test_link_is_not_followed(file):
    (file.parent / "target").write_text(PROJECT)
    file.symlink_to("target")
    with pytest.raises(UsageFailed, match="not a link"):
        load_selection("")


def test_file_of_another_user_is_rejected(file, monkeypatch):
    file.write_text(PROJECT)
    status = list(file.lstat())
    status[4] = os.geteuid() + 1
    monkeypatch.setattr(type(file), "lstat", lambda _: os.stat_result(status))
    with pytest.raises(UsageFailed, match="another user"):
        load_selection("")
