"""`login -method=oidc` end to end, with a real server, a real provider and a scripted browser."""

import os
import socket
import sys
from pathlib import Path
from types import SimpleNamespace

import hvac
import pytest
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET, running_provider
from support.servers.server import Server, free_port

from strongroom_node.cli.commands import login_oidc

POLL_FAILURES = (("authorization_pending", 400), ("slow_down", 400), ("no active Vault instance found", 503))
BROWSER = """#!{python}
import ssl, sys, urllib.error, urllib.parse, urllib.request
trust = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile={ca_file!r}))
back = urllib.parse.parse_qs(urllib.parse.urlsplit(sys.argv[1]).query)["redirect_uri"][0]
for stranger in (back, back + "?state=x&code=y", back + "/x"):
    try:
        urllib.request.urlopen(stranger)
    except urllib.error.HTTPError as refused:
        assert refused.code == 400
page = urllib.request.build_opener(trust).open(sys.argv[1]).read().decode()
open({page!r}, "w").write(page)
"""


@pytest.fixture
def browser(dev_server: Server, tmp_path: Path):
    """Yield the FIFO that receives the browser's final page. The role `people` redirects to the provider."""
    page, ca_file, program = (tmp_path / name for name in ("page.html", "ca.pem", "xdg-open"))
    os.mkfifo(page)  # reading it blocks until the browser has finished
    with running_provider() as provider:
        root = hvac.Client(dev_server.address, dev_server.token)
        root.sys.enable_auth_method("oidc", path="people")
        config = {
            "oidc_discovery_url": provider.address,
            "oidc_discovery_ca_pem": provider.certificate,
            "oidc_client_id": CLIENT_ID,
            "oidc_client_secret": CLIENT_SECRET,
            "jwt_supported_algs": ["ES256"],
            "default_role": "people",
        }
        root.auth.oidc.configure(**config, path="people")
        redirect_uri = f"http://localhost:{login_oidc.DEFAULT_PORT}{login_oidc.CALLBACK_PATH}"
        root.auth.oidc.create_role("people", user_claim="email", allowed_redirect_uris=[redirect_uri], path="people")
        ca_file.write_text(provider.certificate)
        program.write_text(BROWSER.format(python=sys.executable, ca_file=str(ca_file), page=str(page)))
        program.chmod(0o755)
        yield page
        root.sys.disable_auth_method("people")
        root.adapter.close()


def test_oidc_login_stores_the_token(strongroom, dev_server: Server, browser: Path, tmp_path: Path) -> None:
    words = ("login", "-method=oidc", "-path=people", "port=0")
    outcome = strongroom(*words, VAULT_ADDR=dev_server.address, VAULT_TOKEN="", PATH=str(tmp_path))
    assert outcome.code == 0, outcome.err
    assert "token_meta_role" in outcome.out
    assert "Launching browser to:" in outcome.err
    assert "Return to your terminal to finish the login." in browser.read_text()
    assert (tmp_path / ".vault-token").read_text().startswith("hvs.")


@pytest.mark.parametrize(
    ("words", "auth_url", "message"),
    [
        (["port=none"], None, "cannot start the callback listener"),
        (["port=99999"], None, "cannot start the callback listener"),
        (["port=0"], "", "the role does not allow the redirect URI http://localhost:"),
        (["port=0"], "file:///etc/passwd", "the role does not allow the redirect URI"),
    ],
)
def test_invalid_port_or_auth_url_fails_immediately(strongroom, vault, words, auth_url, message) -> None:
    vault.add_response("PUT", "auth/oidc/oidc/auth_url", {"data": {"auth_url": auth_url}})
    outcome = strongroom("login", "-method=oidc", *words)
    assert outcome.code == 2
    assert message in outcome.err


@pytest.mark.integration
def test_form_post_callback_is_forwarded_to_the_server(strongroom, vault, tmp_path: Path) -> None:
    """The ID token is posted to the server before the login is requested, as Vault's CLI does."""
    port = free_port()
    redirect_uri = f"http://localhost:{port}{login_oidc.CALLBACK_PATH}"
    program = tmp_path / "xdg-open"
    program.write_text(
        f"#!{sys.executable}\nimport urllib.request\nurllib.request.urlopen({redirect_uri!r}, b'state=s&id_token=t').read()\n"
    )
    program.chmod(0o755)
    vault.add_response("PUT", "auth/oidc/oidc/auth_url", {"data": {"auth_url": "https://id.example/authorize?state=s"}})
    vault.add_response("POST", "auth/oidc/oidc/callback", None)
    vault.add_response("GET", "auth/oidc/oidc/callback", {"auth": {"client_token": "hvs.new"}})
    outcome = strongroom("login", "-method=oidc", f"port={port}", PATH=str(tmp_path))
    assert outcome.code == 0, outcome.err
    auth_url_request, post_request, login_request = vault.requests
    assert auth_url_request.json["redirect_uri"] == redirect_uri
    assert post_request.json == {
        "state": "s",
        "code": "",
        "id_token": "t",
        "client_nonce": auth_url_request.json["client_nonce"],
    }
    assert "id_token" not in login_request.path
    assert auth_url_request.json["client_nonce"] in login_request.path


def test_device_login_polls_until_the_server_issues_a_token(strongroom, vault, monkeypatch) -> None:
    started = {"auth_url": "https://id.example/", "user_code": "AB-CD", "state": "s", "poll_interval": "2"}
    vault.add_response("PUT", "auth/oidc/oidc/auth_url", {"data": started})
    for text, status in POLL_FAILURES:
        vault.add_response("PUT", "auth/oidc/oidc/poll", {"errors": [text]}, status)
    vault.add_response("PUT", "auth/oidc/oidc/poll", {"auth": {"client_token": "t"}})
    intervals = []
    monkeypatch.setattr(login_oidc, "time", SimpleNamespace(sleep=intervals.append, monotonic=lambda: 0.0))
    words = ("login", "-method=oidc", "-token-only", "callbackmode=device", "skip_browser=true")
    outcome = strongroom(*words, VAULT_MAX_RETRIES="0")
    assert (outcome.code, outcome.out.strip(), intervals) == (0, "t", [2, 2, 7, 7]), outcome.err
    assert "Your code is AB-CD." in outcome.err


def test_device_login_without_callbackmode_frees_its_port_before_polling(strongroom, vault, monkeypatch) -> None:
    started = {"auth_url": "https://id.example/", "user_code": "AB-CD", "state": "s", "poll_interval": "2"}
    vault.add_response("PUT", "auth/oidc/oidc/auth_url", {"data": started})
    vault.add_response("PUT", "auth/oidc/oidc/poll", {"auth": {"client_token": "t"}})
    port = free_port()

    def listen_as_another_user(_seconds):
        socket.create_server(("127.0.0.1", port)).close()

    monkeypatch.setattr(login_oidc, "time", SimpleNamespace(sleep=listen_as_another_user, monotonic=lambda: 0.0))
    outcome = strongroom("login", "-method=oidc", "-token-only", f"port={port}", "skip_browser=true")
    assert (outcome.code, outcome.out.strip()) == (0, "t"), outcome.err


@pytest.mark.parametrize(
    ("port", "uri"),
    [
        ("443", "https://vault.example:443/v1/team/auth/oidc/oidc/callback"),
        ("8200/v1/auth/sso", "https://vault.example:8200/v1/auth/sso/oidc/callback"),
    ],
)
def test_direct_callback_mode_builds_the_redirect_uri_from_the_callback_port_and_the_mount(
    strongroom, vault, port, uri
) -> None:
    vault.add_response("PUT", "auth/oidc/oidc/auth_url", {"data": {"auth_url": ""}})
    words = ("callbackmode=direct", "callbackmethod=https", "callbackhost=vault.example", f"callbackport={port}")
    assert uri in strongroom("login", "-method=oidc", *words, VAULT_NAMESPACE="team").err
