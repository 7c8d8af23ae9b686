"""The checks of a plugin's file, environment, handshake, output and responses, without a process."""

import asyncio
import base64
import json
import os
import ssl
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs
from support.fakes.plugin import install_script

from strongroom_node.plugin_host import handshake, logs, process
from strongroom_node.plugin_host.backend import messages, paths, responses
from strongroom_node.plugin_host.binary import HostSettings, PluginBinary, open_verified
from strongroom_node.plugin_host.errors import TEXT_CHARACTERS_MAX, PluginFailed, PluginUnavailable
from strongroom_node.system.openapi.external import parse_document

BINARY = PluginBinary("fake", "secret", "fake", "")


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"sha256": "0" * 64}, "checksums did not match"),
        ({"command": "missing"}, "No such file"),
        ({"command": "link"}, "symbolic link"),
        ({"command": "plain"}, "not executable"),
        ({"command": "fifo"}, "not a regular file"),
        ({"command": "."}, "not a regular file"),
        ({"command": ".."}, "outside of configured plugin directory"),
        ({"command": "./fake"}, "directly in plugin_directory"),
    ],
)
def test_only_a_regular_file_with_the_registered_checksum_is_opened(tmp_path, change, reason):
    binary, settings = install_script(tmp_path, "text"), HostSettings(str(tmp_path))
    (tmp_path / "link").symlink_to("link")
    (tmp_path / "plain").write_text("text")
    os.mkfifo(tmp_path / "fifo")
    os.close(open_verified(settings, binary))
    with pytest.raises(PluginUnavailable, match=reason):
        open_verified(settings, replace(binary, **change))


@pytest.mark.parametrize(
    ("target", "reason"),
    [
        ("fake", ""),
        ("{root}/plugins/fake", ""),
        ("{root}/alias/fake", ""),
        ("../plugins/fake", ""),
        ("..data/fake", ""),  # as in a Kubernetes volume
        ("../plugins2/fake", "outside of configured plugin directory"),
        ("exit/fake", "outside of configured plugin directory"),
        ("shared/fake", "writable by other users"),
    ],
)
def test_link_is_followed_only_within_the_plugin_directory(tmp_path, target, reason):
    for name in ("plugins", "plugins2", "plugins/v1", "plugins/shared"):
        (tmp_path / name).mkdir(0o755)
        binary = replace(install_script(tmp_path / name, "text"), command="link")
    (tmp_path / "plugins/shared").chmod(0o777)
    links = {"alias": "plugins", "plugins/..data": "v1", "plugins/exit": "../plugins2", "plugins/link": target}
    for name, destination in links.items():
        (tmp_path / name).symlink_to(destination.format(root=tmp_path))
    with pytest.raises(PluginUnavailable, match=reason) if reason else nullcontext():
        os.close(open_verified(HostSettings(str(tmp_path / "alias"), file_permissions=0o755), binary))


@pytest.mark.parametrize("name", ["fake", "."])
def test_file_and_directory_need_the_configured_owner_and_permissions(tmp_path, monkeypatch, name):
    binary, settings = install_script(tmp_path, "text"), HostSettings(str(tmp_path), file_permissions=0o775)
    (tmp_path / name).chmod(0o775)
    os.close(open_verified(settings, binary))
    (tmp_path / name).chmod(0o757)
    with pytest.raises(PluginUnavailable, match="writable by other users"):
        open_verified(settings, binary)
    monkeypatch.setattr(os, "geteuid", lambda: 4242)
    with pytest.raises(PluginUnavailable, match="plugin_file_uid"):
        open_verified(replace(settings, file_uid=4243), binary)


def test_plugin_inherits_the_locations_of_libraries_and_client_files_but_no_credentials():
    locations = dict.fromkeys(("LD_LIBRARY_PATH", "TNS_ADMIN", "HOME", "PATH"), "/opt")
    credentials = dict.fromkeys(("VAULT_TOKEN", "AWS_SECRET_ACCESS_KEY", "PGPASSWORD"), "secret")
    environment = handshake.build_environment(BINARY, locations | credentials, "/d", "")
    assert environment.items() >= locations.items()
    assert "secret" not in environment.values()


def test_catalog_entry_cannot_override_the_handshake_environment_variables():
    binary = replace(BINARY, env=("PLUGIN_CLIENT_CERT=other", "LANG=de", "A=b=c"))
    environment = handshake.build_environment(binary, {"LANG": "C", "https_proxy": "p"}, "/d", "ours")
    assert environment.items() >= {"PLUGIN_CLIENT_CERT": "ours", "LANG": "de", "A": "b=c", "https_proxy": "p"}.items()


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("1|4|unix|/d/s|grpc|{}", "protocol version"),
        ("1|5|unix|/d/s|netrpc|{}", "protocol version"),
        ("1|5|tcp|/d/s|grpc|{}", "Unix socket"),
        ("1|5|unix|/d/../s|grpc|{}", "Unix socket"),
        ("1|5|unix|/d/s|grpc|", "certificate"),
    ],
)
def test_handshake_is_rejected_for_a_wrong_protocol_socket_directory_or_certificate(line, reason):
    der = ssl.PEM_cert_to_DER_cert(handshake.generate_credentials().certificate)
    encoded, environment = base64.b64encode(der).decode().rstrip("="), handshake.build_environment(BINARY, {}, "/d", "")
    assert handshake.parse_handshake(f"1|5|unix|/d/s|grpc|{encoded}".encode(), BINARY, environment) == ("/d/s", der)
    with pytest.raises(handshake.HandshakeInvalid, match=reason):
        handshake.parse_handshake(line.format(encoded).encode(), BINARY, environment)


@pytest.mark.parametrize("is_server", [False, True])
def test_tls_context_trusts_only_the_certificate_of_the_plugin(is_server):
    der = ssl.PEM_cert_to_DER_cert(handshake.generate_credentials().certificate)
    context = handshake.create_tls_context(handshake.generate_credentials(), der, is_server=is_server)
    assert (context.verify_mode, context.get_ca_certs(binary_form=True)) == (ssl.CERT_REQUIRED, [der])


async def test_plugin_log_output_is_sanitized_truncated_and_rate_limited(monkeypatch):
    monkeypatch.setattr(logs, "time", type("Stopped", (), {"monotonic": lambda: 1.0}))
    output = logs.PluginLog("fake")
    with capture_logs() as records:
        await output.relay("stderr", b'{"@level":"warn","@message":"a\\n\\u001b[2J","plugin":"other"}\n[ERROR] sp')
        await output.relay("stderr", b"lit\n" + b"x" * 50_000 + b"\n" + b"flood\n" * 1000)
        await output.relay("stderr", b"flood\n" * 1000)
    assert [(record["log_level"], record["plugin"], record["text"]) for record in records[:3]] == [
        ("warning", "fake", "a \ufffd[2J plugin=other"),
        ("error", "fake", "[ERROR] split"),
        ("info", "fake", "x" * TEXT_CHARACTERS_MAX),
    ]
    assert [record["event"] for record in records[logs.LINES_PER_SECOND_MAX :]] == ["dropping plugin output"]


@pytest.mark.parametrize(
    ("pattern", "matching", "others"),
    [
        ("login", ["login"], ["login/", "login/a", "logins", "a/login", ""]),
        ("login/*", ["login/", "login/a/b"], ["login", "logins/a"]),
        ("log*", ["log", "login/a"], ["lo", "a/log"]),
        ("a/+/b", ["a/x/b"], ["a/b", "a/x/y/b", "a/x/b/c"]),
        ("+/open*", ["x/open", "x/opened/y"], ["open", "x/ope"]),
        ("*", ["", "a/b"], []),
    ],
)
def test_special_path_patterns_match_as_in_vault(pattern, matching, others):
    assert [path for path in matching + others if paths.matches_special_path(pattern, path)] == matching


@pytest.mark.parametrize(
    "data",
    [
        {"http_status_code": 101},
        {"http_status_code": "200"},
        {"http_status_code": 200, "http_content_type": "a\r\nSet-Cookie: b"},
        {"http_status_code": 200, "http_raw_body": 7},
        {"http_status_code": 200, "http_raw_cache_control": "a\nb"},
    ],
)
def test_invalid_raw_response_is_rejected(data):
    with pytest.raises(PluginFailed):
        responses.build_response("fake", messages.PluginResponse(), data)


@pytest.mark.parametrize("fields", [{"num_uses": -1}, {"token_type": 9}, {"alias": messages.PluginAlias()}])
def test_invalid_auth_response_from_a_plugin_is_rejected(fields):
    with pytest.raises(PluginFailed):
        responses.build_login("fake", messages.PluginAuth(**fields))


@pytest.mark.parametrize("document", [None, [], {"paths": {"/a": 1}}, {"paths": {"/a": {"get": 1}}}])
def test_malformed_openapi_document_yields_no_paths(document):
    assert parse_document(json.dumps(document).encode()) == ({}, {})


@pytest.mark.parametrize("url", ["/../sys/seal", "/a/%2E%2e/b", "/..\\sys"])
def test_openapi_path_cannot_escape_its_mount(url):
    items, _ = parse_document(json.dumps({"paths": {url: {"post": {}}, "/a/{name}": {"post": {}}}}).encode())
    assert list(items) == ["/a/{name}"]


def test_plugin_read_is_marked_as_having_side_effects_unless_it_is_a_list_or_its_path_supports_delete():
    listing = {"get": {"parameters": [{"name": "list"}]}}
    items = {"/creds/{n}": {"get": {}, "post": {}}, "/roles/{n}": {"get": {}, "delete": {}}, "/roles/": listing}
    parsed, _ = parse_document(json.dumps({"paths": items}).encode())
    assert [url for url, item in parsed.items() if "x-strongroom-side-effects" in item] == ["/creds/{n}"]


async def test_timeout_distinguishes_waiting_for_a_slot_from_a_plugin_that_does_not_respond(monkeypatch):
    async def hang(*_arguments):
        await asyncio.Event().wait()

    monkeypatch.setattr(process, "CONCURRENT_CALLS_MAX", 1)
    plugin = process.PluginProcess(BINARY, lambda _: None)
    plugin.is_running = True
    monkeypatch.setattr(plugin, "_channel", SimpleNamespace(call=hang))
    monkeypatch.setattr(plugin, "_start_health_check", lambda _: None)
    with pytest.raises(PluginFailed, match="did not respond"):
        await plugin.call("method", None, object, "", 0)
    slot_holder = asyncio.create_task(plugin.call("method", None, object, "", 3600))
    await asyncio.sleep(0)
    with pytest.raises(PluginUnavailable, match="call slots, and was not sent"):
        await plugin.call("method", None, object, "", 0)
    slot_holder.cancel()
    await asyncio.wait([slot_holder])
