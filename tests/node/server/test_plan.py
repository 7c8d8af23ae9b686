import pytest

from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.telemetry import build_metrics_settings
from strongroom_node.server.plan import build_core_config, build_log_settings, load_server_plan
from strongroom_node.telemetry.log import ServerLog

TEXT = """
storage "file" { path = "/data" }
listener "tcp" { address = "127.0.0.1:8300" tls_disable = true }
log_level = "debug"
default_lease_ttl = "1h"
telemetry { disable_hostname = true prometheus_retention_time = "30s" usage_gauge_period = "none" }
user_lockout "all" { lockout_threshold = 3 }
"""


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "server.hcl"
    path.write_text(TEXT)
    return path


def test_flags_override_files_until_a_reload(file):
    options = ServerOptions(config_paths=(str(file),), log_level="error", log_format="json", log_file="/l/")
    config = load_server_plan(options, {}).config
    assert (config.log_level, config.log_format, config.log_file) == ("error", "json", "/l/")
    assert build_log_settings(config).level == "error"
    assert load_server_plan(options, {}, is_reload=True).config.log_level == "debug"


@pytest.mark.parametrize(
    ("flag", "variable", "setting", "value", "expected"),
    [
        ("log_level", "VAULT_LOG_LEVEL", "log_level", "INFO", "info"),
        ("log_level", "BAO_LOG_LEVEL", "log_level", "warning", "warn"),
        ("log_format", "VAULT_LOG_FORMAT", "log_format", "JSON", "json"),
        ("log_format", "VAULT_LOG_FORMAT", "log_format", "Standard", "standard"),
        ("log_rotate_interval_seconds", "VAULT_LOG_ROTATE_DURATION", "log_rotate_duration", "3600", 3600.0),
    ],
)
def test_setting_is_parsed_identically_from_flag_environment_and_file(file, flag, variable, setting, value, expected):
    paths = (str(file),)
    plans = [
        load_server_plan(ServerOptions(config_paths=paths, **{flag: value}), {}),
        load_server_plan(ServerOptions(config_paths=paths), {variable: value}),
        load_server_plan(ServerOptions(config_paths=paths, **{flag: value}), {variable: value}),
    ]
    file.write_text(TEXT.replace('log_level = "debug"', f'{setting} = "{value}"'))
    plans.append(load_server_plan(ServerOptions(config_paths=paths), {}))
    assert [getattr(plan.config, setting) for plan in plans] == [expected] * 4
    ServerLog(build_log_settings(plans[0].config))


@pytest.mark.parametrize(
    ("options", "environ", "reason"),
    [
        ({"log_level": "loud"}, {}, "-log-level must be trace, debug, info, warn or error"),
        ({"log_format": "xml"}, {}, "-log-format must be standard or json"),
        ({}, {"VAULT_LOG_LEVEL": "loud"}, "VAULT_LOG_LEVEL must be trace, debug, info, warn or error"),
    ],
)
def test_error_names_the_invalid_flag_or_environment_variable(file, options, environ, reason):
    with pytest.raises(ConfigInvalid) as raised:
        load_server_plan(ServerOptions(config_paths=(str(file),), **options), environ)
    assert str(raised.value) == reason


def test_core_and_metrics_settings_are_derived_from_the_configuration(file):
    options = ServerOptions(config_paths=(str(file),))
    config = load_server_plan(options, {}).config
    core_config = build_core_config(config, options, "")
    assert (core_config.default_lease_ttl, core_config.storage_type, core_config.api_addr) == (
        3600.0,
        "file",
        "http://127.0.0.1:8300",
    )
    assert core_config.user_lockout == {"all": {"lockout_threshold": 3}}
    assert core_config.sanitized["storage"]["type"] == "file"
    metrics = build_metrics_settings(config.telemetry, "host")
    assert (metrics.hostname, metrics.usage_gauge_interval_seconds, metrics.prometheus_retention_seconds) == (
        "",
        0.0,
        30.0,
    )


def test_a_wildcard_address_is_not_advertised(file):
    file.write_text(TEXT.replace("127.0.0.1:8300", "0.0.0.0:8300"))
    assert load_server_plan(ServerOptions(config_paths=(str(file),)), {}).config.api_addr == ""


def test_configuration_errors_name_the_file_position_or_flag(file):
    file.write_text('storage "inmem" {}\nlistener "tcp" {\n  tls_disable = maybe?\n}\n')
    with pytest.raises(ConfigInvalid, match=rf"{file}:3:\d+: "):
        load_server_plan(ServerOptions(config_paths=(str(file),)), {})
    with pytest.raises(ConfigInvalid, match="-dev-listen-address"):
        load_server_plan(ServerOptions(dev=True, dev_listen_address="nowhere:99999999"), {})


def test_dev_server_accepts_a_configuration_file(tmp_path):
    path = tmp_path / "more.hcl"
    path.write_text('max_lease_ttl = "24h"')
    config = load_server_plan(ServerOptions(config_paths=(str(path),), dev=True), {}).config
    assert config.max_lease_ttl == 86400.0
    assert config.storage.type == "inmem"
    core_config = build_core_config(config, ServerOptions(dev=True, dev_kv_v1=True), "hvs.root")
    assert (core_config.dev_kv_version, core_config.dev_root_token) == ("1", "hvs.root")
    assert "hvs.root" not in repr(core_config)
