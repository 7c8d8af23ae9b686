"""The pages of people, of the caller's account, and of AppRole."""

import re
import shlex
import time
from dataclasses import replace

import pytest
from playwright.sync_api import expect
from support.fakes.authenticator import Authenticator
from support.harness.clients.browser import API, unique
from support.harness.clients.ui_commands import run_command
from support.samples.ui.people import create_person

TOTP = "identity/mfa/method/totp"


def test_adding_a_person_overwrites_no_existing_user_and_is_rolled_back_if_it_fails(tab, api):
    name, group = unique("person"), unique("external")
    api.write("identity/group", name=group, type="external")
    tab.go("identity/entity")
    tab.page.get_by_label("Logs in with").select_option("auth/userpass/")
    for label, text in {"Name": name, "Username": "alice", "Password": "other"}.items():
        tab.fill(label, text)
    tab.click("Add person")
    tab.expect_text("The login alice already belongs to Alice Moreno")
    tab.fill("Username", name)
    tab.fill("Groups", group)
    tab.page.get_by_role("option", name=group).click()
    tab.click("Add person")
    tab.expect_text("is an external group")
    assert api.read(f"identity/entity/name/{name}") is api.read(f"auth/userpass/users/{name}") is None


@pytest.mark.parametrize("is_name_taken", [False, True])
def test_first_person_is_offered_the_password_login_and_can_change_only_their_own(tab, open_tab, api, is_name_taken):
    team = api.create_namespace()
    other_rules = 'path "auth/*" { capabilities = ["update"] }'
    if is_name_taken:
        team.write("sys/policies/acl/own-password", policy=other_rules)
    tab.go(f"identity/entity?namespace={team.namespace}")
    tab.click("Enable an auth method")
    tab.page.get_by_role("link", name="Username and password").click()
    tab.click("Enable")
    tab.expect_title("Add a person")
    for label, text in {"Name": "Ann Lee", "Username": "Ann", "Password": "first"}.items():
        tab.fill(label, text)
    tab.click("Add person")
    tab.expect_title("Ann Lee")
    assert (team.read("sys/policies/acl/own-password")["policy"] == other_rules) == is_name_taken

    team.write("auth/userpass/users/anna", password="first")
    ann = replace(team, token=team.write("auth/userpass/login/ann", password="first")["auth"]["client_token"])
    for username, status in (("ann", 204), ("anna", 403)):
        passwords = {"password": "second", "current_password": "first"}
        assert ann.send("POST", f"auth/userpass/users/{username}/password", passwords)[0] == status
    login = open_tab()
    login.load(f"?namespace={team.namespace}")
    expect(login.page.get_by_label("Method")).to_have_value("userpass/")


def test_canceled_enrollment_leaves_no_secret_and_the_person_can_enroll_on_the_account_page(tab, api):
    name = unique("phone")
    method = api.write(TOTP, issuer="Example", method_name=name)["data"]["method_id"]
    rules = {"status": "read", "generate": "update", "verify": "update"}
    policy = "\n".join(f'path "{TOTP}/{path}" {{ capabilities = ["{verb}"] }}' for path, verb in rules.items())
    entity, token = create_person(api, unique("Ann"), policy)
    tab.go(f"identity/entity/id/{entity}")
    tab.click(f"Enroll in {name}")
    with tab.page.expect_response("**/admin-destroy"):
        tab.click("Close")
    assert api.send("LIST", f"{TOTP}/{method}/entities")[0] == 404

    tab.switch_token(token)
    tab.page.locator(".topbar .account").click()
    tab.click("Password and MFA")
    with tab.page.expect_response("**/totp/generate") as generated:
        tab.click(f"Enroll in {name}")
    tab.allow("status of 400")
    tab.page.get_by_label("Passcode from the app").fill("1")
    tab.click("Test and finish")
    expect(tab.page.get_by_role("alert")).to_contain_text("incorrect")
    app = Authenticator(generated.value.json()["data"]["url"], time.time)
    tab.page.get_by_label("Passcode from the app").fill(app.passcode())
    tab.click("Test and finish")
    tab.expect_status("Enrolled your device")
    assert api.send("LIST", f"{TOTP}/{method}/entities")[1]["data"]["keys"] == [entity]


def test_user_changes_their_password_on_the_account_page(tab, api):
    name = unique("user")
    api.write(
        f"sys/policies/acl/{name}", policy=f'path "auth/userpass/users/{name}/password" {{ capabilities = ["update"] }}'
    )
    api.write(f"auth/userpass/users/{name}", password="old", token_policies=name)
    tab.switch_token(api.write(f"auth/userpass/login/{name}", password="old")["auth"]["client_token"])
    tab.go("auth/token/lookup-self")
    tab.expect_text(f"{name} (userpass)")
    for label in ("New password", "Repeat the password"):
        tab.fill(label, "new")
    tab.fill("Current password", "old")
    tab.click("Change password")
    tab.expect_status("Changed the password")
    assert api.write(f"auth/userpass/login/{name}", password="new")["auth"]["client_token"]


def test_person_page_asks_for_the_current_password_only_for_the_callers_own_user(tab, api):
    name = unique("user")
    rules = 'path "identity/*" { capabilities = ["read"] }\npath "auth/userpass/*" { capabilities = ["update"] }'
    api.write(f"sys/policies/acl/{name}", policy=rules)
    logins = {}
    for user in (name, f"{name}-other"):
        api.write(f"auth/userpass/users/{user}", password="old", token_policies=name)
        logins[user] = api.write(f"auth/userpass/login/{user}", password="old")["auth"]
    tab.switch_token(logins[name]["client_token"])
    for user, auth in logins.items():
        tab.go(f"identity/entity/id/{auth['entity_id']}")
        tab.click("Set password")
        dialog = tab.page.get_by_role("dialog")
        for label in ("New password", "Repeat the password"):
            dialog.get_by_label(label).fill("new")
        if user == name:
            dialog.get_by_label("Current password").fill("old")
        tab.click("Set password")
        expect(dialog).to_have_count(0)
        assert api.write(f"auth/userpass/login/{user}", password="new")["auth"]["client_token"]


@pytest.mark.parametrize(
    ("folder", "fields", "text"),
    [
        ("auth/token/roles", {"orphan": True}, "Its tokens stop working"),
        ("auth/userpass/users", {"password": "a"}, "tokens and leased secrets are revoked"),
    ],
)
def test_dialog_says_what_the_deletion_of_a_role_or_user_ends_and_offers_no_undo(tab, api, folder, fields, text):
    path = f"{folder}/{unique('ended')}"
    api.write(path, **fields)
    tab.go(path)
    tab.click("Delete")
    expect(tab.page.get_by_role("dialog")).to_contain_text(text)


def test_commands_on_the_approle_page_log_an_application_in_without_the_agent(tab, api, tmp_path):
    name = unique("app")
    api.write(f"auth/approle/role/{name}", token_policies=[name])
    tab.go(f"auth/approle/role/{name}")
    tab.click("New secret ID")
    for file in ("role-id", "secret-id"):
        with tab.page.expect_download() as download:
            tab.click(f"Download {file}")
        download.value.save_as(tmp_path / file)
    commands = "\n".join(
        tab.page.locator("main pre", has_text=re.compile("strongroom (unwrap|write)")).all_text_contents()
    )
    output = run_command(api, tmp_path, f"cd {shlex.quote(str(tmp_path))}; unset VAULT_TOKEN VAULT_FORMAT\n{commands}")
    assert name in output
    assert (tmp_path / "unwrapped-id").stat().st_mode & 0o777 == 0o600


def test_revoke_all_includes_tokens_issued_after_the_page_loaded_but_no_tokens_of_other_entities(tab, api):
    name = unique("leaver")
    entity, first_token = create_person(api, name, 'path "a" { capabilities = ["read"] }')
    _, other_token = create_person(api, unique("colleague"), 'path "a" { capabilities = ["read"] }')
    tab.go(f"identity/entity/id/{entity}")
    tab.click("Revoke all")
    accessor = api.read("sys/auth/userpass")["accessor"]
    api.write(f"auth/userpass/users/{name}", password="pw")
    api.write("identity/entity-alias", name=name, canonical_id=entity, mount_accessor=accessor)
    later_token = api.write(f"auth/userpass/login/{name}", password="pw")["auth"]["client_token"]
    tab.page.get_by_label("to confirm").fill("revoke")
    tab.click("Revoke all")
    tab.expect_status("Revoking 2 tokens")
    tokens = (first_token, later_token, other_token)
    assert [API(api.address, token).send("GET", "auth/token/lookup-self")[0] for token in tokens] == [403, 403, 200]


def test_renewal_in_the_account_dialog_reports_the_new_expiry(tab, api):
    tab.switch_token(api.write("auth/token/create", policies=["default"], ttl="3h")["auth"]["client_token"])
    tab.page.locator(".topbar .account").click()
    tab.click("Renew")
    tab.expect_status("Your token expires in 3 hours")
    expect(tab.page.get_by_role("dialog")).to_have_count(0)


def test_person_and_group_are_edited_with_a_preview_of_policy_changes_and_the_person_is_deleted(tab, api):
    name, group, dialog = unique("person"), unique("group"), tab.page.get_by_role("dialog")
    api.write(f"auth/userpass/users/{name}", password="pw")
    entity = api.write(f"auth/userpass/login/{name}", password="pw")["auth"]["entity_id"]
    group_id = api.write("identity/group", name=group, policies=["team"])["data"]["id"]
    tab.go(f"identity/entity/id/{entity}")
    tab.click("Edit")
    dialog.get_by_label("Name", exact=True).fill(name)
    dialog.get_by_label("Groups").fill(group)
    dialog.get_by_role("option", name=group).click()
    expect(dialog).to_contain_text("All their tokens gain:team")
    tab.click("Save")
    tab.expect_title(name)

    tab.click(group)
    tab.expect_title(group)
    tab.click("Edit")
    tab.click("Remove team")
    tab.expect_text("Its 1 member, and those of its subgroups, lose:team")
    tab.click("Save")
    tab.expect_title(group)
    stored = api.read(f"identity/group/id/{group_id}")
    assert (stored["policies"] or [], stored["member_entity_ids"]) == ([], [entity])

    tab.click(name)
    tab.expect_title(name)
    tab.click("Delete")
    dialog.get_by_label("to confirm").fill(name)
    tab.click("Delete")
    tab.expect_status(f"Deleted {name}")
    assert api.read(f"identity/entity/id/{entity}") is api.read(f"auth/userpass/users/{name}") is None


def test_wizard_and_its_rollback_use_the_original_namespace_after_a_namespace_switch(tab, api):
    first, second, held = api.create_namespace(), api.create_namespace(), []
    for client in (first, second):
        client.write("sys/auth/approle", type="approle")
    first.mount("kv-v2")
    second.write("sys/policies/acl/orders", policy="# of another team")
    tab.allow("status of 400")
    tab.go(f"sys/connect/application?namespace={first.namespace}")
    tab.fill("Name", "orders")
    tab.page.get_by_label("Secret or folder in").fill("db")
    url = "**/v1/auth/approle/role/orders"
    tab.page.route(url, lambda route: held.append(route) if route.request.method == "POST" else route.continue_())
    with tab.page.expect_request(lambda request: request.method == "POST" and request.url.endswith("role/orders")):
        tab.click("Create role")
    tab.page.evaluate("(hash) => { location.hash = hash; }", f"?namespace={second.namespace}")
    expect(tab.page.get_by_text("The other namespace opens when")).to_be_visible()
    held[0].fulfill(status=400, json={"errors": ["rejected"]})
    tab.page.unroute(url)
    tab.click("Discard")
    tab.expect_title("Home")
    assert tab.page.url.endswith(f"namespace={second.namespace}")
    assert first.read("sys/policies/acl/orders") is None
    assert second.read("sys/policies/acl/orders")["policy"] == "# of another team"
    tab.go("")


def test_offboarding_shows_the_plan_revokes_the_token_and_lists_the_secret_to_rotate(tab, api):
    name = unique("Leaver")
    api.write(f"secret/data/{name}", data={"password": "hunter2"})
    entity, token = create_person(api, name, f'path "secret/data/{name}" {{ capabilities = ["read"] }}')
    person_api = API(api.address, token)
    assert person_api.read(f"secret/data/{name}")
    tab.go(f"identity/entity/id/{entity}")
    tab.click("Offboard")
    dialog = tab.page.get_by_role("dialog")
    expect(dialog).to_contain_text("revokes 1 token, 0 child tokens")
    dialog.get_by_label("to confirm").fill(name)
    dialog.get_by_role("button", name="Offboard").click()
    expect(dialog.get_by_role("table", name="Secrets to rotate")).to_contain_text(f"secret/data/{name}")
    expect(dialog).to_contain_text("Rotate 1 secret that they know.")
    assert person_api.send("GET", "auth/token/lookup-self")[0] == 403
    tab.click("Close")
    tab.click("What to rotate")
    expect(dialog).to_contain_text("What this report cannot see")


def test_people_show_who_is_locked_out_or_offboarded_and_can_be_unlocked(open_tab, api):
    tenant, tab = api.create_namespace(), open_tab(bypass_csp=True)
    tenant.write("sys/auth/userpass", type="userpass")
    for name in ("ann", "anna", "bob", "new"):
        tenant.write(f"auth/userpass/users/{name}", password="pw")

    def log_in(name, password="pw"):
        return tenant.send("POST", f"auth/userpass/login/{name}", {"password": password})

    ids = {name: log_in(name)[1]["auth"]["entity_id"] for name in ("ann", "anna", "bob")}
    tenant.write(f"sys/offboard/{ids['bob']}")
    for name in ("Ann", "new") * 5:
        log_in(name, "wrong")
    people = f"identity/entity/id/?namespace={tenant.namespace}"
    tab.log_in(tenant.token, people)
    tab.check_accessibility()
    rows = tab.page.locator("main tbody tr")
    for state, names in {"Active": ["anna"], "Disabled": ["bob"], "Locked out": ["ann", "new"]}.items():
        tab.page.get_by_label("State", exact=True).select_option(state)
        expect(rows).to_have_text([re.compile(f"^{name}.*{state}") for name in names])
    rows.last.get_by_role("button", name="Unlock").click()
    tab.expect_text("Locked out (1)")
    assert [log_in(name)[0] for name in ("new", "ann")] == [200, 403]

    tab.go(f"identity/entity/id/{ids['ann']}?namespace={tenant.namespace}")
    tab.expect_text("Locked out")
    tab.click("Unlock")
    expect(tab.page.locator("main[aria-busy=false]")).not_to_contain_text("Locked out")
    assert log_in("ann")[0] == 200
    tab.page.get_by_role("banner").locator("input").fill("unlock")
    expect(tab.page.get_by_role("option", name="People")).to_be_visible()
