"""The home page of operators and of users, and the search box."""

from datetime import UTC, datetime, timedelta

from playwright.sync_api import expect
from support.harness.clients.browser import API, unique


def format_days_ago(days):
    return f"{datetime.now(UTC) - timedelta(days):%Y-%m-%dT%H:%M:%SZ}"


def test_short_lived_certificates_cause_a_warning_only_when_their_renewal_is_late(open_tab, api):
    tenant = api.create_namespace()
    mount = tenant.mount("pki")
    tenant.write(f"{mount}/root/generate/internal", common_name="Root", key_type="ec", ttl="120h")
    tenant.write(f"{mount}/roles/web", allow_any_name=True, key_type="ec", allow_backdating=True)
    for number in range(260):  # they expire first, and fill more than one page of the inventory
        tenant.write(f"{mount}/issue/web", common_name=f"new{number}.test", ttl="2h")
    tenant.write(f"{mount}/issue/web", common_name="late.test", ttl="3h", not_before=format_days_ago(5))
    tab = open_tab(bypass_csp=True)
    tab.log_in(api.token, f"?namespace={tenant.namespace}")
    expect(tab.page.locator(".home-tasks li")).to_have_text(["1 certificate expires within a weeklate.test"])
    tab.click("1 certificate expires within a week")
    expect(tab.page.locator("tbody tr").first).to_contain_text("new")
    expect(tab.page.locator("td .badge")).to_have_count(0)
    tab.page.get_by_label("Find by name").fill("late.test")
    expect(tab.page.locator("td .badge.danger")).to_have_count(1)
    tab.check_accessibility()
    tab.go(f"{mount}/issuers/?namespace={tenant.namespace}")
    expect(tab.page.get_by_role("row").filter(has_text="Root")).to_contain_text("in 5 days")
    expect(tab.page.locator("td .badge time")).to_have_count(0)


def test_operator_sees_an_expiring_ca_and_a_user_sees_only_usable_credentials(open_tab, api):
    tenant = unique("tenant")
    api.write(f"sys/namespaces/{tenant}")
    api.write(f"{tenant}/sys/mounts/ca", type="pki")
    old_root = {"key_type": "ec", "ttl": "120h", "not_before_duration": "8760h"}
    api.write(f"{tenant}/ca/root/generate/internal", common_name="<b>Root", **old_root)
    api.write_many([f"{tenant}/ca/roles/{name}" for name in ("web", "web-admin", "mail")], allow_any_name=True)
    tab = open_tab(bypass_csp=True)
    api.write(f"sys/mounts/{tenant}-ca", type="pki")
    api.write(f"{tenant}-ca/root/generate/internal", common_name="Issuer", **old_root)
    api.write(f"{tenant}-ca/roles/web", allow_any_name=True, key_type="ec", allow_backdating=True)
    api.write(f"{tenant}-ca/issue/web", common_name="leaf", ttl="1h", not_before=format_days_ago(2))
    tab.log_in(api.token, f"?namespace={tenant}")
    expect(tab.page.locator(".home-tasks li")).to_contain_text(["1 certificate expires within a week<b>Root"])
    expect(tab.page.locator("main")).not_to_contain_text("audit device")
    expect(tab.page.locator(".problems, .topbar .health")).to_have_count(0)
    tab.go("")
    expect(tab.page.locator(".home-tasks")).to_contain_text("leaf")
    expect(tab.page.locator(".home-tasks")).not_to_contain_text("Issuer")  # the problems cover it
    api.send("DELETE", f"sys/mounts/{tenant}-ca")
    tab.expect_text("Production checklist")
    tab.expect_text("Show as a table")
    tab.check_accessibility()

    rules = {"issue/web*": "update", "issue/web-admin": "deny", "sign/mail": "read", "roles/": "list"}
    policy = "\n".join(f'path "ca/{path}" {{ capabilities = ["{name}"] }}' for path, name in rules.items())
    api.write(f"{tenant}/sys/policies/acl/web", policy=policy)
    tab.switch_token(api.write(f"{tenant}/auth/token/create", policies=["web"])["auth"]["client_token"])
    expect(tab.page.locator("section", has_text="Your credentials").locator("code")).to_have_text(["ca/issue/web"])
    expect(tab.page.locator("main")).not_to_contain_text("problems")


def test_checklist_reports_a_cluster_without_recovery_keys(open_tab, api):
    tab = open_tab()
    status = api.send("GET", "sys/seal-status")[1] | {"recovery_seal": True, "t": 0, "n": 0}
    tab.page.route("**/v1/sys/seal-status", lambda route: route.fulfill(json=status))
    tab.log_in(api.token)
    item = tab.page.locator(".home-checklist li", has_text="Create recovery keys")
    expect(item.locator(".home-check")).to_have_attribute("aria-label", "To do")


def test_search_box_finds_each_kind_of_item_and_works_with_the_keyboard(open_tab, api):
    word, mount = unique("needle"), api.mount("kv-v2")
    api.write(f"{mount}/metadata/%3Cb%3E{word}", custom_metadata={"owner": word})
    api.write(f"sys/policies/acl/{word}", policy="# empty")
    api.write("identity/entity", name=f"{word}-ann")
    api.write(f"auth/token/roles/{word}-ci")
    tab = open_tab(bypass_csp=True)
    tab.log_in(api.token, "sys/policies/acl/root")
    box, results = tab.page.get_by_role("combobox", name="Search"), tab.page.get_by_role("listbox", name="Results")
    for text, group, name in [
        ("explain", "Pages", "Explain access"),
        (mount, "Mounts", mount),
        (f"owner={word}", "Secrets", f"{mount}/<b>{word}"),
        ("shop.example.com", "Certificates", "shop.example.com"),
        ("shop.exam", "Certificates", "shop.example.com"),
        (word, "People", f"{word}-ann"),
    ]:
        box.fill(text)
        expect(results.get_by_role("group", name=group)).to_contain_text(name)
    expect(results.get_by_role("option")).to_contain_text([f"<b>{word}", word, "-ann", "-ci", "All secrets"])
    tab.check_accessibility()
    box.press("Escape")
    expect(box).to_have_attribute("aria-expanded", "false")
    box.press("ArrowDown")
    expect(results.get_by_role("option")).to_have_count(5)
    for key in ("ArrowDown", "ArrowDown", "Enter"):
        box.press(key)
    tab.expect_title(word)
    expect(box).to_have_value("")

    tab.switch_token(api.create_token("# nothing"))
    box.fill(word)
    expect(tab.page.get_by_role("search")).to_contain_text("0 results")


def test_first_steps_disappear_as_they_are_done(tab, api):
    tenant = api.create_namespace()
    steps = tab.page.locator(".home-steps strong")
    remaining = ["Store a secret", "Add a person", "Set up single sign-on", "Connect an application"]
    tenant.write("sys/auth/approle", type="approle")
    for path, count in ((f"{tenant.mount('kv-v2')}/data/db", 1), ("identity/entity/name/ann", 2)):
        tab.go(f"?namespace={tenant.namespace}")
        expect(steps).to_have_text(remaining)
        tenant.write(path, data={"a": "1"})
        remaining = remaining[count:]
    tab.go(f"?namespace={tenant.namespace}")
    expect(steps).to_have_text(["Connect an application"])
    tenant.write("auth/approle/role/shop")
    with tab.page.expect_response("**/v1/auth/approle/role/*"):
        tab.go(f"?namespace={tenant.namespace}")
    tab.expect_text("Show as a table")
    expect(steps).to_have_count(0)


def test_navigation_is_stable_and_names_a_caller_as_the_people_page_does(tab, api):
    name, mounts = unique("ann"), [api.mount("kv-v2") for _ in range(5)]
    api.write(f"sys/policies/acl/{name}", policy=f'path "{mounts[0]}/*" {{ capabilities = ["create"] }}')
    api.write(f"auth/userpass/users/{name}", password="pw", token_policies=name)
    token = api.write(f"auth/userpass/login/{name}", password="pw")["auth"]["client_token"]
    API(api.address, token).write(f"{mounts[0]}/data/db", data={"a": "1"})
    tab.go("")
    before = tab.page.locator(".sidebar a").all_text_contents()
    for route in (*(f"{mount}/" for mount in mounts), "pki/roles/{name}", ""):
        tab.go(route)
    assert tab.page.locator(".sidebar a").all_text_contents() == before
    assert "{name}" not in tab.page.inner_text("main")
    tab.go(f"{mounts[0]}/db?view=history")
    tab.click(f"{name} (userpass)")
    tab.expect_title(f"{name} (userpass)")
    tab.switch_token(token)
    expect(tab.page.locator(".topbar .account")).to_have_text(name)  # the expiry is weeks away
