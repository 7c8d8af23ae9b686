from pathlib import Path

import pytest
from support.fakes.vault import FakeVault

from strongroom_node.audit.devices import registry as audit_devices
from strongroom_node.auth import registry as auth_methods
from strongroom_node.cli.commands import completion_names
from strongroom_node.cli.completion import list_candidates
from strongroom_node.engines import registry as secrets_engines


def test_commands_flags_and_flag_values_are_completed() -> None:
    assert list_candidates("vault st") == ["status"]
    assert list_candidates("vault kv me") == ["metadata"]
    assert list_candidates("vault kv metadata ") == ["delete", "get", "patch", "put"]
    assert "-format" in list_candidates("vault read -fo")
    assert list_candidates("vault read -format=j") == ["-format=json"]
    assert list_candidates("vault read -format js") == ["json"]
    assert list_candidates("vault login -method userp") == ["userpass"]
    assert list_candidates("vault nope ") == []
    assert "read" in list_candidates("vault ")
    assert "version" not in list_candidates("vault v")


def test_completion_request_of_the_shell_prints_candidates(strongroom) -> None:
    assert strongroom(COMP_LINE="vault operator uns", COMP_POINT="18").out == "unseal\n"
    assert strongroom(COMP_LINE="vault status rest", COMP_POINT="10").out == "status\n"


def test_flag_value_is_completed_when_bash_splits_at_the_equals_sign(strongroom) -> None:
    assert strongroom("vault", "", "=", COMP_LINE="vault read -format=").out.split()[:2] == ["table", "json"]
    assert strongroom("vault", "j", "=", COMP_LINE="vault read -format=j").out == "json\n"
    assert strongroom("vault", "-format=j", "read", COMP_LINE="vault read -format=j").out == "-format=json\n"


@pytest.fixture
def engines(vault: FakeVault) -> FakeVault:
    secret = {"path": "secret/", "options": {"version": "2"}}
    mounts = {"secret/": {**secret, "type": "kv"}, "sys/": {"type": "system"}}
    vault.add_response("GET", "sys/internal/ui/mounts", {"data": {"secret": mounts, "auth": {"token/": {}}}})
    for path in ("secret", "secret/team", "secret/team/db"):
        vault.add_response("GET", f"sys/internal/ui/mounts/{path}", {"data": secret})
    vault.add_response("GET", "secret/metadata/?list=true", {"data": {"keys": ["team/"]}})
    vault.add_response("GET", "secret/metadata?list=true", {"data": {"keys": ["team/"]}})
    vault.add_response("GET", "secret/metadata/team?list=true", {"data": {"keys": ["db", "dc", "x"]}})
    patterns = "PATHS\n\n    ^mounts$\n        text\n\n    ^policies/acl/{name}$\n\n    ^policies/acl$\n"
    vault.add_response("GET", "sys?help=1", {"help": patterns})
    vault.add_response("GET", "sys/policies?help=1", {"help": patterns})
    vault.add_response("GET", "sys/policies/acl?list=true", {"data": {"keys": ["app", "default", "a\x1b[2J"]}})
    vault.add_response("GET", "sys/namespaces?list=true", {"data": {"keys": ["shop/"]}})
    vault.add_response("GET", "sys/audit", {"data": {"file/": {}}})
    vault.add_response("GET", "sys/plugins/catalog", {"data": {"auth": ["aws", "cert"], "secret": ["aws", "kv"]}})
    return vault


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        # a single engine and its single folder are both expanded
        ("kv get ", "secret/team/db secret/team/dc secret/team/x"),
        ("kv get secret/team/d", "secret/team/db secret/team/dc"),
        ("kv get -mount=secret team/d", "team/db team/dc"),
        ("kv get secret/team/db ", ""),
        ("read s", "secret/ sys/"),
        ("read auth", "auth/token/"),
        ("read sys/", "sys/mounts sys/policies/"),
        ("read sys/pol", "sys/policies/acl sys/policies/acl/"),
        ("read -field ", ""),
        ("status ", ""),
        ("policy read ", "app default"),
        ("policy read app ", ""),
        ("policy delete d", "default"),
        ("token create -policy=a", "-policy=app"),
        ("token create -policy a", "app"),
        ("token create -orphan ", ""),
        ("token create -absent=", ""),
        ("secrets enable t", "totp transit"),
        ("secrets disable se", "secret/"),
        ("secrets tune ", "secret/ sys/"),
        ("secrets move se", "secret/"),
        ("auth enable u", "userpass"),
        ("auth help u", "userpass"),
        ("auth disable ", "token/"),
        ("auth tune ", "token/"),
        ("auth move ", "auth/token/"),
        ("audit enable s", "socket syslog"),
        ("audit disable ", "file/"),
        ("plugin info ", "auth database secret"),
        ("plugin deregister auth ", "aws cert"),
        ("secrets enable -plugin-name ", "aws cert kv"),
        ("namespace delete ", "shop/"),
        ("status -ns=", "-ns=shop/"),
        ("lease revoke se", "secret/"),
    ],
)
def test_paths_are_completed_from_the_server(strongroom, engines: FakeVault, line: str, expected: str) -> None:
    outcome = strongroom(COMP_LINE=f"vault {line}")
    assert (outcome.out.split(), outcome.err) == (expected.split(), "")


def test_completed_types_are_those_of_the_server() -> None:
    assert set(completion_names.AUDIT_TYPES) == audit_devices.BUILTIN.keys()
    assert set(completion_names.AUTH_TYPES) == auth_methods.BUILTIN.keys()
    assert {"cubbyhole", *completion_names.ENGINE_TYPES} == {*secrets_engines.BUILTIN, *secrets_engines.ALIASES}


@pytest.mark.parametrize("line", ["vault read s", "vault policy read "])
def test_shell_completion_prints_nothing_if_the_server_is_unreachable(strongroom, line: str) -> None:
    outcome = strongroom(COMP_LINE=line, VAULT_ADDR="http://127.0.0.1:1")
    assert (outcome.code, outcome.out, outcome.err) == (0, "", "")


def test_file_arguments_are_completed_from_the_file_system(strongroom, tmp_path: Path) -> None:
    for name in ("team/ops.hcl", "team/app.hcl", "team-old.hcl"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    line = f"vault policy write app {tmp_path}/team"
    assert strongroom(COMP_LINE=line).out.split() == [f"{tmp_path}/team-old.hcl", f"{tmp_path}/team/"]
    assert strongroom(COMP_LINE=f"{line}/").out.split() == [f"{tmp_path}/team/app.hcl", f"{tmp_path}/team/ops.hcl"]
    assert strongroom(COMP_LINE=f"{line}/none").out == ""
    assert strongroom(COMP_LINE=f"vault server -config={tmp_path}/team-").out == f"-config={tmp_path}/team-old.hcl\n"


def test_autocomplete_install_fails_without_a_shell_file_and_succeeds_if_already_installed(
    strongroom, tmp_path: Path
) -> None:
    outcome = strongroom("-autocomplete-install")
    assert (outcome.code, "has no .bashrc" in outcome.err) == (1, True)
    (tmp_path / ".bashrc").write_text("")
    assert strongroom("-autocomplete-install").err == ""
    outcome = strongroom("-autocomplete-install")
    assert (outcome.code, outcome.err) == (0, "Nothing was changed: the shell startup files are already up to date.\n")


def test_autocomplete_install_is_idempotent_and_uninstall_reverts_it(strongroom, tmp_path: Path) -> None:
    bashrc, zshrc = tmp_path / ".bashrc", tmp_path / ".zshrc"
    bashrc.write_text("alias x=y\n")
    bashrc.chmod(0o600)
    zshrc.write_text("")
    (tmp_path / ".config" / "fish").mkdir(parents=True)
    assert strongroom("-autocomplete-install").code == 0
    assert bashrc.read_text().startswith("alias x=y\ncomplete -C ")
    assert bashrc.stat().st_mode & 0o777 == 0o600
    assert "bashcompinit" in zshrc.read_text()
    fish = tmp_path / ".config" / "fish" / "completions" / "vault.fish"
    assert fish.exists()
    installed = bashrc.read_text()
    strongroom("-autocomplete-install")
    assert bashrc.read_text() == installed
    assert strongroom("-autocomplete-uninstall").code == 0
    assert bashrc.read_text() == "alias x=y\n"
    assert not fish.exists()


def test_completion_hook_names_the_link_that_survives_an_upgrade(strongroom, tmp_path: Path, monkeypatch) -> None:
    (tmp_path / ".bashrc").touch()
    (tmp_path / "link").symlink_to("build")
    monkeypatch.setattr("sys.argv", [str(tmp_path / "link")])
    strongroom("-autocomplete-install")
    assert f"-C {tmp_path}/link " in (tmp_path / ".bashrc").read_text()


def test_install_preserves_shell_files_of_any_encoding(strongroom, tmp_path: Path) -> None:
    bashrc, text = tmp_path / ".bashrc", b"# gr\xfc\xdfe\r\n\x0c\nalias x=y\n"
    bashrc.write_bytes(text)
    assert strongroom("-autocomplete-install").code == 0
    assert bashrc.read_bytes().startswith(text + b"complete -C ")
    assert strongroom("-autocomplete-uninstall").code == 0
    assert bashrc.read_bytes() == text


def test_unwritable_shell_file_is_reported(strongroom, tmp_path: Path) -> None:
    (tmp_path / ".bashrc").mkdir()
    outcome = strongroom("-autocomplete-install")
    assert (outcome.code, outcome.err) == (1, f"Error: {tmp_path}/.bashrc: is a directory\n")


def test_install_fails_without_a_home_directory(strongroom) -> None:
    assert strongroom("-autocomplete-install", HOME="").code == 1
