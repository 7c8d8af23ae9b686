"""The `broker` block, in the file of `run` and in the proxy's configuration."""

import json

import pytest

from strongroom_node.agent.config.load import load_config
from strongroom_node.broker.config import parse_local_config
from strongroom_node.broker.targets import Authority, PathPattern
from strongroom_node.hcl import HCLError

REQUIRED = {"host": "a.test", "secret": "secret/a", "field": "key"}
LISTENER = {"address": "127.0.0.1:8100", "ca_key_file": "ca.key"}
AUTO_AUTH = 'auto_auth { method "token_file" { config = { token_file_path = "token" } } }'
WRAPPED_AUTH = 'auto_auth { method "cert" { wrap_ttl = "1m" } sink "file" { config = { path = "a" } } }'


def format_settings(settings):
    return "\n".join(f"{name} = {json.dumps(value)}" for name, value in settings.items() if value is not None)


def format_service(name="a", **settings):
    return f'service "{name}" {{\n{format_settings(REQUIRED | settings)}\n}}\n'


@pytest.fixture
def load(tmp_path):
    def load(auto_auth=AUTO_AUTH, program="proxy", label="", **settings):
        path = tmp_path / "proxy.hcl"
        path.write_text(f"{auto_auth}\nbroker {label} {{\n{format_settings(LISTENER | settings)}\n{format_service()}}}")
        return load_config([str(path)], {}, program)

    return load


@pytest.mark.parametrize(
    ("host", "port", "pattern"),
    [
        ("A.test.", 443, PathPattern("/", is_prefix=True)),
        ("a.test:8443/*", 8443, PathPattern("/", is_prefix=True)),
        ("a.test/$", 443, PathPattern("/", is_prefix=False)),
        ("a.test/rpc/$", 443, PathPattern("/rpc/", is_prefix=False)),
        ("a.test/$*", 443, PathPattern("/$", is_prefix=True)),
        ("a.test/a$", 443, PathPattern("/a$", is_prefix=False)),
        ("a.test/Shop/*", 443, PathPattern("/Shop/", is_prefix=True)),
        ("a.test/@shop%2f*", 443, PathPattern("/@shop%2f", is_prefix=True)),
        ("a.test/graphql", 443, PathPattern("/graphql", is_prefix=False)),
    ],
)
def test_host_has_a_name_a_port_and_a_path(host, port, pattern):
    (service,) = parse_local_config(f"broker {{ {format_service(host=host)} }}")
    assert (service.authority, service.pattern) == (Authority("a.test", port), pattern)


def test_json_means_the_same_as_hcl():
    document = json.dumps({"broker": {"service": {"a": REQUIRED}}})
    assert parse_local_config(document) == parse_local_config(f"broker {{ {format_service()} }}")
    with_lists = json.dumps({"broker": [{"service": [{"a": [REQUIRED]}]}]})
    assert parse_local_config(with_lists) == parse_local_config(document)


@pytest.mark.parametrize("host", ["1.test", "3com", "a.0xz"])
def test_name_with_digits_is_no_address(host):
    assert parse_local_config(f"broker {{ {format_service(host=host)} }}")


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        *(({name: None}, f"{name} is required") for name in REQUIRED),
        *(({"field": value}, "field needs a string") for value in ("", 5, ["a"], "MARKED\n")),
        *(({"host": host}, "host must be NAME") for host in ("*.a.test", "a*", "https://a.test", "MARKED@a", "a:0")),
        *(({"host": host}, "excludes IP addresses") for host in ("127.0.0.1", "[::1]:8")),
        *(({"host": host}, "excludes IP addresses") for host in ("127.1", "2130706433", "0X7f000001", "10.0.0.256")),
        *(({"host": host}, "only at its end") for host in ("a/*/b", "a/**", "a/b?MARKED")),
        *(({"host": host}, 'host ends with "/"') for host in ("a/", "a:8443/", "a/MARKED/")),
        *(({"host": host}, "matches no request") for host in ("a/../b", "a//b", "a/b c", "a/é")),
        *(({"methods": value}, "at least one string") for value in ([], "GET")),
        *(({"methods": [value]}, "in capitals") for value in ("get", "TRACE", "*")),
        *(({"secret": value}, "no segment is empty") for value in ("a/", "a//b", "a/../sys/b")),
        *(({"env": [value]}, "env must list names") for value in ("A=MARKED", "É", "1A")),
        *(({"header": value}, "header must be") for value in ("Host", "content_length", "Connection", "a b")),
        ({"username": "a:MARKED"}, "cannot contain a colon"),
        ({"username": "a", "header": "X-Key"}, "combined with header"),
        ({"prefix": "token "}, "prefix needs header"),
        ({"prefix": " a", "header": "X-Key"}, "start with a space"),
        ({"method": ["GET"]}, '"method" is not allowed here'),
        ({"name": "a/b"}, "service's name"),
        ({"name": "*"}, "service's name"),
    ],
)
def test_invalid_service_is_rejected_without_quoting_its_values(settings, message):
    with pytest.raises(HCLError, match=message) as error:
        parse_local_config(f"broker {{ {format_service(**settings)} }}")
    assert "MARKED" not in str(error.value)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "expected one broker block"),
        ("broker\u00a0{ S }", 'u00a0" is not valid here'),
        ("broker { S }\nbroker { S }", "expected one broker block"),
        ('broker "a" { S }', r"expected broker \{"),
        ("broker { S }\nvault { }", '"vault" is not allowed'),
        ("broker { }", "at least one service"),
        ('broker { S address = "127.0.0.1:1" }', '"address" is not allowed'),
        ('broker { S service = "b" }', 'expected service "NAME"'),
        ('broker { S service = ["b"] }', 'expected service "NAME"'),
        ('broker { S }\nbroker = ["b"]', r"expected broker \{"),
        ('broker { S service { host = "b" } }', 'expected service "NAME"'),
        ('broker { service "a" { field = "a"\n field = "b" } }', "field must be set once"),
        ('broker { service "a" { field "a" { } } }', "without a label"),
        (f"broker {{ S {format_service(host='b.test')} }}", "already has this name"),
        (f"broker {{ S {format_service('b', host='A.test:443/*')} }}", "or this host"),
    ],
)
def test_invalid_file_is_rejected(text, message):
    with pytest.raises(HCLError, match=message):
        parse_local_config(text.replace(" S ", f" {format_service()} "))


@pytest.mark.parametrize("setting", ["field = MARKED", "MARKED", 'field = "a" MARKED'])
def test_syntax_error_quotes_no_value(setting):
    with pytest.raises(HCLError, match=r"At \d+:") as error:
        parse_local_config(f'broker {{ service "a" {{\n{setting}\n}} }}')
    assert "MARKED" not in str(error.value)


def test_proxy_needs_no_sink_or_listener_for_a_broker(load):
    loaded = load()
    assert (loaded.errors, loaded.notices) == ((), ())
    assert loaded.config.broker.address == Authority("127.0.0.1", 8100)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"label": '"a"'}, "expected broker {"),
        ({"address": None}, "address is required"),
        ({"address": "localhost"}, "address must be HOST:PORT"),
        ({"ca_key_file": None}, "ca_key_file is required"),
        ({"tls_cert_file": "a"}, "must be set together"),
        ({"tls_key_file": "a"}, "must be set together"),
        ({"tls_disable": True}, '"tls_disable" is not allowed'),
        ({"auto_auth": ""}, "broker requires an auto_auth block"),
        ({"auto_auth": WRAPPED_AUTH}, "cannot use a wrapped token"),
    ],
)
def test_invalid_shared_broker_is_rejected(load, settings, message):
    (error,) = load(**settings).errors
    assert message in error


def test_agent_ignores_a_broker_with_a_warning(load):
    loaded = load(program="agent")
    assert loaded.config.broker is None
    assert "broker has no effect in the agent" in str(loaded.notices[0])
