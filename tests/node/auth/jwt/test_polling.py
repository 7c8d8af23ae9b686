"""OIDC logins in the callback modes `direct` and `device`."""

import asyncio
import base64
import re
from functools import partial
from types import SimpleNamespace
from urllib.parse import parse_qs

import pytest

from strongroom_node.auth.jwt import oidc, poll_limiter, state
from strongroom_node.auth.jwt.provider import DiscoveryDocument, ProviderClient
from strongroom_node.auth.jwt.record import Config
from strongroom_node.sdk.errors import BadRequest, DecisionPending, PermissionDenied, TooManyRequests, UpstreamFailed
from strongroom_node.sdk.web import WebResponse

SERVER = "https://vault.example/v1/auth/oidc/oidc/callback"


async def write_role(mount, mode, **fields):
    role = {"user_claim": "email", "callback_mode": mode, "allowed_redirect_uris": SERVER}
    await mount.request("update", "role/people", role | fields)


async def start(mount, mode, **fields):
    await write_role(mount, mode, **fields)
    body = {"redirect_uri": SERVER, "client_nonce": "mine"}
    return (await mount.request("update", "oidc/auth_url", body, address="192.0.2.7")).data


async def poll(mount, started, nonce="mine", address="192.0.2.7"):
    body = {"state": started["state"], "client_nonce": nonce}
    return (await mount.request("update", "oidc/poll", body, address=address)).login


async def visit(mount, provider, started, operation="read", **fields):
    callback = await asyncio.to_thread(provider.browse, started["auth_url"])
    return (await mount.request(operation, "oidc/callback", callback | fields, address="198.51.100.1")).raw


async def submit(mount, page, operation="read", **fields):
    form = dict(re.findall(r'name="(state|code|confirmation)" value="([^"]*)"', page.body.decode()))
    return (await mount.request(operation, "oidc/callback", form | fields, address="198.51.100.1")).raw


async def test_device_login_completes_once_after_the_user_allows_it(oidc_mount, provider):
    started = await start(oidc_mount, "device", allowed_redirect_uris="")
    assert (started["poll_interval"], started["user_code"] in started["auth_url"]) == ("5", True)
    for provider.demands_slow_down, message in ((False, "authorization_pending"), (True, "slow_down")):
        with pytest.raises(DecisionPending, match=f"^{message}$"):
            await poll(oidc_mount, started)
        oidc_mount.clock.advance(5)
    assert not oidc_mount.engine.view.walk(state.STATE_PREFIX)
    packed = base64.urlsafe_b64decode(started["state"] + "==")
    assert not any(code.encode() in packed for code in provider.devices)
    provider.decisions[started["user_code"]] = True
    assert (await poll(oidc_mount, started)).alias == "ann@example.org"
    with pytest.raises(BadRequest, match="Expired or missing"):
        await poll(oidc_mount, started)


@pytest.mark.parametrize(
    ("is_allowed", "claims", "message"),
    [
        (False, {}, "authorization failed: access_denied"),
        (True, {"aud": "another-client"}, "aud"),
        (True, {"iss": "https://other.example"}, "iss"),
        (True, {"email": "bob@example.org"}, "claim"),
    ],
)
async def test_device_login_fails_if_denied_or_with_wrong_claims(oidc_mount, provider, is_allowed, claims, message):
    started = await start(oidc_mount, "device", bound_claims={"email": "ann@example.org"})
    provider.decisions[started["user_code"]], provider.claims = is_allowed, claims
    with pytest.raises(BadRequest, match=message):
        await poll(oidc_mount, started)


async def log_in_with_device(mount, provider):
    started = await start(mount, "device")
    provider.decisions[started["user_code"]] = True
    return await poll(mount, started)


@pytest.mark.parametrize(("method", "rejected_count"), [("client_secret_post", 0), ("client_secret_basic", 1)])
async def test_device_login_finds_the_auth_method_that_its_client_is_registered_for(
    mount, provider, method, rejected_count
):
    provider.document = {"token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"]}
    provider.client_auth_method = method
    await mount.configure(provider)
    assert (await log_in_with_device(mount, provider)).alias == "ann@example.org"
    assert (provider.requests.count("/device"), provider.requests.count("/token")) == (1 + rejected_count, 1)


@pytest.mark.parametrize("supported", [None, ("client_secret_basic",), ("client_secret_basic", "client_secret_post")])
@pytest.mark.parametrize("expected", ["Authorization", "client_id client_secret", "Authorization client_id"])
@pytest.mark.parametrize("rejection", [b'{"error":"invalid_request"}', b'{"error":"unauthorized_client"}', b"Denied"])
async def test_device_flow_finds_where_the_provider_reads_the_client(monkeypatch, supported, expected, rejection):
    attempts = []

    async def respond(_method, url, *, headers, body, **_options):
        attempts.append(url)
        if {*headers, *parse_qs(body.decode())} & {"Authorization", "client_id", "client_secret"} != {
            *expected.split()
        }:
            return WebResponse(400, {}, rejection)
        if url == "token":
            return WebResponse(400, {}, b'{"error":"authorization_pending"}')
        return WebResponse(200, {}, b'{"device_code":"d","user_code":"u","verification_uri":"https://idp.test"}')

    monkeypatch.setattr("strongroom_node.auth.jwt.provider.send_request", respond)
    methods = {"token_endpoint_auth_methods_supported": supported} if supported else {}
    metadata = DiscoveryDocument(issuer="", jwks_uri="", token_endpoint="token", **methods)
    config = Config(oidc_client_id="id", oidc_client_secret="secret", state_key=b"")
    client = ProviderClient(config)
    assert (await client.authorize_device(metadata, "openid", "verifier"))[0].user_code == "u"
    assert await client.poll_device(metadata, "d") == {"error": "authorization_pending"}
    assert attempts.count("token") == 1
    client_on_another_node = ProviderClient(config)
    assert await client_on_another_node.poll_device(metadata, "d") == {"error": "authorization_pending"}


async def test_public_device_client_sends_its_secret_only_in_browser_logins(oidc_mount, provider):
    provider.requires_public_device_client = True
    with pytest.raises(UpstreamFailed, match=r"invalid_client; .* set oidc_public_device_client"):
        await start(oidc_mount, "device")
    await oidc_mount.configure(provider, oidc_public_device_client=True)
    assert (await oidc_mount.body("read", "config"))["oidc_public_device_client"] is True
    assert (await log_in_with_device(oidc_mount, provider)).alias == "ann@example.org"
    started = await start(oidc_mount, "direct", oidc_disable_confirmation=True)
    await visit(oidc_mount, provider, started)
    assert (await poll(oidc_mount, started)).alias == "ann@example.org"


async def test_mount_without_a_client_secret_supports_only_device_logins(mount, provider):
    provider.requires_public_device_client = True
    with pytest.raises(BadRequest, match="needs 'oidc_client_id'"):
        await mount.configure(provider, oidc_public_device_client=True, oidc_client_id="", oidc_client_secret="")
    await mount.configure(provider, oidc_public_device_client=True, oidc_client_secret="")
    assert (await log_in_with_device(mount, provider)).alias == "ann@example.org"
    with pytest.raises(BadRequest, match="only roles with callback_mode=device"):
        await start(mount, "direct")


@pytest.mark.parametrize(("fields", "interval"), [({}, 5), ({"poll_interval": 20}, 20)])
async def test_device_polls_within_the_interval_do_not_reach_the_provider(oidc_mount, provider, fields, interval):
    started = await start(oidc_mount, "device", **fields)
    other = await start(oidc_mount, "device", **fields)
    errors = await asyncio.gather(*(poll(oidc_mount, started) for _ in range(50)), return_exceptions=True)
    assert sorted(map(str, errors)) == ["authorization_pending"] + ["slow_down"] * 49
    assert provider.requests.count("/token") == 1
    for login, seconds, message in (
        (other, 0, "pending"),
        (started, interval - 3, "slow_down"),
        (started, 3, "pending"),
    ):
        oidc_mount.clock.advance(seconds)
        with pytest.raises(BadRequest, match=message):
            await poll(oidc_mount, login)


@pytest.mark.parametrize(("status", "body"), [(503, {"error": "overloaded"}), (400, {}), (200, [])])
async def test_device_poll_reports_an_unusable_response_as_a_provider_failure(oidc_mount, monkeypatch, status, body):
    started = await start(oidc_mount, "device")

    async def respond(*_arguments, **_options):
        return SimpleNamespace(status=status, json=lambda: body)

    monkeypatch.setattr("strongroom_node.auth.jwt.provider.send_request", respond)
    with pytest.raises(UpstreamFailed, match=f"returned status {status}"):
        await poll(oidc_mount, started)


async def test_device_logins_above_the_limit_do_not_reach_the_provider(oidc_mount, provider, monkeypatch):
    monkeypatch.setattr(poll_limiter, "STARTS_PER_ADDRESS_MAX", 1)
    monkeypatch.setattr(poll_limiter, "STARTS_MAX", 2)
    await start(oidc_mount, "device")
    start_from = partial(oidc_mount.request, "update", "oidc/auth_url", {"client_nonce": "mine"})
    with pytest.raises(TooManyRequests):
        await start_from(address="192.0.2.7")
    await start_from(address="192.0.2.8")
    request_count = len(provider.requests)
    with pytest.raises(TooManyRequests):
        await start_from(address="192.0.2.9")
    assert len(provider.requests) == request_count
    oidc_mount.clock.advance(poll_limiter.START_WINDOW_SECONDS)
    assert (await start_from(address="192.0.2.7")).data["user_code"]


def test_one_ipv6_host_cannot_use_up_the_device_logins_of_a_mount(monkeypatch):
    monkeypatch.setattr(poll_limiter, "STARTS_PER_ADDRESS_MAX", 1)
    limiter = poll_limiter.StartLimiter()
    for address in ("2001:db8::1", "2001:db8:0:1::1", "::ffff:192.0.2.1", "::ffff:192.0.2.2"):
        limiter.count_start(address, 0)
    with pytest.raises(TooManyRequests):
        limiter.count_start("2001:db8::ffff:2", 0)


def test_poll_limiter_is_bounded_and_survives_a_clock_that_goes_back(monkeypatch):
    monkeypatch.setattr(poll_limiter, "LOGINS_MAX", 2)
    limiter = poll_limiter.PollLimiter()
    assert [limiter.admit(login_id, 5, 100) for login_id in (b"a", b"b", b"c")] == [True, True, False]
    assert limiter.admit(b"c", 5, 105)
    assert limiter.admit(b"c", 5, 50)


@pytest.mark.parametrize(("path", "error"), [("", BadRequest), ("/token", UpstreamFailed)])
async def test_device_login_fails_if_the_provider_lacks_the_device_grant(mount, provider, path, error):
    provider.document = {"device_authorization_endpoint": path and provider.address + path}
    await mount.configure(provider)
    with pytest.raises(error, match="device"):
        await start(mount, "device")


@pytest.mark.parametrize("fields", [{"verification_uri": "file:///etc/passwd"}, {"user_code": "\x1b[2J"}])
async def test_device_flow_rejects_an_unsafe_verification_uri_or_user_code_from_the_provider(
    oidc_mount, monkeypatch, fields
):
    await start(oidc_mount, "device")

    async def respond(*_arguments):
        return {"device_code": "d", "user_code": "u", "verification_uri": "https://id.example/"} | fields

    monkeypatch.setattr(ProviderClient, "_post_form", respond)
    with pytest.raises(UpstreamFailed, match="invalid verification URI or code"):
        await start(oidc_mount, "device")


async def test_login_in_direct_callback_mode_needs_user_confirmation_and_completes_only_once(oidc_mount, provider):
    started = await start(oidc_mount, "direct", poll_interval=2, token_bound_cidrs="192.0.2.0/24")
    assert started["poll_interval"] == "2"
    page = await visit(oidc_mount, provider, started, code='"><script>')
    assert b"<b>192.0.2.7</b>" in page.body
    assert b"<script>" not in page.body
    with pytest.raises(DecisionPending, match=r"^authorization_pending$"):
        await poll(oidc_mount, started)
    assert (await submit(oidc_mount, await visit(oidc_mount, provider, started))).status == 200
    provider.user = {"sub": "bob", "email": "bob@example.org"}
    assert (await submit(oidc_mount, await visit(oidc_mount, provider, started))).status == 400
    with pytest.raises(BadRequest, match="invalid client_nonce"):
        await poll(oidc_mount, started, nonce="")
    with pytest.raises(PermissionDenied):
        await poll(oidc_mount, started, address="192.0.3.7")
    assert (await poll(oidc_mount, started)).alias == "ann@example.org"
    with pytest.raises(BadRequest, match="Expired or missing"):
        await poll(oidc_mount, started)


async def test_client_that_started_a_direct_login_cannot_confirm_it_for_the_user(oidc_mount, provider):
    started = await start(oidc_mount, "direct")
    own_page = await visit(oidc_mount, provider, started)
    users_callback = await asyncio.to_thread(provider.browse, started["auth_url"])
    for fields in ({}, {"confirmation": "true"}):
        assert b"Confirm login" in (await submit(oidc_mount, own_page, code=users_callback["code"], **fields)).body
    with pytest.raises(DecisionPending, match=r"^authorization_pending$"):
        await poll(oidc_mount, started)


async def test_direct_callback_mode_supports_the_form_post_response_mode(mount, provider):
    await mount.configure(provider, oidc_response_mode="form_post")
    started = await start(mount, "direct")
    started["auth_url"] = started["auth_url"].replace("&response_mode=form_post", "")
    page = await visit(mount, provider, started, "update")
    assert b'method="post"' in page.body
    await submit(mount, page, "update")
    assert await poll(mount, started)


@pytest.mark.parametrize("fields", [{"error": "Call 555-0100"}, {"code": "forged"}])
async def test_failed_direct_callback_stores_nothing(oidc_mount, provider, fields):
    started = await start(oidc_mount, "direct", oidc_disable_confirmation=True)
    page = await visit(oidc_mount, provider, started, **fields)
    assert (page.status, b"555-0100" in page.body) == (400, False)
    assert not oidc_mount.engine.view.walk(state.STATE_PREFIX)


async def test_confirmed_login_fails_if_its_role_changes_and_its_oidc_state_is_deleted_on_expiry(oidc_mount, provider):
    started = await start(oidc_mount, "direct", oidc_disable_confirmation=True)
    await visit(oidc_mount, provider, started)
    await write_role(oidc_mount, "direct", bound_subject="bob")
    with pytest.raises(BadRequest, match="changed during the login"):
        await poll(oidc_mount, started)
    oidc_mount.clock.advance(state.STATE_TTL_SECONDS)
    await oidc.run_periodic_cleanup(oidc_mount.engine)
    assert not oidc_mount.engine.view.walk(state.STATE_PREFIX)


async def test_oidc_state_is_accepted_only_in_the_callback_mode_of_its_role(oidc_mount):
    started = await start(oidc_mount, "device")
    with pytest.raises(BadRequest, match="callback_mode"):
        await oidc_mount.finish({"state": started["state"], "code": "c", "client_nonce": "mine"})
    await write_role(oidc_mount, "client")
    with pytest.raises(BadRequest, match="callback_mode"):
        await poll(oidc_mount, started)


@pytest.mark.parametrize("mode", ["direct", "device"])
async def test_polling_mode_requires_a_client_nonce(oidc_mount, mode):
    await write_role(oidc_mount, mode)
    with pytest.raises(BadRequest, match="missing client_nonce"):
        await oidc_mount.start_login(SERVER)


@pytest.mark.parametrize("fields", [{"callback_mode": "other"}, {"poll_interval": -1}, {"poll_interval": 600}])
async def test_invalid_callback_setting_is_rejected(mount, fields):
    with pytest.raises(BadRequest, match=next(iter(fields))):
        await write_role(mount, "direct", **fields)


@pytest.mark.parametrize("method", ["client_secret_basic", "client_secret_post"])
async def test_device_login_uses_pkce_once_the_provider_enforces_it(oidc_mount, provider, method):
    provider.client_auth_method = method
    logins = []
    for provider.requires_device_pkce in (False, True, True):
        provider.requests.clear()
        logins.append(await start(oidc_mount, "device"))
    assert provider.requests.count("/device") == 1
    for started in logins:
        provider.decisions[started["user_code"]] = True
        assert (await poll(oidc_mount, started)).alias == "ann@example.org"


@pytest.mark.parametrize("code", [b"server_error", b"temporarily_unavailable"])
async def test_error_code_of_an_outage_is_not_reported_as_a_denial(oidc_mount, monkeypatch, code):
    async def respond(*_arguments, **_options):
        return WebResponse(400, {}, b'{"error":"%b"}' % code)

    started = await start(oidc_mount, "device")
    monkeypatch.setattr("strongroom_node.auth.jwt.provider.send_request", respond)
    with pytest.raises(UpstreamFailed, match=code.decode()):
        await poll(oidc_mount, started)
