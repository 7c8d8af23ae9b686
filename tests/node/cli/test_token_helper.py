"""Token helpers: the default token file and external programs."""

import os
import stat
from pathlib import Path

import pytest

from strongroom_node.config.token_helper import (
    FileTokenHelper,
    ProgramTokenHelper,
    TokenHelperFailed,
    load_token_helper,
)

ADDRESS = "https://vault.example.com:8200"


def test_token_file_has_mode_0600_and_no_newline(tmp_path: Path) -> None:
    helper = load_token_helper({"HOME": str(tmp_path)}, ADDRESS)
    assert helper.get() == ""
    helper.store("hvs.abc")
    path = tmp_path / ".vault-token"
    assert path.read_bytes() == b"hvs.abc"
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert helper.get() == "hvs.abc"


def test_storing_a_token_replaces_a_world_readable_token_file_with_mode_0600(tmp_path: Path) -> None:
    path = tmp_path / ".vault-token"
    path.write_text("old\n")
    path.chmod(0o644)
    FileTokenHelper(str(path)).store("new")
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert os.listdir(tmp_path) == [".vault-token"]


def test_symlink_at_the_token_path_is_not_followed(tmp_path: Path) -> None:
    """An attacker with write access to the directory must not be able to redirect the token to another file."""
    target = tmp_path / "theirs"
    target.write_text("")
    path = tmp_path / ".vault-token"
    (tmp_path / f".vault-token.{os.getpid()}.tmp").symlink_to(target)
    FileTokenHelper(str(path)).store("hvs.abc")
    assert target.read_text() == ""
    assert path.read_text() == "hvs.abc"


def test_trailing_newline_in_the_token_file_is_ignored(tmp_path: Path) -> None:
    (tmp_path / ".vault-token").write_text("hvs.abc\n")
    assert load_token_helper({"HOME": str(tmp_path)}, ADDRESS).get() == "hvs.abc"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_token_file_with_crlf_is_read(tmp_path: Path, encoding: str) -> None:
    (tmp_path / ".vault-token").write_bytes("hvs.abc\r\n".encode(encoding))
    assert load_token_helper({"HOME": str(tmp_path)}, ADDRESS).get() == "hvs.abc"


@pytest.mark.parametrize(
    ("content", "reason"),
    [(b"hvs.\xfc", "is not UTF-8: line 1 has another encoding"), (b"a\nb", "contains several lines")],
)
def test_malformed_token_file_is_reported_with_its_path(tmp_path: Path, content: bytes, reason: str) -> None:
    path = tmp_path / ".vault-token"
    path.write_bytes(content)
    with pytest.raises(TokenHelperFailed) as raised:
        load_token_helper({"HOME": str(tmp_path)}, ADDRESS).get()
    assert str(path) in str(raised.value)
    assert reason in str(raised.value)


def test_unwritable_token_directory_is_reported(tmp_path: Path) -> None:
    helper = FileTokenHelper(str(tmp_path / "no" / "token"))
    with pytest.raises(TokenHelperFailed, match="No such file"):
        helper.store("hvs.abc")


def install_helper_program(tmp_path: Path, text: str) -> Path:
    path = tmp_path / "helper"
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    (tmp_path / ".vault").write_text(f'# a comment\n#token_helper = "/nope"\ntoken_helper = "{path}"\n')
    return path


@pytest.mark.integration
def test_external_helper_stores_and_returns_the_token(tmp_path: Path) -> None:
    store = tmp_path / "kept"
    install_helper_program(
        tmp_path,
        f'case "$1" in get) cat {store} 2>/dev/null;; store) cat > {store};; esac; exit 0',
    )
    helper = load_token_helper({"HOME": str(tmp_path), "PATH": os.environ["PATH"]}, ADDRESS)
    assert isinstance(helper, ProgramTokenHelper)
    assert helper.get() == ""
    helper.store("hvs.abc")
    assert store.read_text() == "hvs.abc"
    assert helper.get() == "hvs.abc"


@pytest.mark.integration
@pytest.mark.parametrize("variable", ["VAULT_ADDR", "BAO_ADDR"])
@pytest.mark.parametrize("flag", ["-address", "-agent-address"])
def test_external_helper_gets_the_address_that_the_command_uses(strongroom, vault, tmp_path, flag, variable) -> None:
    install_helper_program(tmp_path, f'echo "$1 $VAULT_ADDR ${{BAO_ADDR-unset}}" >> {tmp_path}/calls')
    vault.add_response("PUT", "auth/userpass/login/ann", {"auth": {"client_token": "hvs.new"}})
    environment = {"VAULT_TOKEN": "", variable: "http://127.0.0.1:1"}
    login = ("login", f"{flag}={vault.address}", "-method=userpass", "username=ann", "password=a")
    assert strongroom(*login, **environment).code == 0
    assert strongroom("print", "token", f"{flag}={vault.address}", **environment).code == 0
    addresses = f"{vault.address} {vault.address if variable == 'BAO_ADDR' else 'unset'}"
    assert (tmp_path / "calls").read_text().splitlines() == [f"{verb} {addresses}" for verb in ("get", "store", "get")]


@pytest.mark.integration
def test_failing_external_helper_is_reported_without_the_token(tmp_path: Path) -> None:
    install_helper_program(tmp_path, "echo broken >&2; exit 3")
    helper = load_token_helper({"HOME": str(tmp_path), "PATH": os.environ["PATH"]}, ADDRESS)
    with pytest.raises(TokenHelperFailed, match="broken: exit status 3") as raised:
        helper.store("hvs.abc")
    assert "hvs.abc" not in str(raised.value)


@pytest.mark.parametrize(
    "content",
    [
        '\ufefftoken_helper = "/x"\r\n'.encode(),
        b'{"token_helper": "/x"}',
        b'/* token_helper = "/y" */ token_helper = "/x"',
    ],
    ids=["utf-8-sig", "json", "comment"],
)
def test_cli_configuration_is_read_in_any_syntax(tmp_path: Path, content: bytes) -> None:
    (tmp_path / ".vault").write_bytes(content)
    helper = load_token_helper({"HOME": str(tmp_path)}, ADDRESS)
    assert isinstance(helper, ProgramTokenHelper)
    assert helper.path == "/x"


@pytest.mark.parametrize("content", [b'\ntoken_helper "/x"', b'\ntoken_helper = "/\xfc"'])
def test_unreadable_cli_configuration_is_reported(tmp_path: Path, content: bytes) -> None:
    """If the error were ignored, the token would be written to a file against its owner's intent."""
    (tmp_path / ".vault").write_bytes(content)
    with pytest.raises(TokenHelperFailed, match=r"\.vault: .*2"):
        load_token_helper({"HOME": str(tmp_path)}, ADDRESS)


def test_token_helper_path_must_be_absolute(tmp_path: Path) -> None:
    (tmp_path / ".vault").write_text('token_helper = "helper"')
    with pytest.raises(TokenHelperFailed, match="absolute"):
        load_token_helper({"HOME": str(tmp_path)}, ADDRESS)


def test_token_and_config_paths_come_from_the_environment(tmp_path: Path) -> None:
    token = tmp_path / "token"
    load_token_helper({"HOME": str(tmp_path), "BAO_TOKEN_PATH": str(token)}, ADDRESS).store("a")
    assert token.read_text() == "a"
    config = tmp_path / "config"
    config.write_text('token_helper = "/x"')
    assert isinstance(
        load_token_helper({"HOME": str(tmp_path), "VAULT_CONFIG_PATH": str(config)}, ADDRESS), ProgramTokenHelper
    )
