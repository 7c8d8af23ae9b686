"""The pages of engines say what is so: what a deletion leaves, exact settings, and revoked or removed things."""

import re

import pytest
from cryptography.hazmat.primitives.serialization import pkcs12
from playwright.sync_api import expect


@pytest.fixture
def database(api):
    """A mount with the connection `shop`, which is never opened, and its role `app`."""
    mount = api.mount("database")
    connection = {"plugin_name": "postgresql-database-plugin", "connection_url": "postgresql://127.0.0.1/shop"}
    api.write(f"{mount}/config/shop", **connection, verify_connection=False, allowed_roles=["app"])
    api.write(f"{mount}/roles/app", db_name="shop", creation_statements=['CREATE ROLE "{{name}}"'], default_ttl="60h")
    return mount


@pytest.fixture
def mount_pki(api):
    """Enable PKI mounts for one test. Their issuers would otherwise be problems on the shared server's Home."""
    mounts = []

    def mount():
        mounts.append(api.mount("pki"))
        return mounts[-1]

    yield mount
    for path in mounts:
        api.send("DELETE", f"sys/mounts/{path}")


@pytest.fixture
def pki(api, mount_pki):
    mount = mount_pki()
    api.write(f"{mount}/root/generate/internal", common_name="Root", key_type="ec", ttl="700h")
    return mount


@pytest.mark.parametrize("is_selected", [False, True])
def test_deletion_of_a_connection_says_that_its_roles_and_users_remain(tab, api, database, is_selected):
    tab.go(f"{database}/config/{'' if is_selected else 'shop'}")
    if is_selected:
        tab.page.get_by_role("checkbox", name="shop").check()
    tab.click("Delete selected" if is_selected else "Delete")
    expect(tab.page.get_by_role("dialog")).to_contain_text("roles and leases remain, and its users can still log in")
    tab.page.get_by_label("to confirm").fill("delete" if is_selected else "shop")
    tab.click("Delete")
    tab.expect_status("Deleted")
    assert api.read(f"{database}/roles/app")


def test_ttl_is_shown_exactly(tab, database):
    tab.go(f"{database}/")
    expect(tab.page.get_by_role("table", name="Roles")).to_contain_text("2 days 12 hours")


def test_mount_that_is_being_removed_opens_no_setup(open_tab, api):
    mount = f"{api.mount('database')}/"
    mounts = api.read("sys/internal/ui/mounts")
    mounts["secret"][mount]["tainted"] = True
    tab = open_tab()
    tab.page.route("**/v1/sys/internal/ui/mounts", lambda route: route.fulfill(json={"data": mounts}))
    tab.log_in(api.token, mount)
    tab.expect_text("This mount is being removed")
    tab.click("Settings")
    tab.expect_text("Disable this mount")


def test_check_and_set_is_not_called_cas(tab, api):
    mount = api.mount("kv-v2")
    tab.go(f"{mount}/?view=config")
    expect(tab.page.get_by_label("Check-and-set required")).to_be_visible()


def test_intermediate_that_its_parent_has_revoked_is_shown_as_revoked_and_issues_nothing(tab, api, pki, mount_pki):
    mount = mount_pki()
    csr = api.write(f"{mount}/intermediate/generate/internal", common_name="Issuing", key_type="ec")["data"]["csr"]
    signed = api.write(f"{pki}/root/sign-intermediate", csr=csr, ttl="600h")["data"]
    api.write(f"{mount}/intermediate/set-signed", certificate=signed["certificate"])
    api.write(f"{mount}/roles/web", allow_any_name=True, key_type="ec", ttl="1h")
    serial = api.write(f"{mount}/issue/web", common_name="a.example")["data"]["serial_number"]
    tab.go(f"{mount}/issue/web")
    tab.fill("Common name", "b.example")
    api.write(f"{pki}/revoke", serial_number=signed["serial_number"])
    tab.allow("status of 400", "status of 500")
    tab.click("Issue")
    expect(tab.page.get_by_role("alert")).to_contain_text("revoked")
    tab.go(f"{mount}/cert/{serial}")
    expect(tab.page.locator(".page-header .badge")).to_have_text("Issuer revoked")
    tab.go(f"{mount}/issuers/")
    tab.expect_text("The default issuer is revoked")


@pytest.mark.parametrize(
    ("domains", "allowed", "rejected"),
    [("*.corp.example", "a.corp.example", "*.corp.example"), ("corp.example", "corp.example", "a.corp.example")],
)
def test_role_from_the_setup_allows_only_the_names_that_were_typed(tab, api, pki, domains, allowed, rejected):
    tab.go(f"{pki}/?view=setup")
    tab.fill("Role name", "web")
    tab.fill("Allowed domains", domains)
    tab.click("Create role")
    tab.expect_text(f"This role allows {domains}.")
    statuses = [
        api.send("POST", f"{pki}/issue/web", {"common_name": name, "ttl": "1h"})[0] for name in (allowed, rejected)
    ]
    assert statuses == [200, 400]


def test_new_ca_keeps_the_urls_and_the_longer_ttl_that_a_colleague_has_set(tab, api, mount_pki):
    mount = mount_pki()
    tab.go(f"{mount}/")
    tab.fill("Common name", "Root")
    api.write(f"{mount}/config/urls", ocsp_servers=["http://ocsp.example"])
    api.write(f"sys/mounts/{mount}/tune", max_lease_ttl="200000h")
    tab.click("Create CA")
    tab.expect_status("The CA is ready")
    assert api.read(f"{mount}/config/urls")["ocsp_servers"] == ["http://ocsp.example"]
    assert api.read(f"sys/mounts/{mount}/tune")["max_lease_ttl"] == 200_000 * 3600


def test_issue_form_offers_a_pkcs12_keystore(tab, api, pki):
    api.write(f"{pki}/roles/web", allow_any_name=True, key_type="ec", ttl="1h")
    tab.go(f"{pki}/issue/web")
    tab.fill("Common name", "a.example")
    tab.fill("PKCS #12 password", "p12-password")
    tab.click("Issue")
    with tab.page.expect_download() as started:
        tab.click("Download keystore")
    key, certificate, _ = pkcs12.load_key_and_certificates(started.value.path().read_bytes(), b"p12-password")
    assert started.value.suggested_filename == "a.example.p12"
    assert key.public_key() == certificate.public_key()


def test_all_options_keep_what_was_typed(tab, api, pki):
    api.write(f"{pki}/roles/web", allow_any_name=True, key_type="ec", ttl="1h")
    tab.go(f"{pki}/issue/web")
    tab.fill("Common name", "a.example")
    tab.fill("TTL", "30m")
    tab.click("All options")
    expect(tab.page.get_by_label("Find an option")).to_be_visible()
    with tab.page.expect_request(re.compile("/issue/web")) as sent:
        tab.page.locator("main [type=submit]").click()
    assert sent.value.post_data_json.keys() == {"common_name", "ttl"}
    assert sent.value.post_data_json["common_name"] == "a.example"
    tab.expect_text("Result")
    tab.go("")  # leave the private key
