"""The pages that are built from path declarations."""

import asyncio
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.sync_api import expect
from support.fakes.rabbitmq import running_rabbitmq
from support.harness.clients.browser import limit_cases, unique
from support.samples.ui.items import ITEMS
from support.servers.managed_directory import create_managed_tree

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry

LIST_PAGES = """async (mount) => {
  const { describeMount } = await import("/ui/openapi.js");
  const document = await (await import("/ui/catalog.js")).loadDocument(mount);
  return describeMount(document, mount).filter((each) => each.canRead && !each.isPublic)
    .map(({ template }) => template.replace(/\\{\\w+\\}/g, "app"));
}"""


OPEN_TOPICS = "(form) => form.querySelectorAll('details').forEach((topic) => (topic.open = true))"


def fill_form(tab, values):
    for name, value in values.items():
        control = tab.page.locator(f"main [id$='-{name}']:is(input, textarea, select)")
        if not control.count():
            tab.page.locator("main form").evaluate(OPEN_TOPICS)
        if isinstance(value, bool):
            control.set_checked(value)
        elif control.evaluate("(element) => element.tagName") == "SELECT":
            control.select_option(value)
        else:
            control.fill(value)
            control.blur()


def test_generic_page_tests_cover_every_builtin_mount_type_except_kv_cubbyhole_azure_and_gcp():
    builtin = {*engine_registry.BUILTIN, *(f"auth/{name}" for name in auth_registry.BUILTIN)}
    assert builtin - {"kv", "cubbyhole", "azure", "gcp"} <= ITEMS.keys()  # their items need the cloud


@pytest.mark.parametrize("kind", limit_cases(ITEMS, 3))
def test_item_is_created_read_and_deleted_through_the_generated_pages(tab, api, kind):
    folder, values = ITEMS[kind]
    mount, name = kind if kind in {"auth/token", "identity"} else unique(kind), unique("item")
    if mount != kind:
        api.write(f"sys/{mount}" if kind.startswith("auth/") else f"sys/mounts/{mount}", type=kind.split("/")[-1])
    main = tab.page.locator("main")
    tab.go(f"{mount}/{folder}/?view=all")
    main.get_by_role("link", name="Create").first.click()
    expect(main.locator("h1")).to_contain_text("Create")
    main.locator("form input").first.fill(name)
    fill_form(tab, values)
    tab.click("Create")
    tab.expect_status(f"Created {name}")
    tab.go(f"{mount}/{folder}/?view=all")
    tab.click(name)
    tab.expect_title(name)
    expect(main).to_contain_text([*values.values()][-1])
    assert not main.locator(".mask").count(), "a response field is not declared"
    if kind == "transit":
        expect(main.get_by_role("button", name="Delete", exact=True)).to_have_count(0)
        api.write(f"{mount}/keys/{name}/config", deletion_allowed=True)
        tab.go(f"{mount}/keys/{name}?view=all")
    tab.click("Delete")
    if tab.page.get_by_label("to confirm").count():
        tab.page.get_by_label("to confirm").fill(name)
    tab.click("Delete")
    tab.expect_status(f"Deleted {name}")
    assert name not in api.send("LIST", f"{mount}/{folder}")[1].get("data", {}).get("keys", [])


def test_a_clicked_checkbox_is_saved(tab, api):
    mount = unique("ssh")
    api.write(f"sys/mounts/{mount}", type="ssh")
    tab.go(f"{mount}/roles/")
    tab.page.locator("main").get_by_role("link", name="Create").first.click()
    expect(tab.page.locator("main h1")).to_contain_text("Create")
    fill_form(tab, {"role": "deploy", "key_type": "ca", "allow_host_certificates": True})
    tab.click("Create")
    tab.expect_status("Created deploy")
    assert api.send("GET", f"{mount}/roles/deploy")[1]["data"]["allow_host_certificates"] is True


def test_a_sync_destination_is_created_and_read_without_its_secret(tab, api):
    folder, name, main = "sys/sync/destinations/aws-sm", unique("shop"), tab.page.locator("main")
    tab.go(f"{folder}/?view=all")
    main.get_by_role("link", name="Create").first.click()
    expect(main.locator("h1")).to_contain_text("Create")
    main.locator("form input").first.fill(name)
    fill_form(tab, {"access_key_id": "AKIAIOSFODNN7EXAMPLE", "secret_access_key": "wJalr/K7M", "region": "eu-west-1"})
    tab.click("Create")
    tab.expect_status(f"Created {name}")
    expect(main).to_contain_text("eu-west-1")
    assert "wJalr/K7M" not in tab.page.content()
    assert api.send("DELETE", f"{folder}/{name}")[0] == 204


def test_engine_without_handwritten_pages_is_fully_usable_through_generated_pages(tab, api):
    mount, main = unique("notes"), tab.page.locator("main")
    tab.go("sys/mounts")
    main.get_by_role("link", name="notes").click()
    tab.fill("Path", mount)
    tab.click("Enable")
    tab.expect_title(mount)

    main.get_by_role("link", name="Configuration").click()
    tab.click("Configure")
    tab.fill("Text", "settings")
    tab.click("Save")
    expect(main.locator("dl")).to_contain_text("settings")

    tab.go(f"{mount}/notes/")
    tab.click("Create note")
    tab.allow("status of 400")
    for label, value in (("Name", "first"), ("Text", "ab"), ("TTL", "soon")):
        tab.fill(label, value)
    tab.click("Create")
    expect(main.locator("#field-ttl")).to_have_accessible_description(re.compile("error converting input"))
    expect(main.locator("#field-ttl")).to_be_focused()
    expect(main.locator("#field-text")).to_have_value("ab")
    tab.fill("TTL", "90m")
    tab.click("Create")
    expect(main.locator("dl")).to_contain_text("1h30m")

    tab.click("Repeat a note")
    tab.fill("Times", "2")
    tab.click("Repeat")
    expect(main.locator("dl")).to_contain_text("abab")
    assert "perhaps-secret" not in tab.page.content()

    tab.go(f"{mount}/statistics")
    expect(main.locator("dl")).to_have_text("Notes1")

    tab.go(f"sys/mounts/{mount}/tune")
    tab.click("Disable")
    tab.page.get_by_label("to confirm").fill(mount)
    tab.click("Disable")
    tab.expect_title("Home")
    assert f"{mount}/" not in api.read("sys/mounts")


def test_opening_a_page_creates_no_lease_until_the_user_generates_credentials(tab, api):
    with running_rabbitmq() as broker:
        mount = api.mount("rabbitmq")
        api.write(f"{mount}/config/connection", **broker.connection)
        api.write(f"{mount}/roles/app", tags="monitoring")
        for route in (f"{mount}/", *tab.page.evaluate(LIST_PAGES, f"{mount}/")):
            tab.go(route)
        assert api.send("LIST", f"sys/leases/lookup/{mount}")[0] == 404
        tab.go(f"{mount}/roles/app")
        tab.click("Generate credentials")
        tab.click("Generate")
        expect(tab.page.locator("main dl")).to_contain_text(f"{mount}/creds/app/")
        api.write(f"sys/leases/revoke-prefix/{mount}", sync=True)


async def prepare_directory(slapd, api):
    tree, mount = await create_managed_tree(slapd), api.mount("ldap")
    api.write(f"{mount}/config", **tree.config)
    api.write(f"{mount}/role/shop/web", **tree.role)
    api.write(f"{mount}/static-role/app", username="app", rotation_period="1h")
    api.write(f"{mount}/library/desk", service_account_names="desk1")
    return mount


def test_an_ldap_password_is_masked_and_an_account_is_checked_out(tab, api, slapd):
    with ThreadPoolExecutor(1) as pool:  # Playwright's event loop owns this thread
        mount = pool.submit(asyncio.run, prepare_directory(slapd, api)).result()
    main = tab.page.locator("main")
    tab.go(f"{mount}/config")
    expect(main).to_contain_text(slapd.tls_url)
    assert not main.locator(".mask").count(), "a response field is not declared"
    tab.go(f"{mount}/role/")
    tab.click("shop/")
    expect(main.get_by_text("web", exact=True)).to_be_visible()
    tab.go(f"{mount}/static-role/")
    tab.click("app")
    tab.click("Current credentials")
    expect(main.locator("dl")).to_contain_text("Last password")
    assert api.read(f"{mount}/static-cred/app")["password"] not in tab.page.content()
    tab.go(f"{mount}/library/desk")
    tab.click("Check out")
    tab.expect_title("Check out")
    tab.click("Check out")
    expect(main.locator("dl")).to_contain_text("desk1")
    api.write(f"{mount}/library/manage/desk/check-in")
    tab.go(f"{mount}/library/desk/status")
    expect(main).to_contain_text("available")


def test_a_certificate_is_issued_with_its_key_masked(tab):
    tab.go("pki/roles/web?view=all")
    tab.click("Issue a certificate")
    tab.fill("Common name", "new.example.com")
    tab.page.keyboard.press("Enter")
    expect(tab.page.locator("main dl")).to_contain_text("BEGIN CERTIFICATE")
    assert "PRIVATE KEY" not in tab.page.content()
    tab.expect_text("shown only once")
    tab.page.get_by_role("link", name="Home").click()
    expect(tab.page.locator("dialog")).to_contain_text("You have not copied the private key")
    tab.click("Cancel")
    with tab.page.expect_download() as download:
        tab.click("Download private key")
    assert "PRIVATE KEY" in download.value.path().read_text()
    tab.page.get_by_role("link", name="Home").click()
    tab.expect_title("Home")


def test_transit_encodes_and_decodes_base64(tab):
    tab.go("transit/encrypt/orders?view=all")
    tab.fill("Plaintext", "Grüße")
    tab.click("Encrypt")
    ciphertext = tab.page.locator("main dd pre").inner_text()
    tab.go("transit/decrypt/orders?view=all")
    tab.fill("Ciphertext", ciphertext)
    tab.click("Decrypt")
    tab.click("Reveal decoded plaintext")
    expect(tab.page.locator("main dd pre")).to_have_text("Grüße")


def test_policy_picker_flags_a_missing_policy_and_works_with_the_keyboard(open_tab, server, api):
    mount, tab = unique("staff"), open_tab(bypass_csp=True)
    api.write(f"sys/auth/{mount}", type="userpass")
    tab.log_in(server.token, f"auth/{mount}/users/{{username}}?view=all")
    fill_form(tab, {"username": "ann", "password": "pw", "token_policies": "<b>shpo", "token_ttl": "1.5"})
    expect(tab.page.locator(".picker .chip")).to_have_text("<b>shpodoes not exist")
    tab.fill("Token policies", "tea")
    tab.page.keyboard.press("ArrowDown")
    expect(tab.page.get_by_role("option", name="team", exact=True)).to_have_attribute("aria-selected", "true")
    tab.check_accessibility()
    tab.page.keyboard.press("Enter")
    tab.click("Remove <b>shpo")
    for label, text in {"Key 1": "site", "Value 1": "a=b, c", "Key 2": "site"}.items():
        tab.fill(label, text)
    tab.click("Create")
    tab.expect_text("The key “site” appears twice.")
    tab.click("Remove row 2")
    tab.click("Create")
    expect(tab.page.locator("main dl").get_by_role("link", name="team")).to_be_visible()
    user = api.read(f"auth/{mount}/users/ann")
    assert (user["token_policies"], user["token_ttl"], user["alias_metadata"]) == (["team"], 5400, {"site": "a=b, c"})


def test_a_list_sorts_by_a_column_and_deletes_only_the_selected_items(tab, api):
    mount = api.mount("transit")
    for name, kind in {"a": "ed25519", "b": "aes256-gcm96", "c": "chacha20-poly1305"}.items():
        api.write(f"{mount}/keys/{name}", type=kind)
        api.write(f"{mount}/keys/{name}/config", deletion_allowed=name != "c")
    tab.go(f"{mount}/keys/?view=all")
    tab.click("Type")
    expect(tab.page.locator("main tbody a")).to_have_text(["b", "c", "a"])
    expect(tab.page.get_by_label("Select c")).to_have_count(0)
    tab.page.get_by_label("Select all").check()
    tab.page.get_by_label("Select a", exact=True).uncheck()
    tab.click("Delete selected")
    tab.page.get_by_label("to confirm").fill("delete")
    tab.click("Delete")
    expect(tab.page.locator("main tbody a")).to_have_text(["a", "c"])
    assert api.send("LIST", f"{mount}/keys")[1]["data"]["keys"] == ["a", "c"]


def test_file_chooser_loads_a_text_file_into_its_form_field(tab, api):
    mount, certificate = unique("machines"), ITEMS["auth/cert"][1]["certificate"]
    api.write(f"sys/auth/{mount}", type="cert")
    tab.go(f"auth/{mount}/certs/{{name}}")
    tab.fill("Name", "web")
    chooser = tab.page.locator("main input[type=file]")
    chooser.set_input_files({"name": "ca.der", "mimeType": "", "buffer": b"\x30\x82\xff"})
    tab.expect_status("ca.der is not UTF-8 text")
    chooser.set_input_files({"name": "ca.pem", "mimeType": "", "buffer": certificate.encode("utf-8-sig")})
    expect(tab.page.locator("#field-certificate")).to_have_value(certificate)
    tab.click("Create")
    tab.expect_status("Created web")
    assert api.read(f"auth/{mount}/certs/web")["certificate"] == certificate


def test_generated_pages_spell_acronyms_and_hide_settings_that_have_no_effect(tab, api):
    mount = unique("sso")
    api.write(f"sys/auth/{mount}", type="oidc")
    tab.go("")
    tab.go(f"auth/{mount}/role/web?view=all&edit=true")
    tab.expect_text("Allowed redirect URIs")
    tab.go(f"auth/{mount}/config?view=all&edit=true")
    tab.page.locator("summary", has_text="OIDC").click()
    tab.expect_text("OIDC response mode")
    assert "Namespace in state" not in tab.page.inner_text("main")


@pytest.fixture
def ssh_mount(api):
    name = unique("ssh")
    api.write(f"sys/mounts/{name}", type="ssh")
    return name


def test_untouched_ssh_role_is_valid(tab, api, ssh_mount):
    tab.go(f"{ssh_mount}/roles/?view=all")
    tab.page.locator("main").get_by_role("link", name="Create").first.click()
    expect(tab.page.locator("#field-allow_user_certificates")).to_be_checked()
    tab.page.locator("main form input").first.fill("ops")
    tab.click("Create")
    tab.expect_status("Created ops")
    assert api.read(f"{ssh_mount}/roles/ops")["allow_user_certificates"] is True


def test_default_follows_other_fields_and_unticking_it_is_sent(tab, ssh_mount):
    tab.allow("status of 400")  # the read of a CA that is not configured
    tab.go(f"{ssh_mount}/config/ca?view=edit")
    checkbox = tab.page.locator("input[id$='-generate_signing_key']")
    public_key = tab.page.locator("textarea[id$='-public_key']")
    expect(checkbox).to_be_checked()
    public_key.fill("ssh-ed25519 AAAA")
    expect(checkbox).not_to_be_checked()
    public_key.fill("")
    expect(checkbox).to_be_checked()
    checkbox.uncheck()
    tab.page.route(
        f"**/v1/{ssh_mount}/config/ca",
        lambda route: route.fulfill(json={}) if route.request.post_data else route.fallback(),
    )
    with tab.page.expect_request(lambda request: request.method == "POST" and request.url.endswith("/ca")) as sent:
        tab.page.locator("main form [type=submit]").click()
    assert sent.value.post_data_json == {"generate_signing_key": False}


def test_warning_of_a_response_without_a_body_is_shown(tab, api):
    mount = api.mount("pki")
    key_id = api.write(f"{mount}/keys/generate/internal", key_type="ec")["data"]["key_id"]
    tab.go(f"{mount}/key/{key_id}")
    tab.click("Delete")
    tab.page.get_by_label("to confirm").fill(key_id)
    tab.click("Delete")
    tab.expect_status("this was configured as the default key")
