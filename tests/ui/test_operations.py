"""The pages for denied requests, search, leases and certificates, and who is offered them."""

import itertools

from playwright.sync_api import expect
from support.harness.clients.browser import API, unique
from support.harness.clients.ui_commands import copy_as, run_command

METHODS = {"read": "GET", "list": "LIST", "write": "POST", "delete": "DELETE"}
OWNERS = "sys/leases/owners/"


def test_suggested_policy_rule_allows_the_denied_request_but_not_a_sibling_path(tab, api):
    mount, policy = api.mount("kv"), unique("denied")
    base = f'path "{mount}/weak/*" {{ capabilities = ["patch"] }}\n'
    api.write(f"sys/policies/acl/{policy}", policy=base)
    user = API(api.address, api.write("auth/token/create", policies=[policy])["auth"]["client_token"])
    tab.switch_token(user.token)
    for operation, name in itertools.product(METHODS, ["a", "team/db", "weak/a", "weak/deep/er", "x.y-z"]):
        path, method, body = f"{mount}/{name}", METHODS[operation], {"a": "1"} if operation == "write" else None
        api.write(f"sys/policies/acl/{policy}", policy=base)
        assert user.send(method, path, body)[0] == 403
        tab.go(f"sys/explain?path={path}&operation={operation}")
        api.write(f"sys/policies/acl/{policy}", policy=base + tab.page.inner_text("main pre"))
        assert user.send(method, path, body)[0] in {200, 204, 404}, (operation, name)
        assert user.send(method, f"{path}2", body)[0] == 403, (operation, name)
    expect(tab.page.locator("main").get_by_text("Caller").or_(tab.page.get_by_text("Preview"))).to_have_count(0)


def test_policy_author_previews_saves_and_undoes_the_rule_suggested_for_another_token(tab, api):
    user = API(api.address, api.create_token('path "secret/data/team/*" { capabilities = ["list"] }'))
    tab.go("sys/explain?path=secret/data/team/db")
    tab.page.get_by_label("Caller").select_option("token")
    tab.fill("Token", user.token)
    tab.click("Explain")
    expect(tab.page.get_by_role("row").filter(has_text="secret/data/team/*")).to_contain_text("Decides")
    assert user.token not in f"{copy_as(tab)} {tab.page.url} {tab.page.content()}"
    tab.page.get_by_label("Add it to").select_option(label=user.read("auth/token/lookup-self")["policies"][1])
    tab.click("Preview")
    expect(tab.page.locator("dialog .notice.ok")).to_contain_text("Allowed")
    assert user.send("GET", "secret/data/team/db")[0] == 403
    tab.click("Save policy")
    expect(tab.page.locator("main .notice.ok")).to_contain_text("Allowed")
    assert user.send("GET", "secret/data/team/db")[0] == 200
    tab.page.get_by_role("button", name="Undo").click()
    tab.expect_text("Denied")
    assert user.send("GET", "secret/data/team/db")[0] == 403


def test_explain_page_finds_a_person_by_username_and_uses_the_policies_of_their_login(tab, api):
    name = unique("bob")
    api.write(f"sys/policies/acl/{name}", policy='path "secret/data/team/db" { capabilities = ["read"] }')
    api.write(f"auth/userpass/users/{name}", password="pw", token_policies=[name])
    entity = api.write(f"auth/userpass/login/{name}", password="pw")["auth"]["entity_id"]
    tab.go("sys/explain?path=secret/data/team/db")
    tab.page.get_by_label("Caller").select_option("entity_id")
    tab.fill("Name", name)
    tab.page.get_by_role("option", name=name).click()
    tab.click("Explain")
    tab.expect_text(f'Allowed by policy "{name}"')
    assert f"-entity-id={entity} -policy=default -policy={name}" in copy_as(tab)[0]

    tab.go(f"identity/entity/id/{entity}")
    tab.click("Check a request")
    tab.fill("API path", "secret/data/team/other")
    tab.click("Explain")
    expect(tab.page.get_by_label("Add it to")).to_have_value(f"only-{name}-{entity[:8]}")


def test_secret_can_be_searched_filtered_and_opened_by_keyboard(tab, api):
    mount, word = api.mount("kv"), unique("needle")
    api.write_many([f"{mount}/{word}/{name}" for name in ["%3Cb%3E(x", *range(104)]], a="1")
    tab.go("")
    tab.page.keyboard.type(f"/{word}\n")
    tab.expect_text("At least 100 secrets")
    tab.page.keyboard.type(" <B>(")
    expect(tab.page.locator("td a")).to_have_text([f"{mount}/{word}/<b>(x"])
    tab.page.keyboard.press("Tab")
    tab.page.keyboard.press("Enter")
    tab.expect_title("<b>(x")
    tab.go(f"sys/search?text={word}")
    tab.click("Load more")
    expect(tab.page.locator("td a")).to_have_count(105)
    tab.fill("Words in the path", f"{word} absent")
    tab.expect_text("No matches")


def test_leases_are_grouped_and_revoked_only_with_the_capability(tab, api, tmp_path):
    role = unique("batch")
    api.write(f"auth/approle/role/{role}", token_ttl="2h")
    login = {
        **api.read(f"auth/approle/role/{role}/role-id"),
        "secret_id": api.write(f"auth/approle/role/{role}/secret-id")["data"]["secret_id"],
    }
    users = [API(api.address, api.write("auth/approle/login", **login)["auth"]["client_token"]) for _ in range(3)]

    def count_valid():
        return sum(user.send("GET", "auth/token/lookup-self")[0] == 200 for user in users)

    tab.switch_token(api.create_token(f'path "{OWNERS}*" {{ capabilities = ["list", "read", "sudo"] }}'))
    tab.go(OWNERS)
    expect(tab.page.get_by_role("row").filter(has_text=role).locator(".number")).to_have_text(["3", "0", "3", "0"])
    *commands, rule = copy_as(tab)
    assert all(role in run_command(api, tmp_path, command, api.create_token(rule)) for command in commands)
    tab.click(f"auth/approle/ role {role}")
    tab.expect_title(f"auth/approle/ role {role}")
    expect(tab.page.get_by_role("button", name="Revoke")).to_have_count(0)
    route = tab.page.url.partition("#")[2]
    tab.switch_token(api.token)
    tab.go(route)
    tab.click("Revoke")
    tab.page.get_by_label("to confirm").fill("revoke")
    tab.click("Revoke")
    expect(tab.page.locator("tbody tr")).to_have_count(2)
    assert count_valid() == 2
    tab.click("Revoke all")
    tab.page.get_by_label("to confirm").fill(role)
    tab.click("Revoke all")
    tab.expect_status("Revoking 2 tokens")
    tab.expect_title("Leases")
    assert count_valid() == 0


def test_leases_that_a_deny_rule_hides_are_counted(tab, api):
    rules = (
        f'path "{OWNERS}*" {{ capabilities = ["list", "sudo"] }}',
        'path "sys/leases/lookup/*" { capabilities = ["deny"] }',
    )
    tab.switch_token(api.create_token("\n".join(rules)))
    tab.go(OWNERS)
    tab.expect_text("A deny rule in your policies hides")


def test_certificates_page_omits_superseded_and_revoked_certificates_and_forbidden_mounts(tab, api):
    mount = api.mount("pki")
    api.write(f"{mount}/root/generate/internal", common_name="CA", key_type="ec", ttl="700h")
    api.write(f"{mount}/roles/any", allow_any_name=True, key_type="ec")
    for name, ttl in [("later", "400h"), ("soon", "24h"), ("renewed", "24h"), ("renewed", "600h")]:
        api.write(f"{mount}/issue/any", common_name=name, ttl=ttl)
    revoked = api.write(f"{mount}/issue/any", common_name="revoked", ttl="24h")["data"]
    api.write(f"{mount}/revoke", serial_number=revoked["serial_number"])
    tab.switch_token(api.create_token(f'path "{mount}/inventory" {{ capabilities = ["read"] }}'))
    tab.go("sys/certificates")
    expect(tab.page.locator("td a")).to_have_text(["soon", "later", "renewed", "CA"])
    tab.click("7 days")
    expect(tab.page.locator("td a")).to_have_text(["soon"])
    tab.click("soon")
    tab.expect_text("BEGIN CERTIFICATE")
    tab.switch_token(api.token)
    api.send("DELETE", f"sys/mounts/{mount}")


def test_the_menu_offers_a_page_exactly_if_its_request_is_allowed(tab, api):
    pages = {
        "Cluster": ("GET", "sys/ha-status", '"read"'),
        "Backups and drills": ("LIST", "sys/storage/raft/snapshot-auto/config/", '"list"'),
        "Leases": ("LIST", OWNERS, '"list"'),
        "Certificates": ("GET", "pki/inventory", '"read"'),
        "Audit log": ("POST", "sys/audit-find", '"update"'),
    }
    for capabilities in ('"patch"', "@", '@, "sudo"'):
        rules = [
            f'path "{path}" {{ capabilities = [{capabilities.replace("@", own)}] }}' for _, path, own in pages.values()
        ]
        user = API(api.address, api.create_token("\n".join(rules)))
        tab.switch_token(user.token)
        offered = set(tab.page.locator(".sidebar a").all_inner_texts()) & set(pages)
        assert offered == {title for title, (method, path, _) in pages.items() if user.send(method, path)[0] != 403}
