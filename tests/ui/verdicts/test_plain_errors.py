"""Errors whose texts Vault's clients match reach a person in plain words."""

import base64
from contextlib import closing

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import API, unique
from support.harness.clusters.cluster import SHAMIR, Cluster
from support.harness.clusters.ui_cluster import submit_share
from support.samples.ui.people import create_control_group


@pytest.fixture
def userpass(api):
    mount = unique("people")
    api.write(f"sys/auth/{mount}", type="userpass")
    api.write(f"auth/{mount}/users/ann", password="ann-pw")
    return mount


def log_in(open_tab, mount):
    tab = open_tab()
    tab.allow("status of 403")
    tab.load("?with=userpass")
    for label, text in {"Username": "ann", "Password": "ann-pw", "Mount path": mount}.items():
        tab.fill(label, text)
    tab.click("Log in")
    return tab


@pytest.mark.parametrize(
    ("is_enrolled", "message"),
    [
        (True, "This passcode is incorrect. Enter the one that your app shows now."),
        (False, "Ask an administrator to enroll"),
    ],
)
def test_rejected_passcode_is_explained(open_tab, api, userpass, is_enrolled, message):
    entity = api.write(f"auth/{userpass}/login/ann", password="ann-pw")["auth"]["entity_id"]
    method = api.write("identity/mfa/method/totp", issuer="test")["data"]["method_id"]
    if is_enrolled:
        api.write("identity/mfa/method/totp/admin-generate", method_id=method, entity_id=entity)
    api.write(f"identity/mfa/login-enforcement/{userpass}", mfa_method_ids=[method], identity_entity_ids=[entity])
    tab = log_in(open_tab, userpass)
    tab.page.get_by_label("Passcode").fill("1")
    assert not tab.page.get_by_role("status").inner_text()  # the login's warning is for API clients
    tab.click("Verify")
    expect(tab.page.get_by_role("alert")).to_contain_text(message)


def test_lockout_is_named_as_a_cause_of_a_denied_login(open_tab, api, userpass):
    for _ in range(5):
        api.send("POST", f"auth/{userpass}/login/ann", {"password": "wrong"})
    tab = log_in(open_tab, userpass)
    expect(tab.page.get_by_role("alert")).to_contain_text("locked out for a while")


@pytest.mark.parametrize(
    ("error", "message"),
    [
        ("ldap operation failed: failed to bind as user", "Check your username and password"),
        ("Vault login failed. Expired or missing OAuth state.", "This login has expired"),
        ("Vault login failed. Role could not be found", "tell an administrator this: Role could not be found"),
    ],
)
def test_rejection_by_a_directory_or_provider_is_explained(tab, error, message):
    explain = "async (message) => (await import('/ui/explanations.js')).explainLoginError({status: 400, message})"
    assert message in tab.page.evaluate(explain, error)


def test_wrong_current_password_is_explained(tab, api, userpass):
    rule = f'path "auth/{userpass}/users/ann/password" {{ capabilities = ["update"] }}'
    api.write(f"sys/policies/acl/{userpass}", policy=rule)
    api.write(f"auth/{userpass}/users/ann", token_policies=[userpass])
    tab.switch_token(api.write(f"auth/{userpass}/login/ann", password="ann-pw")["auth"]["client_token"])
    tab.allow("status of 400")
    tab.go("auth/token/lookup-self")
    for label, text in {"Current password": "wrong", "New password": "new-pw", "Repeat the password": "new-pw"}.items():
        tab.fill(label, text)
    tab.click("Change password")
    expect(tab.page.get_by_role("alert")).to_contain_text("The current password is incorrect.")


def test_approval_of_a_request_that_has_disappeared_is_explained(tab, api):
    group = create_control_group(api, '"read"')
    requester = API(api.address, group.requester)
    accessor = requester.send("GET", f"{group.mount}/data/app")[1]["wrap_info"]["accessor"]
    tab.switch_token(group.approver)
    tab.go("sys/control-group/pending")
    tab.page.get_by_role("list", name="Waiting for you").get_by_role("button", name="pprove").click()
    expect(tab.page.get_by_role("dialog")).to_be_visible()
    requester.write("sys/control-group/deny", accessor=accessor)
    tab.allow("status of 400")
    tab.click("Approve")
    expect(tab.page.get_by_role("alert")).to_contain_text("This request has expired, was withdrawn")


def test_wrong_single_share_is_explained(open_tab, tmp_path):
    with closing(Cluster(tmp_path, 1, SHAMIR, extra="ui = true\n")) as cluster:
        cluster.start(node := cluster["n0"])
        API(node.address, "").write("sys/init", secret_shares=1, secret_threshold=1)
        tab = open_tab(node.address)
        tab.allow("status of 400")
        tab.load()
        for length, message in ((20, "This is not a valid key share"), (32, "This share is wrong")):
            submit_share(tab, base64.b64encode(b"\xff" * length).decode())
            expect(tab.page.get_by_role("alert")).to_contain_text(message)
        tab.page.goto("about:blank")  # it polls the node
