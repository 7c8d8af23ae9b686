"""Logging in and out, with each method and in several tabs, and the login page of our OIDC provider."""

import time
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest
from playwright.sync_api import expect
from support.fakes.authenticator import Authenticator
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET, running_provider
from support.harness.clients.browser import API, unique
from support.harness.namespaces import EVERYTHING
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, PEOPLE

READ_TOKEN = "import('/ui/api.js').then((api) => api.getToken())"
READ_STORAGE = "JSON.stringify([{...localStorage}, {...sessionStorage}, document.cookie])"


@pytest.fixture
def userpass(api):
    mount = unique("staff")
    api.write(f"sys/auth/{mount}", type="userpass")
    api.write(f"auth/{mount}/users/ann", password="ann-pw")
    return mount


def submit_password(tab, mount, method="userpass"):
    tab.page.get_by_label("Method").select_option(method)
    tab.page.get_by_label("Username", exact=True).fill("ann")
    tab.page.get_by_label("Password", exact=True).fill("ann-pw")
    tab.page.get_by_label("Mount path").fill(mount)
    tab.page.keyboard.press("Enter")


def is_valid(api, token):
    return API(api.address, token).send("GET", "auth/token/lookup-self")[0] == 200


def test_login_page_is_small_and_accepts_a_token(open_tab, api):
    tab = open_tab()
    responses = []
    tab.page.on("response", lambda response: responses.append(response))  # noqa: PLW0108 -- Playwright cannot wrap a builtin
    tab.page.goto(api.address, wait_until="networkidle")
    assert not [response.url for response in responses if response.url.endswith("/shell.js")]
    assert sum(int(response.headers["content-length"]) for response in responses if response.ok) <= 80_000
    field = tab.page.locator("input").first
    expect(field).to_be_focused()
    expect(tab.page.get_by_label("Token")).to_have_count(1)

    tab.allow("status of 403")
    field.fill("wrong")
    field.press("Enter")
    expect(tab.page.get_by_role("alert")).to_contain_text("invalid or expired")
    expect(field).to_have_value("wrong")

    token = api.write("auth/token/create")["auth"]["client_token"]
    field.fill(f" {token} ")
    field.press("Enter")
    expect(tab.page.locator("main")).to_contain_text("secret/")
    tab.page.get_by_label("Log out").click()
    expect(field).to_have_value("")
    assert is_valid(api, token), "a token that the user typed must survive the logout"


def test_dev_server_prints_the_url_of_the_ui(server):
    assert f"The web UI is at {server.address}/ui/" in server.log


def test_tabs_share_a_login_and_a_logout_revokes_it(open_tab, api, userpass):
    first = open_tab()
    first.load()
    submit_password(first, userpass)
    first.expect_title("Home")
    token = first.page.evaluate(READ_TOKEN)
    second = open_tab(beside=first)
    second.page.goto(f"{api.address}/ui/vault/secrets/cubbyhole/list")
    second.expect_title("cubbyhole")
    assert second.page.url == f"{api.address}/ui/#cubbyhole/"
    second.page.get_by_label("Log out").click()
    expect(first.page.get_by_label("Password", exact=True)).to_be_visible()
    assert (first.page.evaluate(READ_TOKEN), is_valid(api, token)) == ("", False)
    assert "cubbyhole" not in second.page.url


def test_redirect_to_of_the_vault_login_page_opens_only_pages_of_this_ui(open_tab, api, userpass):
    tab = open_tab()
    query = urlencode({"redirect_to": "/vault/secrets/cubbyhole/list", "with": "userpass"})
    tab.page.goto(f"{api.address}/ui/vault/auth?{query}")
    expect(tab.page.get_by_label("Method")).to_have_value("userpass")
    submit_password(tab, userpass)
    tab.expect_title("cubbyhole")
    for target in (f"{api.address}/v1/sys/health", "/vault/../../v1/sys/health"):
        tab.page.goto(f"{api.address}/ui/vault/auth?{urlencode({'redirect_to': target})}")
        tab.expect_title("Home")
        assert urlsplit(tab.page.url).path == "/ui/"


def test_a_reload_keeps_the_page_and_the_login_and_a_logout_leaves_no_token(open_tab, api, userpass):
    tab = open_tab()
    tab.load("cubbyhole/")
    submit_password(tab, userpass)
    tab.expect_title("cubbyhole")
    token = tab.page.evaluate(READ_TOKEN)
    tab.page.reload()
    tab.expect_title("cubbyhole")
    assert tab.page.evaluate(READ_TOKEN) == token
    tab.page.get_by_label("Log out").click()
    expect(tab.page.get_by_label("Method")).to_have_value("userpass")
    expect(tab.page.get_by_label("Mount path")).to_have_value(userpass)
    stored = tab.page.evaluate(READ_STORAGE)
    assert (token in stored, "ann-pw" in stored, "cubbyhole" in stored) == (False, False, False)


def test_a_root_token_is_never_stored(tab, api):
    tab.switch_token(api.token)
    assert api.token not in tab.page.evaluate(READ_STORAGE)


def test_a_tab_that_missed_the_logout_does_not_resume_the_login(open_tab, api):
    token = api.create_token('path "secret/*" { capabilities = ["list"] }')
    first = open_tab()
    first.log_in(token)
    second = open_tab(beside=first)
    second.load()
    second.expect_title("Home")
    first.allow("favicon")
    first.page.goto(f"{api.address}/ui/app.js")
    second.page.get_by_label("Log out").click()
    expect(second.page.get_by_label("Token")).to_be_visible()
    first.load()
    expect(first.page.get_by_label("Token")).to_be_visible()
    assert token not in first.page.evaluate(READ_STORAGE)


def test_server_setting_disables_storing_the_token_in_the_browser(open_tab, api):
    token = api.create_token('path "secret/*" { capabilities = ["list"] }')
    tab = open_tab()
    marked = '<meta name="disable-session-storage"><title>'
    tab.page.route(
        "**/ui/",
        lambda route: route.fulfill(content_type="text/html", body=route.fetch().text().replace("<title>", marked)),
    )
    tab.log_in(token)
    assert token not in tab.page.evaluate(READ_STORAGE)


def test_revoked_token_redirects_to_the_login_page(tab, api):
    token = api.create_token('path "secret/*" { capabilities = ["list"] }')
    tab.switch_token(token)
    tab.allow("status of 403")
    api.write("auth/token/revoke", token=token)
    # Not a click: a late request of the home page may already have ended the session, and removed the link.
    tab.page.evaluate("location.hash = 'secret/'")
    expect(tab.page.locator("main")).to_contain_text("expired or was revoked")


def test_page_of_an_ended_session_reopens_only_for_the_same_user(tab, api, userpass):
    tab.allow("status of 403")
    tab.switch_token(api.write(f"auth/{userpass}/login/ann", password="ann-pw")["auth"]["client_token"])

    def revoke_session():
        api.write("auth/token/revoke", token=tab.page.evaluate(READ_TOKEN))
        tab.page.evaluate("location.hash = 'cubbyhole/'; dispatchEvent(new Event('hashchange'))")
        tab.expect_text("expired or was revoked")

    revoke_session()
    submit_password(tab, userpass)
    tab.expect_title("cubbyhole")
    revoke_session()
    tab.page.get_by_label("Method").select_option("token")
    tab.page.get_by_label("Token").fill(api.token)
    tab.click("Log in")
    tab.expect_title("Home")


def test_ldap_login_shows_the_username(tab, api, slapd):
    mount = unique("ldap")
    api.write(f"sys/auth/{mount}", type="ldap")
    api.write(f"auth/{mount}/config", url=slapd.url, userdn=PEOPLE, binddn=ADMIN, bindpass=ADMIN_PASSWORD)
    tab.go("")
    tab.page.get_by_label("Log out").click()
    submit_password(tab, mount, "ldap")
    expect(tab.page.get_by_role("banner")).to_contain_text("ann")


def test_mfa_passcode_is_requested_after_the_password(tab, api, userpass):
    entity = api.write(f"auth/{userpass}/login/ann", password="ann-pw")["auth"]["entity_id"]
    method = api.write("identity/mfa/method/totp", issuer="test")["data"]["method_id"]
    url = api.write("identity/mfa/method/totp/admin-generate", method_id=method, entity_id=entity)["data"]["url"]
    api.write(f"identity/mfa/login-enforcement/{userpass}", mfa_method_ids=[method], identity_entity_ids=[entity])
    tab.go("")
    tab.page.get_by_label("Log out").click()
    submit_password(tab, userpass)
    tab.allow("status of 403")
    tab.page.get_by_label("Passcode").fill("1")
    tab.click("Verify")
    expect(tab.page.get_by_role("alert")).to_be_visible()
    tab.page.get_by_label("Passcode").fill(Authenticator(url, time.time).passcode())
    tab.click("Verify")
    tab.expect_title("Home")


def test_oidc_login_works_on_a_mount_with_unauth_listing_visibility(open_tab, api, request):
    mount = unique("sso")
    request.addfinalizer(lambda: api.send("DELETE", f"sys/auth/{mount}"))  # other tests would find it preselected
    with running_provider() as provider:
        api.write(f"sys/auth/{mount}", type="oidc", config={"listing_visibility": "unauth"})
        api.write(
            f"auth/{mount}/config",
            oidc_discovery_url=provider.address,
            oidc_discovery_ca_pem=provider.certificate,
            oidc_client_id=CLIENT_ID,
            oidc_client_secret=CLIENT_SECRET,
            jwt_supported_algs="ES256",
            default_role="staff",
        )
        callback = f"{api.address}/ui/vault/auth/{mount}/oidc/callback"
        api.write(f"auth/{mount}/role/staff", user_claim="sub", callback_mode="device")
        tab = open_tab(ignore_https_errors=True)
        tab.load()
        expect(tab.page.get_by_label("Method")).to_have_value(f"{mount}/")
        tab.click("Log in")
        expect(tab.page.get_by_role("alert")).to_contain_text("needs a role with callback_mode=client")
        api.write(f"auth/{mount}/role/staff", allowed_redirect_uris=[callback])
        tab.click("Log in")
        expect(tab.page.get_by_role("banner")).to_contain_text(f"{mount}-ann")
        tab.page.context.close()  # its connections would keep the provider from stopping


def test_built_in_oidc_provider_logs_a_user_in_and_redirects_only_to_the_client(open_tab, api, userpass):
    name, target = unique("wiki"), f"{api.address}/v1/sys/health"
    api.write(f"identity/oidc/client/{name}", redirect_uris=[target], assignments=["allow_all"])
    client = api.read(f"identity/oidc/client/{name}")
    page = api.send("GET", "identity/oidc/provider/default/.well-known/openid-configuration")[1][
        "authorization_endpoint"
    ]
    query = {"client_id": client["client_id"], "response_type": "code", "scope": "openid", "state": "a&b"}
    tab = open_tab()
    tab.allow("status of 400", "favicon")
    tab.page.goto(f"{page}?{urlencode({**query, 'redirect_uri': f'{api.address}/v1/sys/leader'})}")
    submit_password(tab, userpass)
    expect(tab.page.get_by_role("alert")).to_contain_text("redirect_uri is not allowed")

    tab.page.goto(f"{page}?{urlencode({**query, 'redirect_uri': target})}")  # the tab is still logged in
    tab.page.wait_for_url(f"{target}?*")
    returned = parse_qs(urlsplit(tab.page.url).query)
    assert returned["state"] == ["a&b"]
    credentials = {key: client[key] for key in ("client_id", "client_secret")}
    exchange = {"grant_type": "authorization_code", "code": returned["code"][0], "redirect_uri": target}
    assert api.write("identity/oidc/provider/default/token", **exchange, **credentials)["id_token"]


@pytest.fixture
def tenant(api):
    """A namespace with the child `c`, a KV secret, and the administrator `ann` at `auth/staff/`."""
    name = unique("team")
    api.write(f"sys/namespaces/{name}")
    api.write(f"{name}/sys/namespaces/c")
    api.write(f"{name}/sys/policies/acl/admin", policy=EVERYTHING)
    api.write(f"{name}/sys/auth/staff", type="userpass", config={"listing_visibility": "unauth"})
    api.write(f"{name}/auth/staff/users/ann", password="ann-pw", token_policies="admin")
    api.write(f"{name}/c/sys/mounts/shop", type="kv-v2")
    api.write(f"{name}/c/shop/data/db", data={"password": "x"})
    return name


def test_a_tenant_logs_in_and_picks_a_namespace(open_tab, tenant):
    tab = open_tab(bypass_csp=True)
    tab.load()
    tab.page.get_by_label("Namespace").fill(tenant)
    tab.page.keyboard.press("Tab")
    expect(tab.page.get_by_label("Method")).to_contain_text("staff/")
    submit_password(tab, "staff")
    tab.expect_title("Home")
    picker, navigation = tab.page.get_by_label("Namespace", exact=True), tab.page.get_by_role("navigation", name="Main")
    expect(picker.locator("option")).to_have_text([tenant, f"{tenant}/c"])
    expect(navigation).to_contain_text("Policies")
    for title in ("Cluster", "Backups", "Audit log"):
        expect(navigation).not_to_contain_text(title)
    picker.select_option(f"{tenant}/c")
    navigation.get_by_role("link", name="shop").click()
    tab.click("db")
    tab.expect_text("password")
    expect(picker).to_have_value(f"{tenant}/c")
    tab.check_accessibility()


def test_login_opens_the_namespace_of_the_token_and_an_unknown_namespace_is_reported(open_tab, api, tenant):
    tab = open_tab()
    tab.log_in(api.send("POST", f"{tenant}/auth/staff/login/ann", {"password": "ann-pw"})[1]["auth"]["client_token"])
    picker = tab.page.get_by_label("Namespace", exact=True)
    expect(picker).to_have_value(tenant)
    tab.allow("status of 404")
    tab.go(f"?namespace={tenant}/gone")
    tab.expect_text("namespace not found")
    picker.select_option(tenant)
    tab.expect_text("staff")


def test_user_logs_in_through_the_oidc_provider_of_a_namespace(open_tab, api, tenant):
    target, oidc = f"{api.address}/v1/sys/health", f"{tenant}/identity/oidc"
    api.write(f"{oidc}/client/wiki", redirect_uris=[target], assignments=["allow_all"])
    client = {key: api.read(f"{oidc}/client/wiki")[key] for key in ("client_id", "client_secret")}
    discovery = api.send("GET", f"{oidc}/provider/default/.well-known/openid-configuration")[1]
    query = {"client_id": client["client_id"], "response_type": "code", "scope": "openid", "redirect_uri": target}
    tab = open_tab()
    tab.allow("favicon")
    tab.page.goto(f"{discovery['authorization_endpoint']}?{urlencode({**query, 'state': 's'})}")
    submit_password(tab, "staff")
    tab.page.wait_for_url(f"{target}?*")
    (code,) = parse_qs(urlsplit(tab.page.url).query)["code"]
    path = discovery["token_endpoint"].partition("/v1/")[2]
    assert api.write(path, grant_type="authorization_code", code=code, redirect_uri=target, **client)["id_token"]


def test_takeover_hold_notice_is_shown_until_the_cluster_is_activated(open_tab, api):
    tab = open_tab()
    status = api.send("GET", "sys/seal-status")[1] | {"on_hold": True}
    tab.page.route("**/v1/sys/seal-status", lambda route: route.fulfill(json=status))
    tab.log_in(api.token)
    notice = tab.page.get_by_text("This cluster is on hold")
    expect(notice).to_be_visible()
    del status["on_hold"]
    tab.go("sys/policies/acl/root")
    expect(notice).to_have_count(0)
