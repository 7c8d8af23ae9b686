"""No error or warning about a configuration quotes a value, which may be a secret in the wrong place.

The exceptions are the name of a file that cannot be used, unless it is the text of a key, an accepted node ID, and
the name of a template's function. An unset variable is named only if its name has the usual form.
"""

import json
import re
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import trustme
from structlog.testing import capture_logs

from strongroom_client.errors import SettingsInvalid
from strongroom_client.transports.endpoint import find_proxy
from strongroom_client.transports.tls import create_tls_context as create_client_context
from strongroom_node.agent.config import methods
from strongroom_node.agent.config import schema as agent_schema
from strongroom_node.agent.options import AgentOptions
from strongroom_node.agent.plan import load_plan
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.new_cluster.seal_config import parse_seal_config
from strongroom_node.config import environment, registration, seal, storage
from strongroom_node.config.decode import build_dataclass_readers
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import SCALARS
from strongroom_node.config.telemetry import TelemetryConfig
from strongroom_node.config.token_helper import TokenHelperFailed, load_token_helper
from strongroom_node.http.server.tls import TLSInvalid, create_tls_context
from strongroom_node.seals.registry import create_seal
from strongroom_node.server.listeners import build_listener_settings
from strongroom_node.server.plan import build_core_config, load_server_plan
from strongroom_node.server.registrations import create_publishers
from strongroom_node.server.self_init.evaluation import ValueEvaluator
from strongroom_node.storages.database import build_dialect
from strongroom_node.storages.raft_settings import build_join_targets, build_raft_settings
from strongroom_storage.errors import StorageError

pytestmark = pytest.mark.integration

SECRET = "hunter2"
WORDS = [SECRET, f"{SECRET}:{SECRET}", SECRET + "{{ a }}", f"https://ann:{SECRET}/x@127.0.0.1", f"https://[{SECRET}]"]
KEY = f"-----BEGIN PRIVATE KEY-----\n{SECRET}\n-----END PRIVATE KEY-----\n"
FILE_SETTING = re.compile(r".*(file|filename|path|dir|cert|client_key|credentials|source|lib)", re.IGNORECASE)

LISTENER = 'listener "tcp" { address = "127.0.0.1:1" tls_disable = true }\n'
BASE = LISTENER + 'storage "inmem" {}\n'
RAFT = LISTENER + 'storage "raft" { path = "." node_id = "a" %s }'
SEAL_DEFAULTS = {
    "static": f'current_key_id = "a" current_key = "{"0" * 64}"',
    "transit": 'address = "https://127.0.0.1:1" token = "a" key_name = "a" mount_path = "a" tls_client_cert = "c.pem"'
    ' tls_client_key = "k.pem" tls_ca_cert = "c.pem"',
    "awskms": 'region = "a" kms_key_id = "a" endpoint = "https://127.0.0.1:1" access_key = "a" secret_key = "a"',
    "azurekeyvault": 'tenant_id = "a" client_id = "a" client_secret = "a" vault_name = "abc" key_name = "a"',
    "gcpckms": 'project = "a" region = "a" key_ring = "a" crypto_key = "a"',
    "pkcs11": 'lib = "/none" slot = "1" pin = "a" key_label = "a"',
}
REGISTRATION_DEFAULTS = {"consul": 'address = "https://127.0.0.1:1" tls_ca_file = "c.pem" tls_cert_file = "c.pem"'}
SERVER_STANZAS = {
    "top level": (RAFT % "" + "\n%s", SCALARS),
    "listener": (
        'storage "inmem" {}\nlistener "tcp" { tls_cert_file = "c.pem" tls_key_file = "k.pem" %s }',
        build_dataclass_readers(ListenerConfig),
    ),
    "untyped listener": ('storage "inmem" {}\nlistener { %s }', ["type"]),
    "proxied listener": (
        BASE + 'listener "tcp" { tls_disable = true x_forwarded_for_authorized_addrs = "127.0.0.1"'
        ' x_forwarded_for_client_cert_header = "a" %s }',
        ["x_forwarded_for_client_cert_decoders"],
    ),
    "telemetry": (BASE + "telemetry { %s }", build_dataclass_readers(TelemetryConfig)),
    "untyped storage": (LISTENER + "storage { %s }", ["type"]),
    "untyped seal": (BASE + "seal { %s }", ["type"]),
    "untyped audit": (BASE + 'audit { path = "a" %s }', ["type"]),
    "file audit": (BASE + 'audit "file" "a" { options { file_path = "a" %s } }', ["format", "mode", "hmac_accessor"]),
    "socket audit": (
        BASE + 'audit "socket" "a" { options { address = "127.0.0.1:1" %s } }',
        ["address", "socket_type"],
    ),
    "published address": (BASE + 'service_registration "consul" { address = "127.0.0.1:1" }\n%s', ["api_addr"]),
    "raft": (RAFT, build_dataclass_readers(storage.RaftConfig)),
    "retry_join": (
        RAFT % 'retry_join { leader_api_addr = "https://127.0.0.1:1" %s }',
        build_dataclass_readers(storage.RetryJoin),
    ),
    "auto_join": (RAFT % "retry_join { %s }", ["auto_join"]),
    "postgresql": (
        LISTENER + 'storage "postgresql" { connection_url = "postgres://127.0.0.1:1/a" %s }',
        storage._PARAMETERS["postgresql"],
    ),
    "mysql": (LISTENER + 'storage "mysql" { username = "a" password = "a" %s }', storage._PARAMETERS["mysql"]),
    **{
        f"registration {kind}": (
            BASE + f'service_registration "{kind}" {{ {REGISTRATION_DEFAULTS.get(kind, "")} %s }}',
            names,
        )
        for kind, names in registration._PARAMETERS.items()
    },
    **{
        f"seal {kind}": (BASE + f'seal "{kind}" {{ {defaults} %s }}', seal._SETTING_NAMES[kind].split())
        for kind, defaults in SEAL_DEFAULTS.items()
    },
}

VAULT = 'vault { address = "https://127.0.0.1:1" ca_cert = "c.pem" client_cert = "c.pem" client_key = "k.pem" %s }\n'
METHOD = 'method "token_file" { config { token_file_path = "a" } }'
AGENT = VAULT % "" + f'auto_auth {{ {METHOD} sink "file" {{ config {{ path = "b" }} }} }}\n'
AGENT_BLOCKS = {
    "top level": (AGENT + "%s", agent_schema.AgentConfig),
    "vault": (VAULT, agent_schema.VaultConfig),
    "method": (VAULT % "" + "auto_auth { method { %s } }", agent_schema.MethodConfig),
    "sink": (VAULT % "" + f'auto_auth {{ {METHOD} sink {{ config {{ path = "a" }} %s }} }}', agent_schema.SinkConfig),
    "template": (AGENT + 'template { contents = "a" destination = "a" %s }', agent_schema.TemplateConfig),
    "template_config": (AGENT + "template_config { %s }", agent_schema.TemplateSettings),
    "exec": (AGENT + 'exec { command = ["a"] %s }', agent_schema.ExecConfig),
    "api_proxy": (AGENT + LISTENER + "api_proxy { %s }", agent_schema.APIProxyConfig),
    "cache": (AGENT + LISTENER + "cache { %s }", agent_schema.CacheConfig),
    "persist": (AGENT + LISTENER + 'cache { persist { path = "a" %s } }', agent_schema.PersistConfig),
    "listener": (AGENT + 'listener "tcp" { tls_disable = true %s }', ListenerConfig),
}
AGENT_STANZAS = {
    **{name: (text, build_dataclass_readers(config)) for name, (text, config) in AGENT_BLOCKS.items()},
    **{
        f"method {kind}": (VAULT % "" + f'auto_auth {{ method "{kind}" {{ config {{ %s }} }} }}', names)
        for kind, names in methods.METHODS.items()
    },
}


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    certificate = trustme.CA().issue_cert("localhost")
    certificate.cert_chain_pems[0].write_to_path("c.pem")
    certificate.private_key_pem.write_to_path("k.pem")


def list_values(name):
    if FILE_SETTING.fullmatch(name):
        return [KEY] if re.search("key|credentials", name, re.IGNORECASE) else []
    return [f"{SECRET}!"] if name.lower().endswith("node_id") else WORDS


def check_server(text, environ=None):
    """Return the warnings and the error of a start, up to the point where it would open a socket."""
    Path("config").write_text(text)
    messages = []
    try:
        options = ServerOptions(config_paths=("config",))
        plan = load_server_plan(options, environ or {})
        config = plan.config
        messages += map(str, plan.loaded.notices)
        with capture_logs() as entries:
            dict(create_publishers(config, lambda: None, {}))
        messages += map(str, entries)
        for stanza in config.seals:
            create_seal(stanza.type, stanza.settings)
        for listener in config.listeners:
            if (tls := build_listener_settings(listener, 1).tls) is not None:
                create_tls_context(tls)
        if config.storage.raft is not None:
            build_raft_settings(config, config.storage.raft)
            build_join_targets(config.storage.raft)
        elif config.storage.type != "inmem":
            build_dialect(config)
        build_core_config(config, options, "")
        ValueEvaluator({}).check_inputs(config.initialize)
    except (ConfigInvalid, StorageError, TLSInvalid) as error:
        messages += [str(error), *getattr(error, "details", ())]
    return messages


def check_agent(text, environ=None, program="agent"):
    Path("config").write_text(text)
    plan = load_plan(AgentOptions(program=program, config_paths=("config",), environ=environ or {}))
    messages = [*plan.errors, *plan.notices]
    try:
        create_client_context(plan.settings)
        find_proxy(plan.settings, urlsplit("https://127.0.0.1:1"))
    except SettingsInvalid as error:
        messages.append(str(error))
    return messages


def check_proxy(text, environ=None):
    return check_agent(text, environ, "proxy")


def select_quoting(messages):
    return [message for message in messages if SECRET in message.lower()]


@pytest.mark.parametrize(
    ("check", "text", "names"),
    [
        *(pytest.param(check_server, *stanza, id=f"server {name}") for name, stanza in SERVER_STANZAS.items()),
        *(pytest.param(check_agent, *stanza, id=f"agent {name}") for name, stanza in AGENT_STANZAS.items()),
    ],
)
def test_invalid_value_of_a_setting_is_not_quoted(check, text, names):
    settings = [f"{name} = {json.dumps(value)}" for name in names for value in list_values(name)]
    assert [(setting, quote) for setting in settings for quote in select_quoting(check(text % setting))] == []


@pytest.mark.parametrize(
    ("check", "text", "names"),
    [
        (
            check_server,
            RAFT % "",
            [
                *environment._SETTINGS_BY_VARIABLE,
                *environment._RAFT_SETTINGS_BY_VARIABLE,
                "RAFT_RETRY_JOIN",
                "SEAL_TYPE",
            ],
        ),
        (
            check_agent,
            AGENT,
            ["ADDR", "CLIENT_KEY", "CLIENT_TIMEOUT", "HEADERS", "MAX_RETRIES", "PROXY_ADDR", "SKIP_VERIFY"],
        ),
        (check_proxy, AGENT, ["PROXY_DISABLE_KEEP_ALIVES"]),
    ],
    ids=["server", "agent", "proxy"],
)
def test_invalid_value_of_a_variable_is_not_quoted(check, text, names):
    environs = [{f"VAULT_{name}": value} for name in names for value in list_values(name)]
    assert [(environ, quote) for environ in environs for quote in select_quoting(check(text, environ))] == []


SINK = VAULT % "" + f'auto_auth {{ {METHOD} sink "file" {{ config {{ path = "a" }} %s }} }}'
STATIC_SEAL = BASE + 'seal "static" { current_key_id = "a" current_key = "%s" }\n'
SOURCE = STATIC_SEAL % ("0" * 64) + 'initialize "a" { request "b" { operation = "read" path = "c" token = { %s } } }'


@pytest.mark.parametrize("secret", [f"hvs.{SECRET}", "AB01" * 16, "123456"])
@pytest.mark.parametrize(
    ("check", "text", "message"),
    [
        (check_server, STATIC_SEAL % "env://%s", "not set"),
        (check_server, BASE + f'seal "transit" {{ {SEAL_DEFAULTS["transit"]} token = "env://%s" }}', "not set"),
        (check_server, STATIC_SEAL % "file://-----BEGIN %s", "cannot read"),
        (
            check_server,
            SOURCE % 'eval_source = "env" eval_type = "any" env_var = "%s" require_present = true',
            "not set",
        ),
        (check_server, SOURCE % 'eval_source = "%s" eval_type = "any"', "unknown eval_source"),
        (check_server, SOURCE % 'eval_source = "env" eval_type = "%s"', "unknown eval_type"),
        (check_agent, SINK % 'aad_env_var = "%s"', "not set"),
    ],
    ids=["static key", "transit token", "file", "env_var", "eval_source", "eval_type", "aad_env_var"],
)
def test_secret_in_place_of_a_reference_is_not_quoted(check, text, message, secret):
    messages = "\n".join(check(text % secret))
    assert message in messages
    assert secret not in messages


SYNTAX_ERRORS = [
    f"token = hvs.{SECRET}",
    f'seal "transit" {{ token = 1{SECRET} }}',
    f'token = "a"{SECRET}',
    f'seal "transit" {{ token "{SECRET}" }}',
    f"token = [{SECRET}]",
    f'{{"token": {SECRET}}}',
    f'{{"token": "a" "{SECRET}"}}',
    "token = ~",
]


@pytest.mark.parametrize("text", SYNTAX_ERRORS)
def test_syntax_error_has_only_the_position_and_the_advice(text):
    messages = [check(text)[0] for check in (check_server, check_agent, check_proxy)]
    messages.append(check_server("", {"VAULT_LOCAL_CONFIG": text})[0])
    Path("config").write_text(text)
    with pytest.raises(TokenHelperFailed) as raised:
        load_token_helper({"VAULT_CONFIG_PATH": "config"}, "")
    messages.append(str(raised.value))
    with pytest.raises(UsageFailed) as raised:
        parse_seal_config(text.encode(), "config", "")
    for message in (*messages, str(raised.value)):
        assert re.search(r"\b1:\d+: ", message)
        assert SECRET not in message
        assert "~" not in message
