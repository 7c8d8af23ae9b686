"""A false server that relays the CLI's passkey login to the real one, and sends the browser to the real page."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, quote_plus

import pytest
from support.harness.clients.browser import API
from support.harness.clients.passkey_user import PasskeyUser, create_method, enforce


class RelayHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(302)
        self.send_header("Location", self.server.real.address + self.path)
        self.end_headers()

    def do_PUT(self):
        path = self.path.removeprefix("/v1/")
        self.server.paths.append(path)
        status, body = self.server.real.send(
            "PUT", path, json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        )
        if path.endswith("/challenge"):
            body["data"]["allowed_origins"] = [self.server.origin]
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_arguments):
        pass


@pytest.fixture
def ann(open_tab, api):
    team = api.create_namespace()
    origin = api.address.replace("127.0.0.1", "localhost")
    user = PasskeyUser(open_tab(origin), team, "ann")
    method_id = create_method(team, origin)
    enforce(team, method_id)
    user.enroll_and_log_in(method_id)
    user.tab.allow("favicon")
    return user


@pytest.fixture
def relay(ann):
    with ThreadingHTTPServer(("127.0.0.1", 0), RelayHandler) as server:
        server.real = API(ann.tab.address, "", ann.admin.namespace)
        server.origin = f"http://localhost:{server.server_port}"
        server.paths = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.guarantee(label="G37")
def test_false_server_gets_no_assertion_by_redirecting_or_rewriting_the_link(ann, relay, tmp_path):
    login = ("login", "-method=userpass", "username=ann", "password=pw")
    with ann.start_command(tmp_path, *login, VAULT_ADDR=relay.origin) as (process, url):
        ann.page.goto(url)
        ann.tab.expect_text("may be impersonating this one")
        redirected = ann.page.url
        ann.page.goto(redirected.replace(f"&origin={quote_plus(relay.origin)}", ""))  # a link of 0.5.0
        ann.tab.expect_text("Your CLI is too old")

        ann.page.goto(redirected.replace(quote_plus(relay.origin), quote_plus(ann.tab.address)))
        with ann.page.expect_request("**/passkey/callback") as callback:
            ann.tab.click("Verify with passkey")
        errors = process.communicate()[1]
    assert relay.paths == ["auth/userpass/login/ann", "sys/mfa/webauthn/challenge"]
    assert "nothing was sent" in errors
    assert parse_qs(callback.value.post_data).keys() == {"state", "credential"}  # 0.5.0 would send `assertion` on
