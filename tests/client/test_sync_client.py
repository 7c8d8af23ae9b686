"""The client against a fake server: headers, redirects, retries, errors."""

import json
import os
import socket
import socketserver
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import ThreadingHTTPServer
from pathlib import Path

import pytest
from support.fakes.vault import FakeVault, running_fake

from strongroom_client.errors import APIError, ConnectionFailed, ResponseInvalid, SettingsInvalid
from strongroom_client.request import DryRun, format_curl_command
from strongroom_client.response import Response
from strongroom_client.retry import compute_retry_delay
from strongroom_client.settings import Settings, settings_from_environment
from strongroom_client.sync_client import SyncClient
from strongroom_client.transports.endpoint import Endpoint, follow_redirect


class Naps:
    def __init__(self) -> None:
        self.seconds: list[float] = []

    def __call__(self, seconds: float) -> None:
        self.seconds.append(seconds)


def client_of(vault: FakeVault, **settings: object) -> SyncClient:
    return SyncClient(Settings(address=vault.address)._replace(**settings), "hvs.secret", sleep=Naps())


def test_request_has_the_configured_headers_and_a_json_body(vault: FakeVault) -> None:
    vault.add_response("PUT", "kv/a b", {"data": {}})
    client = client_of(vault, namespace="/team/", wrap_ttl="1m0s", headers=(("Foo", "1"),))
    client.call("PUT", "/kv/a b/", {"k": "<é>"})
    request = vault.requests[0]
    assert request.path == "kv/a b"
    assert request.json == {"k": "<é>"}
    assert b"\\u003c" in request.body
    assert request.headers["X-Vault-Token"] == "hvs.secret"
    assert request.headers["X-Vault-Request"] == "true"
    assert request.headers["X-Vault-Namespace"] == "team/"
    assert request.headers["X-Vault-Wrap-TTL"] == "1m0s"
    assert request.headers["Foo"] == "1"


def test_patch_is_sent_as_a_json_merge_patch(vault: FakeVault) -> None:
    vault.add_response("PATCH", "kv/a", {})
    client_of(vault).call("PATCH", "kv/a", {"k": None})
    assert vault.requests[0].headers["Content-Type"] == "application/merge-patch+json"


def test_error_text_matches_vault(vault: FakeVault) -> None:
    vault.add_response("GET", "kv/a", {"errors": ["one", "two"]}, status=400)
    with pytest.raises(APIError) as failed:
        client_of(vault).call("GET", "kv/a")
    assert str(failed.value) == (
        f"Error making API request.\n\nURL: GET {vault.address}/v1/kv/a\nCode: 400. Errors:\n\n* one\n* two"
    )
    assert "hvs.secret" not in str(failed.value)


def test_error_response_with_only_warnings_is_reported(vault: FakeVault) -> None:
    """Vault responds this way to `vault write secret/a` on a KV v2 mount."""
    vault.add_response("PUT", "secret/a", {"data": None, "warnings": ["Use 'vault kv put'."]}, status=404)
    with pytest.raises(APIError) as failed:
        client_of(vault).call("PUT", "secret/a", {"k": 1})
    assert str(failed.value).endswith("Code: 404. Errors:\n\n* Use 'vault kv put'.")


def test_error_text_includes_the_raw_body_and_the_namespace(vault: FakeVault) -> None:
    vault.add_response("GET", "kv/a", b"<html>", status=502)
    with pytest.raises(APIError) as failed:
        client_of(vault, namespace="ns1").call("GET", "kv/a")
    assert f"Namespace: ns1/\nURL: GET {vault.address}/v1/kv/a\nCode: 502. Raw Message:\n\n<html>" in str(failed.value)


def test_redirect_is_followed_once_with_the_token_and_the_body(vault: FakeVault) -> None:
    with running_fake() as active:
        active.add_response("PUT", "kv/a", {"data": {"k": 1}})
        vault.add_response("PUT", "kv/a", status=307, Location=f"{active.address}/v1/kv/a")
        response = client_of(vault).call("PUT", "kv/a", {"x": 1})
        assert response.json() == {"data": {"k": 1}}
        assert active.requests[0].headers["X-Vault-Token"] == "hvs.secret"
        assert active.requests[0].json == {"x": 1}


@pytest.mark.parametrize("path", ["//prefix/v1/kv/a", "/v1/kv/a;", "/v1/kv/a?version=1"])
def test_redirect_keeps_the_exact_path(path: str) -> None:
    endpoint = Endpoint(Settings(address="http://standby"))
    request = follow_redirect(endpoint.build_request("GET", "kv/a", None, None, "", ""), f"http://active{path}")
    assert endpoint.resolve_target(request).origin_form == path


def test_password_in_the_address_is_sent_to_that_server_and_never_shown(vault: FakeVault) -> None:
    address = vault.address.replace("://", "://ann:p%40ss@")
    with running_fake() as active:
        vault.add_response("GET", "kv/a", status=307, Location=f"{active.address}/v1/kv/a")
        client = SyncClient(Settings(address=address), "hvs.secret")
        with pytest.raises(APIError):
            client.call("GET", "kv/a")
        assert "Authorization" not in active.requests[0].headers
    assert vault.requests[0].headers["Authorization"] == "Basic YW5uOnBAc3M="
    with pytest.raises(APIError) as refused:
        client.with_token("").call("GET", "x")
    assert vault.requests[1].headers["Authorization"] == "Basic YW5uOnBAc3M="
    with pytest.raises(SettingsInvalid) as invalid:
        SyncClient(Settings(address=f"{address}x"), "")
    for shown in (refused.value, invalid.value, client.settings.address, client.build("GET", "x").url):
        assert "127.0.0.1" in str(shown)
        assert "40ss" not in str(shown)


def test_redirect_loop_terminates(vault: FakeVault) -> None:
    vault.add_response("GET", "kv/a", status=307, Location="/v1/kv/a")
    with pytest.raises(APIError, match="not processed: the redirect to /v1/kv/a was not followed") as failed:
        client_of(vault).call("GET", "kv/a")
    assert (failed.value.status, len(vault.requests)) == (307, 2)


def test_redirects_can_be_disabled(vault: FakeVault) -> None:
    vault.add_response("GET", "kv/a", status=307, Location="/v1/kv/b")
    with pytest.raises(APIError) as failed:
        client_of(vault, disable_redirects=True).call("GET", "kv/a")
    assert (failed.value.status, len(vault.requests)) == (307, 1)


@pytest.mark.parametrize("location", ["file:///etc/passwd", "ftp://127.0.0.1/x", "http://[", "http://a:b/"])
def test_invalid_redirect_is_rejected(vault: FakeVault, location: str) -> None:
    vault.add_response("GET", "kv/a", status=307, Location=location)
    with pytest.raises(ConnectionFailed, match="invalid redirect location"):
        client_of(vault).call("GET", "kv/a")


def test_redirect_from_https_to_http_is_rejected() -> None:
    request = SyncClient(Settings(address="https://vault.example:8200"), "s.token").build("GET", "kv/a")
    with pytest.raises(ConnectionFailed, match="protocol downgrade"):
        follow_redirect(request, "http://vault.example:8200/v1/kv/a")


@pytest.mark.parametrize("status", [412, 429, 500, 502, 503])
def test_retryable_status_is_retried_with_backoff(vault: FakeVault, status: int) -> None:
    vault.add_response("GET", "kv/a", {"errors": ["wait"]}, status=status)
    vault.add_response("GET", "kv/a", {"errors": ["wait"]}, status=status)
    vault.add_response("GET", "kv/a", {"data": {}})
    naps = Naps()
    client = SyncClient(Settings(address=vault.address, retries_max=2), "t", sleep=naps)
    assert client.call("GET", "kv/a").status == 200
    assert naps.seconds == [1.0, 1.5]


@pytest.mark.parametrize("status", [400, 403, 501])
def test_permanent_error_is_not_retried(vault: FakeVault, status: int) -> None:
    vault.add_response("GET", "kv/a", {"errors": ["no"]}, status=status)
    with pytest.raises(APIError):
        client_of(vault, retries_max=2).call("GET", "kv/a")
    assert len(vault.requests) == 1


def test_retries_are_disabled_by_default(vault: FakeVault) -> None:
    vault.add_response("GET", "kv/a", {"errors": ["sealed"]}, status=503)
    with pytest.raises(APIError):
        client_of(vault).call("GET", "kv/a")
    assert len(vault.requests) == 1


def closed_port() -> int:
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        return int(sock.getsockname()[1])


def test_refused_connection_is_reported_in_the_format_of_vault() -> None:
    port = closed_port()
    naps = Naps()
    client = SyncClient(Settings(address=f"http://127.0.0.1:{port}", retries_max=1), "t", sleep=naps)
    with pytest.raises(ConnectionFailed) as failed:
        client.call("PUT", "kv/a", {})
    assert str(failed.value) == (
        f'Put "http://127.0.0.1:{port}/v1/kv/a": dial tcp 127.0.0.1:{port}: connect: connection refused'
    )
    assert naps.seconds == [1.0]


def test_https_request_to_a_plaintext_server_is_reported(vault: FakeVault) -> None:
    client = SyncClient(Settings(address=vault.address.replace("http:", "https:")), "t")
    with pytest.raises(ConnectionFailed, match="server gave HTTP response to HTTPS client") as failed:
        client.call("GET", "kv/a")
    assert str(failed.value).endswith(f"; for a development server: export VAULT_ADDR={vault.address}")


class HangingUp(socketserver.BaseRequestHandler):
    """Respond as a TLS listener does to bytes that are not a handshake."""

    def handle(self) -> None:
        self.request.recv(1000)


def test_plaintext_request_to_a_tls_server_is_reported() -> None:
    with socketserver.TCPServer(("127.0.0.1", 0), HangingUp) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        place = f"127.0.0.1:{server.server_address[1]}"
        with pytest.raises(ConnectionFailed) as failed:
            SyncClient(Settings(address=f"http://{place}"), "t").call("GET", "kv/a")
    assert str(failed.value).endswith(f"EOF; if this port speaks TLS, the address is https://{place}")


@pytest.mark.parametrize("address", ["127.0.0.1:8200", "localhost:8200", "vault.example.com"])
def test_address_without_a_scheme_is_reported(address: str) -> None:
    with pytest.raises(SettingsInvalid, match="http:// or https:// is missing"):
        SyncClient(Settings(address=address), "t")


@pytest.mark.parametrize(
    ("address", "subject"),
    [
        ("localhost:8200", '"localhost:8200"'),
        ("https://ann:MARKED@vault.test:MARKED", '"vault.test"'),
        ("https://ann:a@MARKED@vault.test:82OO", '"vault.test"'),
        ("https://ann:MARKED", "the address"),
        ("hvs.MARKED", "the address"),
        ("p@MARKED", "the address"),
    ],
)
def test_invalid_address_error_quotes_only_the_host(address: str, subject: str) -> None:
    with pytest.raises(SettingsInvalid) as raised:
        SyncClient(Settings(address=address), "t")
    assert str(raised.value).startswith(f"failed to create client: parse {subject}: ")
    assert "MARKED" not in str(raised.value)


class UnixServer(socketserver.UnixStreamServer, ThreadingHTTPServer):
    def server_bind(self) -> None:
        socketserver.UnixStreamServer.server_bind(self)
        self.server_name, self.server_port = "localhost", 0

    def get_request(self) -> tuple[socket.socket, tuple[str, int]]:
        connection, _ = self.socket.accept()
        return connection, ("unix", 0)


def test_request_is_sent_over_a_unix_socket(tmp_path: Path) -> None:
    path = str(tmp_path / "vault.sock")
    with running_fake(UnixServer, server_address=path) as fake:
        fake.add_response("GET", "sys/health", {"sealed": False})
        response = SyncClient(Settings(address=f"unix://{path}"), "t").call("GET", "sys/health")
        assert response.json() == {"sealed": False}


def test_dry_run_sends_no_request_unless_ignore_dry_run_is_set(vault: FakeVault) -> None:
    vault.add_response("GET", "a", {"data": {}})
    client = SyncClient(Settings(address=vault.address), "hvs.secret", is_dry_run=True)
    client.call("GET", "a", ignore_dry_run=True)
    with pytest.raises(DryRun) as shown:
        client.call("PUT", "kv/$HOME/`x`", {"v": "it's"})
    assert len(vault.requests) == 1
    text = format_curl_command(shown.value.request, "vault")
    assert text == (
        'curl -X PUT -H "X-Vault-Request: true" -H "X-Vault-Token: $(vault print token)" '
        f'-d \'{{"v":"it\'"\'"\'s"}}\' "{vault.address}/v1/kv/%24HOME/%60x%60"'
    )


def test_shell_characters_in_headers_are_escaped_in_the_curl_command(vault: FakeVault) -> None:
    client = SyncClient(Settings(address=vault.address, headers=(("Foo", '"$(id)`'),)), "", is_dry_run=True)
    with pytest.raises(DryRun) as shown:
        client.call("GET", "a")
    assert '-H "Foo: \\"\\$(id)\\`"' in format_curl_command(shown.value.request, "vault")


@pytest.mark.parametrize("body", [b"not json", b"[1]", b"[" * 100_000, b'{"a":' + b"9" * 5000 + b"}"])
def test_malformed_response_raises_response_invalid(vault: FakeVault, body: bytes) -> None:
    vault.add_response("GET", "a", body)
    with pytest.raises(ResponseInvalid):
        client_of(vault).call("GET", "a").json()


@pytest.mark.parametrize("body", [b"", b"raw"])
def test_body_shorter_than_its_content_length_is_rejected(body: bytes) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as executor:
        client = SyncClient(Settings(address=f"http://127.0.0.1:{listener.getsockname()[1]}"), "")
        call = executor.submit(client.call, "GET", "a")
        with listener.accept()[0] as connection:
            connection.recv(65536)
            connection.sendall(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 9\r\n\r\n" + body)
        with pytest.raises(ResponseInvalid, match="truncated"):
            call.result()


@pytest.mark.parametrize("token", ["a\nb", "a\r\nX-Evil: 1", "a\x00"])
def test_token_cannot_inject_headers(vault: FakeVault, token: str) -> None:
    with pytest.raises(SettingsInvalid, match="non-printable") as failed:
        SyncClient(Settings(address=vault.address), token)
    assert token not in str(failed.value)


@pytest.mark.parametrize("settings", [{"namespace": "a\r\nb"}, {"headers": (("Foo", "a\nb"),)}])
def test_settings_cannot_inject_headers(vault: FakeVault, settings: dict[str, object]) -> None:
    with pytest.raises(SettingsInvalid):
        client_of(vault, **settings)


@pytest.mark.parametrize("address", ["127.0.0.1:8200", "http://", "file:///x", "http://[::1", "http://a:b", ""])
def test_invalid_address_is_rejected(address: str) -> None:
    with pytest.raises(SettingsInvalid, match="failed to create client: parse"):
        SyncClient(Settings(address=address), "t")


def test_settings_are_read_from_the_environment() -> None:
    settings = settings_from_environment(
        {"VAULT_ADDR": "http://v", "BAO_ADDR": "http://b", "VAULT_SKIP_VERIFY": "1", "VAULT_CLIENT_TIMEOUT": "5s"}
        | {"VAULT_MAX_RETRIES": "3", "VAULT_NAMESPACE": "n", "VAULT_MFA": "m:1"},
    )
    assert settings.address == "http://b"
    assert settings.skip_verify
    assert settings.timeout_seconds == 5.0
    assert settings.retries_max == 3
    assert settings.headers == (("X-Vault-MFA", "m:1"),)
    assert "m:1" not in repr(settings)


def test_trailing_newlines_in_environment_variables_are_ignored() -> None:
    variables = {"ADDR": "https://v:8200 ", "CACERT": "/ca.pem", "SKIP_VERIFY": "true", "CLIENT_KEY": ""}
    settings = settings_from_environment({f"VAULT_{name}": f"{value}\r\n" for name, value in variables.items()})
    assert (settings.address, settings.ca_cert) == ("https://v:8200", "/ca.pem")
    assert (settings.skip_verify, settings.client_key) == (True, "")


@pytest.mark.parametrize("name", ["VAULT_SKIP_VERIFY", "VAULT_CLIENT_TIMEOUT", "VAULT_MAX_RETRIES"])
def test_unparsable_environment_variable_is_rejected(name: str) -> None:
    with pytest.raises(SettingsInvalid, match="could not parse"):
        settings_from_environment({name: "maybe"})


def test_request_is_sent_through_an_http_proxy(vault: FakeVault) -> None:
    vault.add_response("GET", "kv/a", {"data": {"k": 1}})
    client = SyncClient(Settings(address="http://vault.invalid:1234", proxy=vault.address), "t")
    assert client.call("GET", "kv/a").json() == {"data": {"k": 1}}
    assert vault.requests[0].target == "http://vault.invalid:1234/v1/kv/a"


def test_reprs_contain_no_secret(vault: FakeVault) -> None:
    vault.add_response("GET", "a", {"data": {"k": "hidden"}})
    client = client_of(vault)
    response = client.call("GET", "a")
    assert "hidden" not in repr(response)
    assert "hidden" not in repr(response.envelope())
    assert "hvs.secret" not in repr(client.build("GET", "a"))
    assert "hvs.secret" not in repr(client)
    assert json.loads(response.body)["data"]["k"] == "hidden"
    assert os.environ.get("VAULT_TOKEN", "") != "hvs.secret"


DATED = {"Date": "Sun, 20 Dec 2026 10:00:00 GMT"}


@pytest.mark.parametrize(
    ("status", "headers", "seconds"),
    [
        (429, {"Retry-After": "7"}, 7.0),
        (503, {"retry-after": " 30 "}, 30.0),
        (429, {**DATED, "Retry-After": "Sun, 20 Dec 2026 10:00:12 GMT"}, 12.0),
        (429, {**DATED, "Retry-After": "Sun, 20 Dec 2026 09:00:00 GMT"}, 0.0),
        (429, {"Retry-After": "9" * 5000}, 3600.0),
        (429, {"Retry-After": "soon"}, 1.0),
        (429, {}, 1.0),
        (500, {"Retry-After": "7"}, 1.0),
    ],
)
def test_retry_delay_follows_retry_after(status: int, headers: dict[str, str], seconds: float) -> None:
    assert compute_retry_delay(0, Response(status, headers, b"")) == seconds


def test_wrap_endpoint_gets_a_default_wrap_ttl(vault: FakeVault) -> None:
    vault.add_response("PUT", "sys/wrapping/wrap", {"data": {}})
    client_of(vault).call("PUT", "sys/wrapping/wrap", {"a": "b"})
    client_of(vault, wrap_ttl="30s").call("PUT", "/sys/wrapping/wrap", {"a": "b"})
    assert [request.headers["X-Vault-Wrap-TTL"] for request in vault.requests] == ["5m", "30s"]


def test_keep_alive_reuses_a_connection_and_reopens_it_after_the_server_closed_it() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve() -> None:
            for requests in (2, 1):
                with listener.accept()[0] as connection, connection.makefile("rb") as stream:
                    for _ in range(requests):
                        while stream.readline().strip():
                            pass
                        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n%d" % requests)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        client = SyncClient(Settings(f"http://127.0.0.1:{listener.getsockname()[1]}"))
        with client.keep_alive():
            assert [client.call("GET", "a").body for _ in range(3)] == [b"2", b"2", b"1"]
        thread.join()
