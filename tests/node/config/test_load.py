import contextlib
import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_node.config.availability import explain_storage_move, find_replacement
from strongroom_node.config.environment import apply_environment
from strongroom_node.config.load import load_config, merge_sources
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import SCALARS, ServerConfig, build_dev_config
from strongroom_node.config.sources import ConfigSource, parse_source
from strongroom_node.storages import registry as storages

BASE = 'storage "raft" { path = "/data" node_id = "one" }\nlistener "tcp" { tls_disable = true }\ncluster_addr = "https://a:8201"\n'
MULTISEAL = BASE + "enable_multiseal = true\n"


def merge_texts(*texts, environ=None, base=None, **options):
    sources = [ConfigSource(f"f{n}.hcl", parse_source(f"f{n}.hcl", text)) for n, text in enumerate(texts)]
    return merge_sources(sources, environ or {}, base, storage_types=storages.BUILTIN, **options)


def parse_config(*texts, **options):
    return merge_texts(*texts, **options).config


def list_notices(*texts, **options):
    return [str(notice) for notice in merge_texts(*texts, **options).notices]


def expect_error(*texts, **options):
    with pytest.raises(ConfigInvalid) as raised:
        merge_texts(*texts, **options)
    return str(raised.value)


def test_complete_configuration_is_parsed():
    config = parse_config(
        """
        ui            = true
        api_addr      = "https://vault.example.com:8200"
        cluster_addr  = "https://10.0.0.1:8201"
        cluster_name  = "main"
        disable_mlock = "true"
        default_lease_ttl = "168h"
        max_lease_ttl = 2592000
        log_level = "WARN"
        log_format = "json"
        log_rotate_duration = "5d"
        storage "raft" {
          path = "/vault/data"
          node_id = "node1"
          snapshot_interval = "1m"
          retry_join { leader_api_addr = "https://b:8200" leader_client_key = "KEY" }
          retry_join { leader_api_addr = "https://c:8200" }
        }
        listener "tcp" {
          address = "0.0.0.0:8200"
          tls_cert_file = "/tls/cert.pem"
          tls_key_file = "/tls/key.pem"
          tls_min_version = "tls13"
          x_forwarded_for_authorized_addrs = "10.0.0.0/8, 192.168.1.7"
          telemetry { unauthenticated_metrics_access = true }
          custom_response_headers {
            "default" = { "X-A" = ["1", "2"], "X-B" = "3" }
            "404" = { "X-C" = ["4"] }
          }
        }
        listener "unix" { address = "/run/v.sock" socket_mode = "660" }
        telemetry { prometheus_retention_time = "30s" disable_hostname = true }
        user_lockout "all" { lockout_threshold = "3" lockout_duration = "10m" }
        """
    )
    assert (config.ui, config.disable_mlock, config.log_level) == (True, True, "warn")
    assert (config.default_lease_ttl, config.max_lease_ttl) == (604_800.0, 2_592_000.0)
    assert config.storage.raft.snapshot_interval == 60.0
    assert [join.leader_api_addr for join in config.storage.raft.retry_join] == ["https://b:8200", "https://c:8200"]
    tcp, unix = config.listeners
    assert (tcp.host, tcp.port, tcp.cluster_address) == ("0.0.0.0", 8200, "0.0.0.0:8201")
    assert tcp.telemetry.unauthenticated_metrics_access
    assert tcp.custom_response_headers == {"default": {"X-A": "1; 2", "X-B": "3"}, "404": {"X-C": "4"}}
    assert [str(network) for network in tcp.x_forwarded_for_authorized_addrs] == ["10.0.0.0/8", "192.168.1.7/32"]
    assert (unix.type, unix.address, unix.socket_mode) == ("unix", "/run/v.sock", 0o660)
    assert config.telemetry.prometheus_retention_time == 30.0
    assert config.user_lockout == {"all": {"lockout_threshold": 3, "lockout_duration": 600.0}}


def test_json_and_hcl_configurations_are_equivalent():
    hcl = parse_config(
        'backend "file" { path = "/d" } listener "tcp" { address = "0.0.0.0:8200" tls_disable = 1 } default_lease_ttl = "168h"'
    )
    text = json.dumps(
        {
            "backend": {"file": {"path": "/d"}},
            "listener": [{"tcp": {"address": "0.0.0.0:8200", "tls_disable": "true"}}],
            "default_lease_ttl": "168h",
        }
    )
    assert parse_config(text) == hcl
    assert parse_config(text.replace("[{", "{").replace("}]", "}")) == hcl


# --- merging --------------------------------------------------------------------------------------


def test_later_file_overrides_settings_replaces_stanzas_and_appends_listeners():
    config = parse_config(
        BASE + 'ui = true default_lease_ttl = "1h" telemetry { disable_hostname = true statsd_address = "x" }',
        'backend "file" { path = "/later" } listener "tcp" { address = "127.0.0.1:9200" tls_disable = true }'
        "ui = false telemetry { maximum_gauge_cardinality = 7 }",
    )
    assert (config.ui, config.default_lease_ttl) == (False, 3600.0)
    assert (config.storage.type, config.storage.path, config.storage.raft) == ("file", "/later", None)
    assert [listener.port for listener in config.listeners] == [8200, 9200]
    assert (config.telemetry.maximum_gauge_cardinality, config.telemetry.statsd_address) == (7, "")


def test_stanza_that_replaces_an_earlier_one_gets_a_notice():
    main = 'storage "raft" { path = "/data" node_id = "one" }\ntelemetry { disable_hostname = true }\nlistener "tcp" { tls_disable = 1 }'
    override = 'storage "raft" { path = "/data" performance_multiplier = 2 }\n\ntelemetry { metrics_prefix = "v" }'
    messages = list_notices(main + '\ncluster_addr = "https://a:8201"', override)
    assert messages == [
        "storage replaces the whole stanza at f0.hcl:1:1 at f1.hcl:1:1",
        "telemetry replaces the whole stanza at f0.hcl:2:1 at f1.hcl:3:1",
    ]
    assert not any("replaces the whole" in line for line in list_notices(main, main)), "nothing is lost"


def test_a_listener_with_the_same_address_replaces_the_first():
    first = 'listener "tcp" { address = "0.0.0.0:8200" tls_disable = true }'
    second = '\nlistener "tcp" { address = "0.0.0.0" tls_cert_file = "c" tls_key_file = "k" }'
    loaded = merge_texts(BASE.replace('listener "tcp" { tls_disable = true }', first), second)
    (listener,) = loaded.config.listeners
    assert not listener.tls_disable
    assert "listener on 0.0.0.0:8200 replaces the one configured at f0.hcl:2:1 at f1.hcl:2:1" in [
        str(notice) for notice in loaded.notices
    ]


def test_storage_and_backend_stanzas_in_one_file_are_rejected():
    assert expect_error(BASE + 'backend "inmem" {}') == "f0.hcl:4:1: only one storage stanza is allowed"


def test_files_are_merged_over_the_dev_configuration():
    base = build_dev_config("127.0.0.1:0")
    assert parse_config(base=base).storage.type == "inmem"
    config = parse_config('ui = false listener "tcp" { address = "127.0.0.1:9" tls_disable = true }', base=base)
    assert [listener.port for listener in config.listeners] == [0, 9]
    assert not config.ui


# --- environment ----------------------------------------------------------------------------------


@pytest.mark.parametrize(("value", "lockout"), [("true", {"all": {"disable_lockout": True}}), ("0", {}), ("", {})])
def test_user_lockout_can_be_disabled_by_the_environment(value, lockout):
    assert parse_config(BASE, environ={"VAULT_DISABLE_USER_LOCKOUT": value}).user_lockout == lockout


def test_environment_overrides_files():
    environ = {
        "VAULT_API_ADDR": "https://env:8200",
        "BAO_API_ADDR": "https://bao:8200",
        "VAULT_LOG_LEVEL": "debug",
        "VAULT_UI": "1",
        "VAULT_DISABLE_MLOCK": "true",
        "VAULT_RAFT_NODE_ID": "env-node",
        "VAULT_RAFT_PATH": "/env",
        "VAULT_SEAL_TYPE": "static",
        "VAULT_RAFT_RETRY_JOIN": '[{"leader_api_addr": "https://x:8200"}]',
        "VAULT_CLUSTER_NAME": "",
    }
    config = parse_config(BASE + 'api_addr = "https://file:8200" log_level = "error" seal "shamir" {}', environ=environ)
    assert (config.api_addr, config.log_level, config.ui, config.disable_mlock) == (
        "https://bao:8200",
        "debug",
        True,
        True,
    )
    assert (config.storage.raft.node_id, config.storage.path) == ("env-node", "/env")
    assert [seal.type for seal in config.seals] == ["static"]
    assert [join.leader_api_addr for join in config.storage.raft.retry_join] == ["https://x:8200"]


def test_seals_of_one_type_read_only_the_variables_with_their_name():
    stanzas = 'seal "transit" { name = "eu-west" priority = "2" }\nseal "transit" { name = "us" priority = 1 }'
    environ = {
        "VAULT_TRANSIT_SEAL_KEY_NAME": "shared",
        "VAULT_TRANSIT_SEAL_KEY_NAME_EU_WEST": "eu",
        "BAO_TOKEN_us": "t",
    }
    seals = parse_config(MULTISEAL + stanzas, environ=environ).seals
    assert [(seal.priority, seal.settings) for seal in seals] == [(2, {"key_name": "eu"}), (1, {"token": "t"})]
    (only_seal,) = parse_config(BASE + stanzas.splitlines()[0], environ=environ).seals
    assert only_seal.settings == {"key_name": "eu"}


def test_disabled_seal_is_allowed_with_an_active_one():
    both = 'seal "awskms" { kms_key_id = "old" disabled = "true" }\nseal "transit" { key_name = "new" }'
    environ = {"VAULT_TRANSIT_SEAL_MOUNT_PATH": "env", "VAULT_AWSKMS_SEAL_KEY_ID": "env"}
    config = parse_config(BASE + both, environ=environ)
    assert [(seal.type, seal.disabled) for seal in config.seals] == [("awskms", True), ("transit", False)]
    assert config.seals[0].settings == {"kms_key_id": "old"}
    assert config.seals[1].settings == {"key_name": "new", "mount_path": "env"}
    assert [seal.disabled for seal in parse_config(BASE + 'seal "awskms" { disabled = "true" }').seals] == [True]


def test_log_level_of_the_file_overrides_the_environment_on_reload():
    environ = {"VAULT_LOG_LEVEL": "debug"}
    assert parse_config(BASE + 'log_level = "error"', environ=environ, is_reload=True).log_level == "error"
    assert parse_config(BASE, environ=environ, is_reload=True).log_level == "debug"


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("VAULT_UI", "maybe", "VAULT_UI must be true or false"),
        ("BAO_LOG_LEVEL", "loud", "BAO_LOG_LEVEL must be trace, debug, info, warn or error"),
        ("VAULT_RAFT_RETRY_JOIN", "[5]", "VAULT_RAFT_RETRY_JOIN: retry_join must be a block"),
        ("VAULT_RAFT_RETRY_JOIN", "[", "VAULT_RAFT_RETRY_JOIN: Unknown token: 1:17 RBRACE"),
    ],
)
def test_invalid_environment_variable_is_reported_by_name(name, value, reason):
    assert expect_error(BASE, environ={name: value}) == reason


def test_unrelated_environment_variable_does_not_change_the_config():
    assert apply_environment(ServerConfig(), {"HOME": "/x"}) == ServerConfig()


# --- files ----------------------------------------------------------------------------------------


def test_files_directories_and_local_config_are_merged_in_order(tmp_path):
    directory = tmp_path / "config"
    directory.mkdir()
    (directory / "b.hcl").write_text('cluster_name = "b" ui = true')
    (directory / "a.json").write_text('{"cluster_name": "a", "log_level": "warn"}')
    (directory / ".#c.hcl").write_text("broken")
    (directory / "d.hcl~").write_text("broken")
    (directory / "e.txt").write_text("broken")
    single = tmp_path / "last.hcl"
    single.write_text('log_format = "json"')
    environ = {"VAULT_LOCAL_CONFIG": BASE + 'cluster_name = "local" pid_file = "/p"'}
    config = load_config([directory, single], environ).config
    assert (config.cluster_name, config.ui, config.log_level, config.log_format) == ("b", True, "warn", "json")
    assert (config.pid_file, config.storage.path) == ("/p", "/data")
    assert load_config([], {**environ, "VAULT_CONFIG_PATH": str(single)}).config.log_format == "json"


@pytest.mark.parametrize(
    "change",
    [
        lambda text: text.encode("utf-8-sig"),
        lambda text: text.replace("\n", "\r\n").encode(),
        lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
        lambda text: text.replace(" = ", "\t=\t").rstrip().encode(),
    ],
)
def test_byte_order_mark_and_line_endings_do_not_change_the_configuration(tmp_path, change):
    text = '# Grüße\ncluster_name = "Grüße"\n' + BASE
    file = tmp_path / "server.hcl"
    file.write_bytes(change(text))
    assert load_config([file], {}).config == parse_config(text)


def test_unreadable_file_is_reported_with_its_path(tmp_path):
    missing = tmp_path / "none.hcl"
    with pytest.raises(ConfigInvalid, match=r"none\.hcl: No such file"):
        load_config([missing], {})
    missing.write_bytes(b"\xff\xfe")
    with pytest.raises(ConfigInvalid, match=r"none\.hcl is not UTF-8"):
        load_config([missing], {})
    missing.write_bytes('ui = true\ncluster_name = "Gr\xfc\xdfe"'.encode("cp1252"))
    with pytest.raises(ConfigInvalid, match=r"none\.hcl is not UTF-8: line 2 has another encoding; save it as UTF-8"):
        load_config([missing], {})
    missing.write_text("ui = \n\n  yes")
    with pytest.raises(
        ConfigInvalid, match=r"none\.hcl:3:3: Unknown token: 3:3 IDENT; strings must be in double quotes"
    ):
        load_config([missing], {})


# --- errors that prevent startup


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "A storage backend must be specified"),
        ('storage "inmem" {}', "at least one listener must be configured"),
        (
            'storage "inmem" {}\nlistener "unix" {}\nlistener "tcp" { tls_disable = 1 refuse_when_unhealthy = 1 }',
            (
                "the first tcp listener cannot have refuse_when_unhealthy, because a sealed node must be reachable; "
                "declare the load balancer's listener after it"
            ),
        ),
        ('listener "unix" { refuse_when_unhealthy = 1 }', "f0.hcl:1:1: refuse_when_unhealthy requires a tcp listener"),
        ("ui = [", "f0.hcl:1:7: unexpected token while parsing list: EOF"),
        ('ui = "maybe"', "f0.hcl:1:6: ui must be true or false"),
        ("\n  default_lease_ttl = true", 'f0.hcl:2:23: default_lease_ttl must be a duration such as "90s" or "5d"'),
        ('default_lease_ttl = "-1h"', 'f0.hcl:1:21: default_lease_ttl must be a duration such as "90s" or "5d"'),
        ("memory_limit = 512", 'f0.hcl:1:16: memory_limit must be 0 or at least "256MiB"'),
        ('cache_size = "many"', "f0.hcl:1:14: cache_size must be an integer"),
        ("cluster_name = {}", "f0.hcl:1:16: cluster_name must be a string"),
        ('ui "x" {}', "f0.hcl:1:4: ui does not accept a label"),
        ('log_level = "loud"', "f0.hcl:1:13: log_level must be trace, debug, info, warn or error"),
        ('listener "tcp" {}', "f0.hcl:1:1: 'tls_cert_file' must be set, or tls_disable = true"),
        ('listener "quic" {}', "f0.hcl:1:1: unsupported listener type; valid types: tcp, unix"),
        ("listener = 5", "f0.hcl:1:12: listener must be a block"),
        ('listener "tcp" { tls_disable = 1 address = "a:b" }', "f0.hcl:1:1: a listen address must be HOST:PORT, with a port from 0 to 65535"),
        ('listener "tcp" { tls_disable = 1 address = "{{ GetMood }}" }', 'f0.hcl:1:1: an address template did not resolve: function "GetMood" not defined'),
        ('storage "raft" { path = "x" performance_multiplier = 11 }', "f0.hcl:1:1: performance_multiplier must be from 0 to 10"),
        ('user_lockout "kerberos" {}', "f0.hcl:1:1: user_lockout: the type must be all, userpass, ldap or approle"),
        (BASE + 'max_lease_ttl = "1h" default_lease_ttl = "2h"', "f0.hcl:4:22: default_lease_ttl is longer than max_lease_ttl"),
        (BASE + 'seal "ocikms" { key_id = "k" }',
         'f0.hcl:4:1: seal "ocikms" is not available in this version; available types: awskms, azurekeyvault, gcpckms, pkcs11, shamir, static, transit'),
        (BASE + 'seal "static" {}\nseal "transit" {}', "f0.hcl:5:1: multiple enabled seals need enable_multiseal = true"),
        (MULTISEAL + 'seal "static" {}\nseal "static" {}', 'f0.hcl:6:1: two seals are named "static": give each a unique name'),
        (MULTISEAL + 'seal "static" {}\nseal "transit" { name = "a b" }', "f0.hcl:6:1: a seal's name must have at most 64 letters, digits, hyphens and underscores"),
        (MULTISEAL + 'seal "static" {}\nseal "transit" { priority = -1 }', "f0.hcl:6:1: a seal's priority must be 1 or more"),
        (MULTISEAL + 'seal "static" {}\nseal "shamir" {}',
         'f0.hcl:6:1: seal "shamir" cannot be combined with other seals; recovery_unseal lets key holders unseal'),
        (MULTISEAL + "".join(f'seal "static" {{ name = "s{n}" }}\n' for n in range(6)), "f0.hcl:10:1: at most 5 seals may be enabled"),
        (BASE + 'seal "static" { disabled = "true" }\nseal "transit" { disabled = true }',
         "f0.hcl:5:1: only one seal may be disabled: the old seal of a seal migration"),
        (BASE + 'seal "shamir" { disabled = "true" }', 'f0.hcl:4:1: seal "shamir" cannot be disabled: remove the stanza instead'),
        ('storage "raft" { node_id = "x" } listener "tcp" { tls_disable = 1 }', "f0.hcl:1:1: 'path' must be set"),
        ('storage "mssql" { connection_url = "u" } listener "tcp" { tls_disable = 1 }',
         f'f0.hcl:1:1: storage "mssql" is not available in this version; available types: file, inmem, mysql, postgresql, raft. {explain_storage_move("mssql")}'),
        ('storage "mysql" { username = "u" } listener "tcp" { tls_disable = 1 }',
         "f0.hcl:1:1: 'password' must be set in the stanza or with VAULT_MYSQL_PASSWORD"),
        ('storage "postgresql" {} listener "tcp" { tls_disable = 1 }',
         "f0.hcl:1:1: 'connection_url' must be set in the stanza or with VAULT_PG_CONNECTION_URL"),
        ('storage "raftt" {} listener "tcp" { tls_disable = 1 }', "f0.hcl:1:1: unknown storage type; available types: file, inmem, mysql, postgresql, raft"),
    ],
)  # fmt: skip
def test_invalid_configuration_is_rejected_with_its_file_line_and_column(text, reason):
    assert expect_error(text) == reason


def test_error_messages_do_not_quote_values():
    assert "hunter2" not in expect_error('disable_mlock = "hunter2"')
    assert "hunter2" not in expect_error(
        'listener "tcp" { tls_disable = true proxy_protocol_authorized_addrs = "hunter2" }'
    )


# --- notices --------------------------------------------------------------------------------------


def test_unknown_keys_are_reported_with_their_file_line_and_column():
    text = BASE + 'foo = 1\nlistener "tcp" { address = "127.0.0.1:9" tls_disable = true bar = 2 }\nbaz "x" {}'
    messages = list_notices(text)
    assert "unknown or unsupported field foo found in configuration at f0.hcl:4:1" in messages
    assert "unknown or unsupported field bar found in configuration at f0.hcl:5:61" in messages
    assert "unknown or unsupported field baz found in configuration at f0.hcl:6:1" in messages


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('listner "tcp" {}', "f0.hcl:4:1: unknown field listner; did you mean listener?"),
        ('listener "tcp" { tls_require_and_verify_client_certs = true }', "did you mean tls_require_and_verify_client_cert?"),
        ('listener "tcp" { tls_disable = true telemetry { metric_only = true } }', "did you mean metrics_only?"),
        ('seal "awskms" { kms-key-id = "a" }', "did you mean kms_key_id?"),
        ('service_registration "consul" { tokn = 1 }', "did you mean token?"),
        ('user_lockout "all" { lockout_treshold = 3 }', "did you mean lockout_threshold?"),
        ('audit "file" "a" { options { file_path = "stdout" max_file = "3" } }', "did you mean max_files?"),
        ('Our seal\nseal "awskms" {}', "4:1: unknown field Our; seal on line 5 was parsed as part of this"),
        ('listener "tcp" { tls_disable = true tls_require_and_verify_client_cert = true }', "cannot apply with tls_disable"),
        ('listener "tcp" { tls_disable = true custom_response_headers { "defaults" = { A = ["b"] } } }', 'under "default"'),
    ],
)  # fmt: skip
def test_setting_that_would_be_lost_is_an_error(text, message):
    assert message in expect_error(BASE + text)


def test_keys_are_case_insensitive():
    text = 'Storage "Raft" { Path = "/data" Retry_Join { leader_api_addr = "https://a:8200" } }\nLISTENER "TCP" { TLS_Disable = true }\nUI = true'
    config = parse_config(text)
    assert (config.storage.type, config.storage.path, len(config.storage.raft.retry_join)) == ("raft", "/data", 1)
    assert (config.listeners[0].type, config.listeners[0].tls_disable, config.ui) == ("tcp", True, True)


@pytest.mark.parametrize(
    ("text", "detail"),
    [
        ('storage "inmem" {}\nserver "tcp" {}',
         "warning: unknown or unsupported field server found in configuration at f0.hcl:2:1"),
        ("# nothing", "read: f0.hcl (empty)"),
    ],
)  # fmt: skip
def test_error_details_include_the_unknown_keys(text, detail):
    with pytest.raises(ConfigInvalid) as raised:
        merge_texts(text)
    assert detail in raised.value.details


def test_directory_without_configuration_files_is_reported(tmp_path):
    (tmp_path / "server.conf").write_text(BASE)
    with pytest.raises(ConfigInvalid, match="A storage backend must be specified") as raised:
        load_config([tmp_path], {})
    assert raised.value.details == (f"read: {tmp_path}, a directory without .hcl or .json files (empty)",)


def test_every_service_registration_is_loaded():
    text = 'service_registration "kubernetes" {}\nservice_registration "consul" { service_tags = "a,b" check_timeout = "3s" secret = 1 }'
    loaded = merge_texts(BASE + text)
    assert loaded.config.service_registration == {
        "kubernetes": {}, "consul": {"service_tags": ("a", "b"), "check_timeout": 3.0},
    }  # fmt: skip
    assert [str(notice) for notice in loaded.notices] == [
        "unknown or unsupported field secret found in configuration at f0.hcl:5:75"
    ]
    assert list_notices(BASE + 'service_registration "etcd" {}') == [
        'service_registration "etcd" is not available in this version at f0.hcl:4:1'
    ]


def test_plugin_directory_gets_a_notice_only_if_it_does_not_exist(tmp_path):
    assert list_notices(BASE + f'plugin_directory = "{tmp_path}"\nplugin_file_uid = 1') == []
    assert list_notices(BASE + f'plugin_directory = "{tmp_path}/missing"') == [
        "plugin_directory is not a directory, so no plugin can run at f0.hcl:4:1"
    ]


@pytest.mark.parametrize(
    ("stanza", "effective", "ignored"),
    [
        ('storage "postgresql"', "ha_enabled = true", ("ha_enabled = false", 'ha_table = "t"', "max_parallel = 8")),
        ('storage "postgresql"', "disable_clustering = false", ("disable_clustering = true",)),
        ('ha_storage "consul"', 'path = "p/"', ('lock_wait_time = "5s"', 'api_addr = "http://a"', 'service = "s"')),
        ('service_registration "consul"', 'service = "s"', ('consistency_mode = "strong"',)),
        ('seal "shamir"', "disabled = false", ('name = "n"', "priority = 1")),
    ],
)
def test_setting_without_effect_in_a_stanza_gets_a_notice(stanza, effective, ignored):
    def list_stanza_notices(setting):
        bodies = {'storage "postgresql"': 'connection_url = "postgres://db" path = "/data"'}
        bodies[stanza] = f"{bodies.get(stanza, '')} {setting}"
        return list_notices(
            "".join(f"{name} {{ {body} }}\n" for name, body in bodies.items()) + 'listener "tcp" { tls_disable = true }'
        )

    assert list_stanza_notices(effective) == []
    for setting in ignored:
        (notice,) = list_stanza_notices(setting)
        assert notice.startswith(f"{setting.split()[0]} of {stanza} has no effect")
        assert " at f0.hcl:" in notice


@pytest.mark.parametrize("node_id", ["vault/0", "vault:0", "vault@0", "vault 0"])
def test_separator_in_a_node_id_is_replaced_with_a_notice(node_id):
    for loaded in merge_texts(BASE.replace("one", node_id)), merge_texts(BASE, environ={"VAULT_RAFT_NODE_ID": node_id}):
        assert loaded.config.storage.raft.node_id == "vault-0"
        assert [notice.hint for notice in loaded.notices] == ['commands and the API know this node as "vault-0"']


def test_ineffective_and_risky_settings_get_a_notice():
    messages = list_notices(
        BASE
        + 'ha_storage "consul" { token = "t" }\nservice_registration "nomad" {}\nlicense_path = "/p"\n'
        + 'disable_clustering = false\nentropy "seal" {}\nraw_storage_endpoint = true\n'
        + 'telemetry { stackdriver_location = "x" }\nlistener "tcp" { address = "0.0.0.0:9" tls_disable = true disable_request_limiter = true }'
    )
    assert 'ha_storage "consul" is not available in this version at f0.hcl:4:1' in messages
    assert 'service_registration "nomad" is not available in this version at f0.hcl:5:1' in messages
    assert "license_path has no effect in this version at f0.hcl:6:1" in messages
    for text in (
        "entropy is ignored: it is not available in this version at f0.hcl:8:1",
        "stackdriver_location of telemetry has no effect in this version",
        "disable_request_limiter of the listener on 0.0.0.0:9 has no effect in this version",
    ):
        assert f"{text}: {find_replacement(text)}" in messages
    assert "the listener on 0.0.0.0:9 has TLS disabled: tokens and secrets are sent in plaintext" in messages
    assert any(line.startswith("raw_storage_endpoint exposes sys/raw") for line in messages)
    assert not any("disable_clustering" in line for line in messages)


def test_transit_seal_without_tls_or_verification_gets_a_notice():
    def list_seal_notices(settings):
        return list_notices(BASE + 'seal "transit" { ' + settings + " }")

    assert "its token is sent in plaintext" in list_seal_notices('address = "http://vault.internal:8200"')[0]
    assert "skips TLS verification" in list_seal_notices('address = "https://vault.internal" tls_skip_verify = true')[0]
    for safe_settings in ('address = "https://vault.internal"', 'address = "http://127.0.0.1:8100"'):
        assert list_seal_notices(safe_settings) == []


@pytest.mark.parametrize(
    "address",
    [
        "http://localhost.example.com",
        "http://localhost-vault:8200",
        "http://127.0.0.1.example.com:8200",
        "http://localhost@example.com",
        "http://10.0.0.1:8200",
        "http://[::2]:8200",
        "HTTP://vault.internal:8200",
    ],
)
def test_transit_seal_with_plain_http_to_a_remote_host_gets_a_notice(address):
    (notice,) = list_notices(BASE + f'seal "transit" {{ address = "{address}" }}')
    assert "its token is sent in plaintext" in notice


@pytest.mark.parametrize(
    "address", ["http://localhost", "http://LOCALHOST:8200/", "http://127.0.0.2:8200", "http://[::1]:8200"]
)
def test_transit_seal_with_plain_http_to_a_loopback_host_gets_no_notice(address):
    assert list_notices(BASE + f'seal "transit" {{ address = "{address}" }}') == []


@pytest.mark.parametrize("address", ["", "http://", "http://[::1"])
def test_malformed_transit_seal_address_loads_without_a_notice(address):
    assert list_notices(BASE + f'seal "transit" {{ address = "{address}" }}') == []


def test_minimal_configuration_has_no_notices():
    assert list_notices(BASE) == []


def test_unset_default_lease_ttl_is_capped_by_max_lease_ttl():
    config = parse_config(BASE + 'max_lease_ttl = "1h" default_lease_ttl = 0', BASE.replace("/data", "/d"))
    assert (config.default_lease_ttl, config.max_lease_ttl) == (3600.0, 3600.0)
    assert parse_config(BASE + 'max_lease_ttl = "1h"').default_lease_ttl == 3600.0


def test_addresses_are_read_from_the_storage_stanza():
    text = 'storage "raft" { path = "/d" api_addr = "https://a:8200" cluster_addr = "https://a:8201" } listener "tcp" { tls_disable = 1 }'
    config = parse_config(text)
    assert (config.api_addr, config.cluster_addr) == ("https://a:8200", "https://a:8201")


def test_repr_hides_secrets():
    config = parse_config(
        'storage "raft" { path = "/d" retry_join { leader_client_key = "hunter2" auto_join = "hunter2" } }'
        'listener "tcp" { tls_disable = 1 tls_acme_eab_mac_key = "hunter2" }'
        'seal "static" { current_key_id = "1" current_key = "hunter2" }'
        'ha_storage "consul" { token = "hunter2" } telemetry { circonus_api_token = "hunter2" }'
        'service_registration "consul" { token = "hunter2" }'
    )
    assert "hunter2" not in repr(config)
    assert config.seals[0].settings == {"current_key_id": "1", "current_key": "hunter2"}


@pytest.mark.integration
@settings(max_examples=150, deadline=None)
@given(
    st.dictionaries(
        st.sampled_from([*SCALARS, "storage", "listener", "seal", "telemetry", "user_lockout", "zzz"]),
        st.recursive(
            st.none() | st.booleans() | st.integers(-5, 5) | st.sampled_from(["", "x", "1h", "tcp", "raft"]),
            lambda inner: (
                st.lists(inner, max_size=2)
                | st.dictionaries(st.sampled_from(["tcp", "raft", "path", "type", "address"]), inner, max_size=2)
            ),
            max_leaves=5,
        ),
        max_size=4,
    )
)
def test_arbitrary_values_load_or_raise_config_invalid(tree):
    with contextlib.suppress(ConfigInvalid):
        merge_texts(json.dumps(tree))


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("cache_size", "cache_size = 1000"),
        ("log_requests_level", 'log_requests_level = "debug"'),
        ("add_mount_point_rollback_metrics", "telemetry { add_mount_point_rollback_metrics = true }"),
    ],
)
def test_unused_setting_gets_a_notice_that_it_has_no_effect(name, text):
    assert any(line.startswith(name) and "has no effect" in line for line in list_notices(BASE + text))


@pytest.mark.parametrize(
    ("setting", "limit"),
    [
        ("max_entry_size = 1024", "a record of up to 1048576 bytes"),
        ("max_entry_size = 2097152", "a record of up to 1048576 bytes"),
        ("max_transaction_size = 1024", "a transaction of up to 8388608 bytes"),
    ],
)
def test_notice_about_a_raft_size_limit_states_the_enforced_limit(setting, limit):
    notices = list_notices(BASE.replace("node_id", f"{setting} node_id"))
    assert [limit in line for line in notices if line.startswith("max_")] == [True]


@pytest.mark.parametrize(
    ("suites", "notice_count"),
    [
        ("tls12", 0),
        ("tls13", 0),
        ("TLS_AES_128_GCM_SHA256, TLS_AES_256_GCM_SHA384,TLS_CHACHA20_POLY1305_SHA256", 0),
        ("TLS_AES_128_GCM_SHA256,TLS_AES_256_GCM_SHA384", 1),
        ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", 1),
    ],
)
def test_cluster_cipher_suites_get_a_notice_only_if_they_exclude_a_suite_in_use(suites, notice_count):
    notices = [line for line in list_notices(f'{BASE}cluster_cipher_suites = "{suites}"') if "cipher" in line]
    assert ["only TLS 1.3, with any of TLS_AES_128" in line for line in notices] == [True] * notice_count


@pytest.mark.parametrize("retry_join", [None, {}, [{}], [None], [{"leader_api_addr": None}]])
def test_nulls_and_an_empty_retry_join_are_unset(retry_join):
    document = {
        "storage": {"raft": {"path": "/data", "node_id": "one", "trailing_logs": None, "retry_join": retry_join}},
        "listener": {"tcp": {"tls_disable": True, "address": None, "telemetry": None}},
        "cluster_addr": "https://a:8201",
        **dict.fromkeys(("cluster_name", "ui", "max_lease_ttl", "seal", "telemetry", "service_registration", "audit")),
    }
    assert parse_config(json.dumps(document)) == parse_config(BASE)
