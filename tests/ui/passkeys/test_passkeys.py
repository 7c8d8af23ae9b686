"""Passkeys and TOTP self-enrollment on one node, in a namespace."""

import signal
import time

import pytest
from playwright.sync_api import expect
from support.fakes.authenticator import Authenticator
from support.harness.clients.browser import API
from support.harness.clients.passkey_user import ACCOUNT, WEBAUTHN, PasskeyUser, create_method, enforce
from support.samples.ui.people import HOSTILE, create_person

TOTP = "identity/mfa/method/totp"
LOGIN = ("login", "-method=userpass", "username=ann", "password=pw")


@pytest.fixture
def team(api):
    return api.create_namespace()


@pytest.fixture
def origin(api):
    return api.address.replace("127.0.0.1", "localhost")


@pytest.fixture
def ann(open_tab, team, origin):
    return PasskeyUser(open_tab(origin), team, "ann")


@pytest.fixture
def checked_ann(open_tab, team, origin):
    """Ann in a tab that can check accessibility."""
    return PasskeyUser(open_tab(origin, bypass_csp=True), team, "ann")


@pytest.fixture
def method(team, origin):
    method_id = create_method(team, origin)
    enforce(team, method_id)
    return method_id


def list_names(user, method_id):
    return {key["name"] for key in user.admin.read(f"{WEBAUTHN}/{method_id}/entities/{user.entity_id}")["passkeys"]}


def test_invited_person_adds_a_passkey_and_logs_in_to_the_ui_and_the_cli(ann, team, method, tmp_path):
    secret, urls = ann.invite(method), []
    ann.page.on("request", lambda request: urls.append(request.url))
    ann.tab.load(f"{ACCOUNT}?namespace={team.namespace}&method={method}&invitation={secret}")
    ann.tab.expect_text("Log in to add your passkey")
    assert secret not in ann.page.url
    ann.submit_password()
    ann.create_passkey(HOSTILE)
    ann.tab.click("Verify with passkey")
    expect(ann.page.get_by_role("table", name="Passkeys")).to_contain_text(HOSTILE)
    assert not [url for url in urls if secret in url]

    token = ann.run_command(tmp_path, LOGIN[0], "-token-only", *LOGIN[1:])
    assert API(team.address, token, team.namespace).read(ACCOUNT)["entity_id"] == ann.entity_id


def test_administrator_creates_the_method_invites_and_removes_a_lost_passkey(checked_ann, open_tab, team, origin):
    ann, admin = checked_ann, open_tab(bypass_csp=True)
    admin.log_in(team.token, f"identity/mfa/login-enforcement/?namespace={team.namespace}")
    admin.click("Add passkeys")
    expect(admin.page.get_by_label("Host name")).to_have_value("localhost")
    expect(admin.page.get_by_label("Allowed origins")).to_have_value(origin)
    admin.check_accessibility()
    admin.click("Create")
    expect(admin.page.get_by_role("table", name="Methods")).to_contain_text("passkeyPasskey")
    (method_id,) = team.send("LIST", WEBAUTHN)[1]["data"]["keys"]
    enforce(team, method_id)
    admin.go(f"identity/mfa/login-enforcement/staff?namespace={team.namespace}")
    admin.expect_text("1 person cannot log in until enrolled")
    admin.click("Invite ann")
    admin.page.get_by_label("Reveal invitation link").click()
    link = admin.page.locator("dialog pre").inner_text()
    admin.check_accessibility()
    admin.click("Done")

    ann.page.goto(link)
    ann.submit_password()
    ann.tab.expect_text("Name of the new passkey")
    ann.tab.check_accessibility()
    ann.create_passkey("Laptop")
    ann.tab.expect_text("Your passkey was added")
    ann.tab.check_accessibility()

    admin.go(f"identity/entity/id/{ann.entity_id}?namespace={team.namespace}")
    admin.click("Invite")
    admin.click("Done")
    admin.expect_text("An invitation expires")
    admin.check_accessibility()
    admin.click("Revoke invitation")
    admin.expect_status("Revoked the invitation")
    admin.click("Remove Laptop")
    admin.click("Remove")
    admin.expect_text("not enrolled in a required MFA method")
    assert not list_names(ann, method_id)


def test_person_adds_renames_and_removes_passkeys_with_an_existing_one(checked_ann, team, method):
    ann = checked_ann
    ann.enroll_and_log_in(method)
    ann.tab.go(f"{ACCOUNT}?namespace={team.namespace}")
    ann.tab.click("Add a passkey")
    ann.page.get_by_label("Name of the new passkey").fill("Spare")
    ann.tab.click("Confirm with existing passkey")
    ann.tab.click("Create passkey")
    ann.expect_alert("already has one of your passkeys")
    ann.tab.check_accessibility()
    ann.replace_device()
    ann.tab.click("Create passkey")
    ann.tab.click("Rename Spare")
    ann.page.get_by_label("Name", exact=True).fill("Main")
    ann.tab.click("Rename")
    expect(ann.page.get_by_label("Remove Main")).to_be_visible()
    ann.tab.check_accessibility()
    ann.tab.click("Remove Key")
    ann.tab.click("Remove")
    ann.tab.expect_status("Removed the passkey")
    assert list_names(ann, method) == {"Main"}
    ann.log_out()
    ann.log_in_with_passkey()


def test_first_passkey_is_added_with_a_passcode_after_totp_self_enrollment(checked_ann, team, origin):
    ann = checked_ann
    totp = team.write(TOTP, issuer="test", method_name="phone", enable_self_enrollment=True)["data"]["method_id"]
    method_id = create_method(team, origin, enrollment_method_ids=[totp])
    enforce(team, method_id, totp)
    ann.open(ACCOUNT)
    ann.submit_password()
    expect(ann.page.get_by_role("img", name="QR code")).to_be_visible()
    ann.tab.check_accessibility()
    ann.page.get_by_label("Reveal setup key").click()
    key = ann.page.locator(".people-code pre").inner_text()
    app = Authenticator(f"otpauth://totp/a?secret={key}&issuer=a&period=30&digits=6&algorithm=SHA1", time.time)
    ann.page.get_by_label("Passcode").fill(app.passcode())
    ann.tab.click("Verify")
    ann.tab.click("Add a passkey")
    ann.tab.allow("status of 403")
    ann.page.get_by_label("Passcode").fill("1")
    ann.create_passkey("Laptop")
    ann.expect_alert("incorrect")
    ann.page.get_by_label("Passcode").fill(app.passcode(steps=1))
    ann.tab.click("Create passkey")
    ann.tab.expect_status("Added the passkey")
    ann.log_out()
    ann.log_in_with_passkey()


def test_login_explains_a_failed_prompt_an_ip_address_and_an_unsupported_browser(ann, api, origin, method):
    ann.enroll_and_log_in(method)
    ann.log_out()
    ann.submit_password()
    ann.set_verified(is_verified=False)
    ann.tab.click("Verify with passkey")
    ann.expect_alert("canceled or timed out")
    for script, message in (
        ("delete window.PublicKeyCredential", "does not support passkeys"),
        ("Object.defineProperty(window, 'isSecureContext', { value: false })", "Passkeys need HTTPS"),
    ):
        ann.page.evaluate(f"() => {{ {script} }}")
        ann.tab.click("Verify with passkey")
        ann.expect_alert(message)
    ann.tab.address = api.address
    ann.open()
    ann.submit_password()
    ann.tab.click("Verify with passkey")
    ann.expect_alert(f"not an IP address. Open {origin}/ui/ instead")


def test_cli_login_ends_on_cancel_and_on_interrupt(checked_ann, method, tmp_path):
    ann = checked_ann
    ann.enroll_and_log_in(method)
    ann.tab.allow("favicon")
    with ann.start_command(tmp_path, *LOGIN) as (process, url):
        ann.page.goto(url.replace("port=", "port=1@localhost:"))
        ann.tab.expect_text("This link does not work")
        ann.page.goto(url)
        ann.tab.expect_text("wants to log in as you")
        ann.tab.check_accessibility()
        ann.tab.click("Cancel")
        assert "canceled in the browser" in process.communicate()[1]
    with ann.start_command(tmp_path, *LOGIN) as (process, _):
        process.send_signal(signal.SIGINT)
        assert "Traceback" not in process.communicate()[1]
        assert process.returncode == 130
    assert not (tmp_path / ".vault-token").exists()


def test_approval_is_confirmed_with_a_passkey_in_the_ui_and_the_cli(ann, team, method, tmp_path):
    team.write("sys/mounts/kv", type="kv")
    team.write("sys/policies/acl/ann", policy='path "sys/control-group/authorize" { capabilities = ["update"] }')
    team.write("identity/group", name="security", member_entity_ids=[ann.entity_id])
    factor = 'factor "review" { identity { group_names = ["security"]\n approvals = 1 } }'
    rule = f'capabilities = ["create"]\n control_group {{ require_passkey = true\n {factor} }}'
    requester = API(team.address, create_person(team, "bo", f'path "kv/*" {{ {rule} }}')[1], team.namespace)
    held = [requester.write("kv/first", a="1")["wrap_info"]]
    ann.enroll_and_log_in(method)
    ann.tab.go(f"sys/control-group/pending?namespace={team.namespace}")
    ann.tab.click("Approve")
    expect(ann.page.get_by_role("dialog")).to_contain_text("needs your passkey")
    ann.tab.click("Approve")
    ann.tab.expect_status("The request can run now")

    held.append(requester.write("kv/second", a="1")["wrap_info"])
    ann.run_command(tmp_path, *LOGIN)
    assert "can now be run" in ann.run_command(tmp_path, "approval", "approve", held[1]["accessor"])
    for wrap_info in held:
        requester.write("sys/wrapping/unwrap", token=wrap_info["token"])
    assert team.read("kv/first") == team.read("kv/second") == {"a": "1"}


def test_request_with_mfa_methods_is_confirmed_in_the_ui_and_the_cli(checked_ann, team, method, tmp_path):
    ann = checked_ann
    team.write("sys/mounts/kv", type="kv-v2")
    team.write("kv/data/a%20b", data={"password": "old"})
    rule = 'capabilities = ["read", "update", "list"]\n mfa_methods = ["passkey"]'
    team.write("sys/policies/acl/ann", policy=f'path "kv/data/*" {{ {rule} }}')
    ann.enroll_and_log_in(method)
    ann.tab.allow("status of 403")
    ann.page.keyboard.press("Shift")  # only what the user has just done may prompt
    ann.page.evaluate(f"location.hash = 'kv/a%20b?namespace={team.namespace}'")
    dialog = ann.page.get_by_role("dialog", name="Verify your identity")
    expect(dialog).to_contain_text("read kv/")
    ann.tab.check_accessibility()
    ann.tab.click("Cancel")
    ann.tab.expect_text("This page needs a second factor")
    ann.tab.click("Try again")
    ann.tab.click("Verify")
    ann.tab.expect_text("password")

    ann.run_command(tmp_path, *LOGIN)
    ann.run_command(tmp_path, "kv", "put", "kv/a b", "password=new")
    assert ann.run_command(tmp_path, "kv", "get", "-field=password", "kv/a b") == "new"
    team.write("sys/policies/acl/ann", policy=f'path "kv/*" {{ {rule} }}')
    assert "a b" in ann.run_command(tmp_path, "kv", "list", "kv")
