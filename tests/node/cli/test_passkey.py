"""Commands that need a passkey, with a scripted server and browser. tests/ui/passkeys has the real ones."""

import http.client
import socket
import threading
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
from support.fakes.passkey import SoftwarePasskey, encode

from strongroom_node.cli.commands import passkey

LOGIN = ("login", "-method=userpass", "username=ann", "password=pw")
PASSKEY = {"type": "webauthn", "id": "m-1", "name": "key"}
PUSH = {"type": "duo", "id": "m-2"}
CHALLENGE = "sys/mfa/webauthn/challenge"
ORIGIN = "http://localhost:8200"
OPTIONS = {"challenge": "c", "rpId": "localhost"}
ASSERTION = SoftwarePasskey(ORIGIN).get(OPTIONS)


class ScriptedBrowser:
    """Posts `fields` to the listener that a link names, after a post with another state."""

    def __init__(self):
        self.fields = {"credential": ASSERTION}
        self.urls = []
        self.threads = []

    def open(self, url, _environment):
        self.urls.append(url)
        if self.fields:
            self.threads.append(threading.Thread(target=self._post, args=(dict(parse_qsl(url.partition("#?")[2])),)))
            self.threads[-1].start()
        return bool(self.fields)

    def _post(self, link):
        for fields in ({"state": "other", "credential": "forged"}, {"state": link["state"], **self.fields}):
            connection = http.client.HTTPConnection("127.0.0.1", int(link["port"]))
            connection.request("POST", passkey.CALLBACK_PATH, urlencode(fields))
            connection.getresponse().read()
            connection.close()


@pytest.fixture
def browser(monkeypatch):
    scripted = ScriptedBrowser()
    monkeypatch.setattr(passkey, "open_browser", scripted.open)
    monkeypatch.setattr(passkey, "DEFAULT_PORT", 0)
    yield scripted
    for thread in scripted.threads:
        thread.join()


def add_challenge(vault, origin=ORIGIN, options=OPTIONS):
    vault.add_response("PUT", CHALLENGE, {"data": {"options": options, "allowed_origins": [origin]}})


def require_login_mfa(vault, *methods):
    requirement = {"mfa_request_id": "r-1", "mfa_constraints": {"staff": {"any": methods}}}
    vault.add_response("PUT", "auth/userpass/login/ann", {"auth": {"mfa_requirement": requirement}})
    vault.add_response("PUT", "sys/mfa/validate", {"auth": {"client_token": "hvs.new"}})


def deny_without_mfa(vault, method, path, hints):
    message = f"permission denied: this path requires MFA; send {hints} in X-Vault-MFA, or with -mfa"
    vault.add_response(method, path, {"errors": [message]}, 403)


def test_login_prefers_a_passkey_and_uses_another_port_if_the_default_is_taken(strongroom, vault, browser, monkeypatch):
    require_login_mfa(vault, PUSH, PASSKEY)
    add_challenge(vault)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        monkeypatch.setattr(passkey, "DEFAULT_PORT", taken.getsockname()[1])
        outcome = strongroom(*LOGIN)
    assert outcome.code == 0, outcome.err
    assert vault.requests[-1].json == {"mfa_request_id": "r-1", "mfa_payload": {"m-1": [ASSERTION]}}
    (url,) = browser.urls
    assert urlsplit(url)._replace(fragment="").geturl() == f"{ORIGIN}/ui/vault/passkey"
    assert "r-1" not in url


def test_login_without_a_passkey_uses_the_other_method_or_explains_how_to_enroll(strongroom, vault, browser):
    vault.add_response("PUT", CHALLENGE, {"errors": ["no passkey is enrolled for this method"]}, 400)
    require_login_mfa(vault, PASSKEY, PUSH)
    require_login_mfa(vault, PASSKEY)
    assert strongroom(*LOGIN).code == 0
    assert vault.requests[-1].json["mfa_payload"] == {"m-2": []}
    assert "you have no passkey yet" in strongroom(*LOGIN).err
    assert not browser.urls


@pytest.mark.parametrize(
    ("fields", "message"),
    [({}, "within five minutes"), ({"error": "canceled"}, "canceled"), ({"credential": "a,b:1"}, "canceled")],
)
def test_login_fails_without_an_assertion(strongroom, vault, browser, monkeypatch, fields, message):
    require_login_mfa(vault, PASSKEY)
    add_challenge(vault)
    browser.fields = fields
    if not fields:
        monkeypatch.setattr(passkey, "CALLBACK_TIMEOUT_SECONDS", 0)
    outcome = strongroom(*LOGIN)
    assert (outcome.code, len(vault.requests)) == (2, 2)
    assert message in outcome.err
    assert browser.urls[0] in outcome.err


@pytest.fixture(params=["login", "approval", "request"])
def command(request, vault):
    """A command for each purpose, which the server accepts after a challenge."""
    if request.param == "login":
        require_login_mfa(vault, PASSKEY)
        return LOGIN
    if request.param == "request":
        deny_without_mfa(vault, "GET", "a/b", "key:ASSERTION")
        vault.add_response("GET", "a/b", {"data": {"c": "d"}})
        return ("read", "a/b")
    methods = [{"id": "m-1", "passkeys": [{}], "allowed_origins": [ORIGIN]}]
    vault.add_response("GET", "sys/mfa/webauthn/passkeys", {"data": {"methods": methods}})
    vault.add_response("PUT", "sys/control-group/authorize", {"errors": ["this approval needs a passkey"]}, 403)
    vault.add_response("PUT", "sys/control-group/authorize", {"data": {"approved": True}})
    return ("approval", "approve", "accessor")


@pytest.mark.guarantee(label="G37")
@pytest.mark.parametrize("signed_origin", [ORIGIN, "http://real.localhost:8200", "http://localhost:82000"])
def test_assertion_reaches_only_the_server_at_whose_origin_it_was_signed(
    strongroom, vault, browser, command, signed_origin
):
    add_challenge(vault)
    assertion = SoftwarePasskey(signed_origin).get(OPTIONS)
    browser.fields = {"credential": assertion}
    outcome = strongroom(*command)
    is_sent = any(assertion in f"{request.body}{request.headers}" for request in vault.requests)
    is_honest = signed_origin == ORIGIN
    assert (is_sent, outcome.code == 0, "impersonating" not in outcome.err) == (is_honest,) * 3, outcome.err


@pytest.mark.parametrize("content", [b"\xff", b"[]", b"{}", b'{"response": {"clientDataJSON": 1}}'])
def test_malformed_assertion_is_not_sent(strongroom, vault, browser, content):
    require_login_mfa(vault, PASSKEY)
    add_challenge(vault)
    browser.fields = {"credential": encode(content)}
    assert "nothing was sent" in strongroom(*LOGIN).err
    assert len(vault.requests) == 2


@pytest.mark.parametrize("options", [{"rpId": "real.localhost"}, {"rpId": "host"}, {}, None])
def test_challenge_for_another_relying_party_opens_no_browser(strongroom, vault, browser, command, options):
    add_challenge(vault, options=options)
    assert "passkeys of another host" in strongroom(*command).err
    assert not browser.urls


def test_server_cannot_get_an_assertion_for_another_host(strongroom, vault, browser):
    require_login_mfa(vault, PASSKEY)
    add_challenge(vault, "https://vault.example")
    assert "set VAULT_ADDR to" in strongroom(*LOGIN).err
    assert not browser.urls


@pytest.mark.parametrize(
    ("address", "allowed", "selected"),
    [
        ("https://v.example:8200", ["https://v.example", "https://v.example:8200"], "https://v.example:8200"),
        ("https://V.example:8200", ["https://a.example", "https://v.example"], "https://v.example"),
        ("http://127.0.0.1:8200", [ORIGIN], ORIGIN),
        ("https://evil.v.example", ["https://v.example"], ""),
        ("http://v.example", ["https://v.example"], ""),
        ("https://evil.example", ["https://v.example\\@evil.example"], ""),
        ("https://v.example", ["file://v.example"], ""),
    ],
)
def test_origin_has_the_host_name_of_the_server(address, allowed, selected):
    assert passkey.select_origin(address, allowed) == selected


@pytest.mark.parametrize(
    ("command", "method", "operation"),
    [("read", "GET", "read"), ("list", "GET", "list"), ("delete", "DELETE", "delete")],
)
def test_request_is_repeated_with_the_assertion_and_the_other_factors(
    strongroom, vault, browser, command, method, operation
):
    path = "a/b"
    target = f"{path}?list=true" if command == "list" else path
    deny_without_mfa(vault, method, target, "key:ASSERTION")
    vault.add_response(method, target, {"data": {"keys": ["c"]}})
    add_challenge(vault)
    outcome = strongroom(command, "-mfa=phone:123456", path)
    assert outcome.code == 0, outcome.err
    _, challenge, repeated = vault.requests
    assert challenge.json == {"method_id": "key", "purpose": "request", "operation": operation, "path": path}
    assert repeated.headers["X-Vault-MFA"] == f"phone:123456,key:{ASSERTION}"


@pytest.mark.parametrize(
    ("flags", "hints"), [(["-non-interactive"], "key:ASSERTION"), ([], "key:ASSERTION,a:PASSCODE")]
)
def test_request_that_cannot_be_completed_opens_no_browser(strongroom, vault, browser, flags, hints):
    deny_without_mfa(vault, "GET", "a/b", hints)
    outcome = strongroom("read", *flags, "a/b")
    assert (outcome.code, browser.urls) == (2, [])
    assert "A passkey is confirmed in the browser" in outcome.err


def test_non_interactive_login_prints_the_requirement_and_opens_no_browser(strongroom, vault, browser):
    require_login_mfa(vault, PASSKEY)
    assert "mfa_constraint_staff_webauthn_id" in strongroom("login", "-non-interactive", *LOGIN[1:]).out
    assert (len(vault.requests), browser.urls) == (1, [])
