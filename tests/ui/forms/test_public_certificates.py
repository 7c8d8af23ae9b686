"""The engine `pki-external-ca` in the generated pages, on the page of certificates, and on the home page."""

import re
import time

import pytest
from playwright.sync_api import expect
from support.fakes.public_ca.ca import DAY
from support.fakes.public_ca.threaded import obtain_certificate, running_fake_ca
from support.harness.polling import wait_for

NAME = "www.example.test"
ROLE = {"acme_account_name": "main", "allowed_domains": "example.test", "allowed_domain_options": "subdomains"}


@pytest.fixture
def ca():
    with running_fake_ca() as running:
        yield running


def test_certificate_is_ordered_and_read_through_the_generated_pages(open_tab, api, ca):
    tenant = api.create_namespace()
    tab = open_tab()
    main = tab.page.locator("main")

    def go(route):
        tab.go(f"{route}?namespace={tenant.namespace}")

    def create(list_title, name, values):
        go("public/")
        tab.click(f"Create in {list_title}")
        for label, value in {"Name": name, **values}.items():
            tab.fill(label, value)
            tab.page.keyboard.press("Tab")
        tab.click("Create")
        tab.expect_title(name)

    tab.log_in(api.token, f"sys/mounts?namespace={tenant.namespace}")
    main.get_by_role("link", name="Public certificates").click()
    tab.fill("Path", "public")
    tab.click("Enable")
    tab.expect_title("public")
    create("ACME accounts", "main", {"Directory URL": ca.directory_url})
    assert not main.locator(".mask").count(), "a response field is not declared"
    role = {"ACME account name": "main", "Allowed domains": "example.test", "Allowed domain options": "subdomains"}
    create("Roles", "web", role)

    tab.click("Order a certificate")
    tab.fill("Identifiers", NAME)
    tab.click("Order")
    expect(main.locator("dl").first).to_contain_text(NAME)
    (order_id,) = tenant.send("LIST", "public/lookup/orders")[1]["data"]["keys"]
    order_path = f"public/role/web/order/{order_id}"

    def wait_for_status(status):
        wait_for(lambda: tenant.read(f"{order_path}/status")["order_status"] == status)
        go(f"{order_path}/status")
        tab.expect_text(status)

    def submit_challenge(action, button):
        go(f"{order_path}/{action}")
        tab.fill("Identifier", NAME)
        main.get_by_label("Challenge type").select_option("http-01")
        tab.click(button)

    wait_for_status("awaiting-challenge-fulfillment")
    submit_challenge("challenge", "Read")
    tab.expect_text("pending")
    submit_challenge("fulfilled-challenge", "Report")
    wait_for_status("completed")

    go("public/role/web")
    tab.click("Read the current certificate")
    tab.fill("Identifiers", NAME)
    tab.click("Read")
    key_line = tenant.read(f"{order_path}/fetch-cert")["private_key"].splitlines()[1]
    expect(main.locator(".mask")).to_have_count(1)
    assert key_line not in tab.page.content()
    go(f"{order_path}/fetch-cert")
    expect(main.locator(".mask")).to_have_count(1)
    assert key_line not in tab.page.content()


def test_home_and_the_page_of_certificates_include_public_ones_unless_revoked(open_tab, api, ca):
    tenant = api.create_namespace()
    mount = tenant.mount("pki-external-ca")
    tenant.write(f"{mount}/config/acme-account/main", directory_url=ca.directory_url)

    def send(path, body=None):
        return tenant.read(path) if body is None else tenant.send("POST", path, body)[1]["data"]

    for name, age_days, auto_renew in (("due", 85, False), ("new", 1, True), ("retired", 85, False)):
        tenant.write(f"{mount}/role/{name}", **ROLE, auto_renew=auto_renew)
        ca.now = lambda days=age_days: time.time() - days * DAY
        obtain_certificate(send, f"{mount}/role/{name}", f"{name}.example.test")
    current = tenant.send("LIST", f"{mount}/lookup/certs")[1]["data"]["key_info"].values()
    [order_id] = (each["order_id"] for each in current if each["role_name"] == "retired")
    tenant.write(f"{mount}/role/retired/order/{order_id}/revoke", reason="cessation_of_operation")
    tab = open_tab(bypass_csp=True)
    rows = tab.page.locator("tbody tr")
    tab.log_in(api.token, f"?namespace={tenant.namespace}")
    expect(tab.page.locator(".home-tasks li")).to_have_text(["1 certificate expires within a weekdue.example.test"])
    tab.click("1 certificate expires within a week")
    expect(rows).to_have_text([re.compile("^due.example.test.*Manual$")])
    tab.page.get_by_label("Find by name").fill("new.example.test")
    expect(rows).to_have_text([re.compile("^new.example.test.*Automatic$")])
    tab.click("90 days")
    expect(rows).to_have_count(2)
    tab.check_accessibility()
    tab.click("due.example.test")
    tab.expect_text("completed")

    tab.switch_token(api.create_token(f'path "{tenant.namespace}/{mount}/role/*" {{ capabilities = ["read"] }}'))
    tab.go(f"?namespace={tenant.namespace}")  # a denied request would be a console error
    expect(tab.page.get_by_role("link", name="Certificates")).to_have_count(0)
