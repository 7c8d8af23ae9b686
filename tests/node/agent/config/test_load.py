"""Loading of agent and proxy configurations. Nothing here starts an agent."""

import json
import re
import signal

import pytest
from support.samples.agent_configs import AUTH, EXEC, INVALID, LISTENER, TEMPLATE, VARIABLE, with_sink, with_template

from strongroom_node.agent.config.load import load_config
from strongroom_node.agent.config.schema import Wait


@pytest.fixture
def load(tmp_path):
    def load(*texts, environ=None, program="agent", suffix="hcl"):
        for number, text in enumerate(texts):
            (tmp_path / f"{number}.{suffix}").write_text(text)
        return load_config([str(tmp_path)], environ or {}, program)

    return load


@pytest.mark.parametrize(("text", "reason"), INVALID.values(), ids=INVALID)
def test_an_invalid_configuration_is_rejected_with_its_location(load, text, reason):
    (error,) = load(text).errors
    assert reason in error
    assert "0.hcl:" in error or not text


@pytest.mark.parametrize("method", ["oidc", "oci", "kerberos"])
def test_unsupported_auto_auth_method_is_named_in_the_error(load, method):
    (error,) = load(f'auto_auth {{ method "{method}" {{}} }}').errors
    assert f'"{method}"' in error


def test_every_invalid_block_is_reported(load):
    errors = load(AUTH + "template {}\ntemplate {}\n", "vault { tls_skip_verify = 3 }").errors
    assert [error.rpartition("/")[2].split(": ")[0] for error in errors] == ["0.hcl:5:1", "0.hcl:6:1", "1.hcl:1:27"]


def test_a_missing_file_is_an_error(tmp_path):
    assert load_config([str(tmp_path / "a.hcl")], {}).errors == (f"{tmp_path}/a.hcl: No such file or directory",)


def test_json_of_the_kubernetes_injector_is_loaded(load):
    document = {
        "auto_auth": {
            "method": {"type": "kubernetes", "mount_path": "auth/k8s/", "config": {"role": "app"}},
            "sink": [{"type": "file", "config": {"path": "/home/vault/.vault-token", "mode": 384}}],
        },
        "exit_after_auth": True,
        "pid_file": "/home/vault/.pid",
        "vault": {"address": "https://vault.invalid:8200"},
        "template": [{"destination": "/vault/secrets/a", "contents": "a", "perms": "0440", "command": None}],
        "template_config": {"exit_on_retry_failure": True},
        "listener": [{"type": "tcp", "address": "127.0.0.1:8100", "tls_disable": True, "agent_api": {"enable_quit": True}}],
        "cache": {"use_auto_auth_token": "force", "persist": {"type": "kubernetes", "path": "/vault/agent-cache"}},
    }  # fmt: skip
    loaded = load(json.dumps(document), suffix="json")
    assert (loaded.errors, loaded.notices) == ((), ())
    config = loaded.config
    assert (config.auto_auth.method.mount_path, config.auto_auth.method.settings["role"]) == ("auth/k8s", "app")
    assert (config.auto_auth.sinks[0].file.mode, config.templates[0].perms) == (0o600, 0o440)
    assert (config.api_proxy.use_auto_auth_token, config.listeners[0].enable_quit) == ("force", True)
    assert config.cache.persist.path == "/vault/agent-cache"


def test_documented_json_forms_of_method_and_sinks_are_accepted(load):
    sink = {"type": "file", "config": {"path": "a"}}
    method = [{"type": "token_file", "config": {"token_file_path": "t"}}]
    loaded = load(json.dumps({"auto_auth": {"method": method, "sinks": [{"sink": sink}, sink]}}), suffix="json")
    assert (loaded.errors, len(loaded.config.auto_auth.sinks)) == ((), 2)


def test_later_config_file_adds_templates_and_replaces_other_blocks(load):
    loaded = load(
        AUTH + TEMPLATE + 'vault {\n address = "a"\n ca_cert = "ca"\n}',
        TEMPLATE.replace("out", "two") + 'vault { address = "b" }',
    )
    assert [template.destination for template in loaded.config.templates] == ["out", "two"]
    assert (loaded.config.vault.address, loaded.config.vault.ca_cert) == ("b", "")
    assert "overrides the entire block" in str(*loaded.notices)


@pytest.mark.parametrize(("written", "retries"), [(0, 12), (-1, 0), (3, 3)])
def test_num_retries_sets_the_retry_limit(load, written, retries):
    assert load(f"{AUTH}vault {{ retry {{ num_retries = {written} }} }}").config.vault.retries_max == retries


@pytest.mark.parametrize("mode", ["0600", '"0600"', '"600"', "384", "600"])
def test_file_mode_is_accepted_in_each_notation(load, mode):
    config = load(with_sink(f'config = {{\n path = "a"\n mode = {mode}\n}}')).config
    assert config.auto_auth.sinks[0].file.mode == 0o600


@pytest.mark.parametrize(
    ("settings", "command", "timeout"),
    [
        ('command = "reload"', ("reload",), 30),
        ('command = "kill -HUP $(cat pid)"\n command_timeout = "5s"', ("sh", "-c", "kill -HUP $(cat pid)"), 5),
        ('exec {\n command = ["a", "b c"]\n timeout = "1m"\n}', ("a", "b c"), 60),
    ],
)
def test_command_is_accepted_in_each_notation(load, settings, command, timeout):
    (template,) = load(with_template(f'contents = "a"\n {settings}')).config.templates
    assert (template.command.command, template.command.timeout) == (command, timeout)


@pytest.mark.parametrize("wait", ['wait = "2s:8s"', 'wait = "2s"', 'wait {\n min = "2s"\n max = "8s"\n}'])
def test_wait_setting_is_accepted_in_each_notation(load, wait):
    assert load(with_template(f'contents = "a"\n {wait}')).config.templates[0].wait == Wait(2, 8)


def test_exec_block_has_defaults(load):
    config = load(AUTH + EXEC + VARIABLE).config
    assert (config.exec.restart_on_secret_changes, config.exec.restart_stop_signal) == ("always", signal.SIGTERM)
    assert config.env_templates[0].variable == "A"


def test_an_unknown_key_warns_and_a_misspelled_one_is_an_error(load):
    loaded = load(AUTH + 'process_file = "a"')
    assert not loaded.errors
    assert "process_file" in str(*loaded.notices)
    assert "did you mean pid_file?" in str(*load(AUTH + 'pid_flie = "a"').errors)


def test_proxy_warns_about_templates_and_reads_its_own_environment_variables(load):
    loaded = load(
        LISTENER + "cache {}\n" + TEMPLATE, program="proxy", environ={"VAULT_PROXY_DISABLE_KEEP_ALIVES": "caching"}
    )
    assert (loaded.errors, loaded.config.templates, loaded.config.disable_keep_alives) == ((), (), {"proxying"})
    assert "template has no effect in the proxy" in str(*loaded.notices)


def test_no_secret_is_in_the_repr(load):
    text = with_sink('dh_type = "curve25519"\n dh_path = "k"\n aad_env_var = "AAD"\n config = { path = "a" }')
    config = load(text + TEMPLATE.replace('"a"', '"MARKED"'), environ={"AAD": "MARKED"}).config
    assert config.auto_auth.sinks[0].aad == "MARKED"
    assert "MARKED" not in repr(config)


def format_modes(written):
    template = f'template {{\n contents = "a"\n destination = "out"\n perms = {written}\n}}'
    return with_sink(f'config = {{\n path = "a"\n mode = {written}\n}}') + template


@pytest.mark.parametrize(
    ("written", "mode"),
    [
        *((written, int(written, 8)) for written in ("0", "400", "440", "444", "550", "644", "0400", "0200")),
        *((str(mode), mode) for mode in (0o400, 0o440, 0o444, 0o500, 0o604, 0o640, 0o644, 0o660, 0o770, 0o777)),
        ('"500"', 0o500),
    ],
)
def test_numeric_file_mode_is_parsed(load, written, mode):
    loaded = load(format_modes(written))
    assert (loaded.config.auto_auth.sinks[0].file.mode, loaded.config.templates[0].perms) == (mode, mode)


@pytest.mark.parametrize(("written", "decimal_mode"), [("500", "0764"), ("200", "0310"), ("40", "0050")])
def test_file_mode_that_could_be_octal_or_decimal_is_rejected(load, written, decimal_mode):
    hint = f'write "{written:0>4}", or "{decimal_mode}" as Vault reads it'
    assert [error.endswith(hint) for error in load(format_modes(written)).errors] == [True, True]


def format_auto_auth(place, setting):
    text = """auto_auth { AUTO_AUTH
      method "approle" { METHOD
        config = { role_id_file_path = "a"
          METHOD_CONFIG
        }
      }
      sink "file" { SINK
        config = { path = "a"
          SINK_CONFIG
        }
      }
    }"""
    return re.sub(r"\b[A-Z_]+\b", lambda word: setting if word[0] == place else "", text)


@pytest.mark.parametrize(
    ("place", "setting", "hint"),
    [
        *(
            (place, setting, f"write {setting.split()[0]} in the method block, outside config")
            for place in ("AUTO_AUTH", "METHOD_CONFIG")
            for setting in ('wrap_ttl = "1m"', 'namespace = "team"', 'mount_path = "auth/other"')
        ),
        ("METHOD", "remove_secret_id_file_after_reading = false", "after_reading in the method's config block"),
        ("METHOD", 'secret_id_response_wrapping_path = "a"', "wrapping_path in the method's config block"),
        ("SINK_CONFIG", 'WRAP_TTL = "1m"', "write wrap_ttl in the sink block, outside config"),
        ("SINK_CONFIG", 'dh_type = "curve25519"', "write dh_type in the sink block, outside config"),
        ("SINK_CONFIG", 'perms = "0600"', "write mode in the sink's config block"),
        ("SINK", 'perms = "0600"', "write mode in the sink's config block"),
        ("SINK", "mode = 0600", "write mode in the sink's config block"),
        ("SINK", "group = 7", "write group in the sink's config block"),
    ],
)
def test_setting_in_the_wrong_block_of_auto_auth_is_rejected(load, place, setting, hint):
    (error,) = load(format_auto_auth(place, setting)).errors
    assert error.endswith(hint)


@pytest.mark.parametrize(
    ("place", "setting"),
    [
        ("METHOD_CONFIG", 'mount_path = "auth/approle/"'),
        ("METHOD_CONFIG", 'role = "from the injector"'),
        ("METHOD_CONFIG", 'min_backoff = "5s"'),
        ("METHOD", 'role_id_file_path = "a"'),
        ("SINK_CONFIG", "wrap_ttl = 0"),
        ("SINK", "mode = 0640"),
    ],
)
def test_misplaced_setting_whose_loss_is_harmless_only_warns(load, place, setting):
    loaded = load(format_auto_auth(place, setting))
    assert (loaded.errors, len(loaded.notices)) == ((), 1)


def test_type_of_a_method_is_not_that_of_its_config_block(load):
    method = 'method { type = "aws"\n config = { role = "a"\n type = "iam" } }'
    assert not load(re.sub(r"(?s)method .*?(?=sink)", method, format_auto_auth("", ""))).errors


def test_listener_with_a_chroot_namespace_is_rejected(load):
    (error,) = load(LISTENER.replace("}", 'chroot_namespace = "team"\n}')).errors
    assert "chroot_namespace confines only the clients of a server's listener" in error


@pytest.mark.parametrize(
    ("api_proxy", "token_use", "warning"),
    [
        ("", "if_missing", "every client of a listener can use the proxy's token"),
        ("api_proxy {}", "if_missing", "unlike in Vault Proxy"),
        ('api_proxy { use_auto_auth_token = "force" }', "force", "has no effect"),
        ("api_proxy { use_auto_auth_token = false }", "never", "has no effect"),
    ],
)
def test_proxy_warns_about_use_auto_auth_token_in_cache_and_prefers_the_api_proxy_block(
    load, api_proxy, token_use, warning
):
    loaded = load(f"{AUTH}{LISTENER}cache {{ use_auto_auth_token = true }}\n{api_proxy}", program="proxy")
    assert (loaded.errors, loaded.config.api_proxy.use_auto_auth_token) == ((), token_use)
    assert warning in str(*loaded.notices)


def test_agent_rejects_use_auto_auth_token_in_both_cache_and_api_proxy(load):
    blocks = "cache { use_auto_auth_token = true }\napi_proxy { use_auto_auth_token = true }"
    assert "set in both cache and api_proxy" in str(*load(AUTH + LISTENER + blocks).errors)
