"""The conversion of secrets to variables."""

import pytest

from strongroom_client.json_text import read_json
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.launcher.variables import EnvironmentBuilder, Source, parse_source


def create_builder(inherited=(), *, allow=(), token="", ignores_case=False):
    return EnvironmentBuilder(dict(inherited), allowed_names=allow, token=token, ignores_case=ignores_case)


def convert(values, prefix="", **options):
    return create_builder(**options).convert(Source("secret/a", prefix), {"secret/a": values})


@pytest.mark.guarantee(label="G11")
@pytest.mark.parametrize(
    "name",
    [
        "LD_PRELOAD",
        "ld_preload",
        "PATH",
        "Path",
        "DYLD_INSERT_LIBRARIES",
        "PYTHONPATH",
        "NODE_OPTIONS",
        "npm_config_script_shell",
        "PERL5OPT",
        "RUBYOPT",
        "JAVA_TOOL_OPTIONS",
        "_JAVA_OPTIONS",
        "DOTNET_STARTUP_HOOKS",
        "BASH_ENV",
        "ENV",
        "IFS",
        "PS4",
        "ComSpec",
        "HOME",
        "https_proxy",
        "NO_PROXY",
        "SSL_CERT_FILE",
        "REQUESTS_CA_BUNDLE",
        "NODE_EXTRA_CA_CERTS",
        "SSLKEYLOGFILE",
        "GIT_SSH_COMMAND",
        "GCONV_PATH",
        "GSS_MECH_CONFIG",
        "ODBCSYSINI",
        "JAVACMD",
        "GOAUTH",
        "CARGO_ENCODED_RUSTFLAGS",
        "PYENV_ROOT",
        "MAILPATH",
        "RPROMPT",
        "RESTIC_PASSWORD_COMMAND",
        "PUPPETEER_EXECUTABLE_PATH",
        "TF_REATTACH_PROVIDERS",
        "COMPOSE_FILE",
        "VAULT_ADDR",
        "BAO_TOKEN",
        "STRONGROOM_X",
    ],
)
def test_name_that_controls_a_program_is_rejected_unless_allowed(name):
    with pytest.raises(UsageFailed, match=f'key "{name}" of secret/a: .* add -allow={name}$') as raised:
        convert({name: "s3cret"}, allow=[name + "X", name[:-1], "*"])
    assert "s3cret" not in str(raised.value)
    assert convert({name: "v"}, allow=[name]) == {name: "v"}


def test_common_application_settings_are_accepted():
    names = "DATABASE_URL NODE_ENV RAILS_ENV PGPASSWORD AWS_SECRET_ACCESS_KEY LDAP_URL GITHUB_TOKEN BASE_PATH password"
    values = dict.fromkeys(names.split(), "v")
    assert convert(values) == values


def test_name_is_checked_together_with_its_prefix():
    assert convert({"path": "v"}, "DB_") == {"DB_PATH": "v"}
    with pytest.raises(UsageFailed, match="LD_PRELOAD selects"):
        convert({"preload": "v"}, "LD_")


@pytest.mark.parametrize("name", ["a.b", "a-b", "1a", "é", "BASH_FUNC_ls%%"])
def test_name_that_shells_reject_must_be_allowed(name):
    with pytest.raises(UsageFailed, match="shells do not accept"):
        convert({name: "v"})
    assert convert({name: "v"}, allow=[name]) == {name: "v"}


@pytest.mark.parametrize(
    ("name", "value"), [("", "v"), ("PATH=a", "v"), ("a\0", "v"), ("a\x1b[2J", "v"), ("a", "v\0"), ("a", "\ud800")]
)
def test_variable_that_no_environment_can_hold_is_rejected_even_if_allowed(name, value):
    with pytest.raises(UsageFailed) as raised:
        convert({name: value}, allow=[name])
    assert str(raised.value).isprintable()


def test_values_that_are_not_strings_become_json():
    values = read_json('{"a": 1.10, "b": true, "c": null, "d": {"e": [1, "é"]}}')
    assert convert(values) == {"a": "1.10", "b": "true", "c": "", "d": '{"e":[1,"é"]}'}


def test_secrets_of_one_folder_may_repeat_a_name_only_with_the_same_value():
    builder, source = create_builder(), Source("secret/")
    assert builder.convert(source, {"secret/a": {"K": "1"}, "secret/b": {"K": "1"}}) == {"K": "1"}
    with pytest.raises(UsageFailed, match='key "K" of secret/b: key "K" of secret/a gives K another value'):
        builder.convert(source, {"secret/a": {"K": "1"}, "secret/b": {"K": "2"}})


def test_names_that_differ_in_case_are_one_variable_on_windows():
    assert convert({"k": "1", "K": "2"}) == {"k": "1", "K": "2"}
    with pytest.raises(UsageFailed, match="another value"):
        convert({"k": "1", "K": "2"}, ignores_case=True)
    builder = create_builder({"Path": "old"}, allow=["path"], ignores_case=True)
    assert builder.build([builder.convert(Source("s"), {"s": {"pAth": "new"}})]) == {"PATH": "new"}


def test_credentials_are_removed_from_the_inherited_environment_unless_the_token_is_passed():
    inherited = {"VAULT_TOKEN": "a", "BAO_TOKEN": "b", "Vault_Token": "c", "VAULT_MFA": "d", "VAULT_ADDR": "e"}
    inherited |= dict.fromkeys(("VAULT_SECONDARY_TOKEN", "VAULT_AUTH_GITHUB_TOKEN", "BAO_DEV_ROOT_TOKEN_ID"), "f")
    assert create_builder(inherited).build([]) == {"VAULT_ADDR": "e"}
    assert create_builder(inherited, token="b").build([]) == {"VAULT_ADDR": "e", "VAULT_TOKEN": "b"}


@pytest.mark.parametrize(
    ("text", "source"),
    [("/kv/a/", Source("kv/a/")), ("DB_=db/creds/a", Source("db/creds/a", "DB_")), ("kv/a=b", Source("kv/a=b"))],
)
def test_source_is_parsed(text, source):
    assert parse_source(text) == source


@pytest.mark.parametrize(
    "text", ["", "A=", "=kv/a", "A-B=kv/a", "kv/../sys/x", "//example/a", "https://example/a", "a\n"]
)
def test_invalid_source_is_rejected(text):
    with pytest.raises(ValueError, match="must"):
        parse_source(text)
