"""A form asks for the stored values that it cannot read and that a save would remove."""

import pytest
from playwright.sync_api import expect
from support.fakes.openid import running_provider
from support.harness.clients.browser import unique
from support.harness.clients.threaded_node import list_differences
from support.suites.differential.values import URL

CONSENT = "Save without the values that I have not entered again"
ANNOTATIONS = "Use annotations as alias metadata"


def configure(node, tab, kind, **config):
    """Enable an auth method, write its configuration, and return the configuration's path."""
    mount = f"auth/{unique(kind)}"
    node.write(f"sys/{mount}", type=kind)
    node.write(f"{mount}/config", **config)
    tab.go("")  # loads the new mount
    return f"{mount}/config"


def change_annotations(tab, path):
    tab.go(f"{path}?view=edit")
    for section in tab.page.locator("main summary").all():
        section.click()
    tab.page.get_by_label(ANNOTATIONS).check()
    tab.click("Save")


def expect_no_undo(tab):
    tab.expect_status("Saved the settings at")
    assert "Undo" not in tab.page.get_by_role("status").inner_text()


@pytest.mark.parametrize("is_reentered", [True, False])
def test_reviewer_token_is_removed_only_with_consent_and_without_an_offer_to_undo(node, tab, is_reentered):
    path = configure(node, tab, "kubernetes", kubernetes_host=URL, token_reviewer_jwt="jwt", issuer="shop")
    stored = node.dump_store()
    change_annotations(tab, path)
    expect(tab.page.get_by_label("Token reviewer JWT")).to_have_attribute("aria-invalid", "true")
    assert not list_differences(stored, node.dump_store())

    tab.fill("Token reviewer JWT", "jwt") if is_reentered else tab.page.get_by_label(CONSENT).check()
    tab.click("Save")
    expect_no_undo(tab)
    changes = {(None, True)} if is_reentered else {(None, True), ("jwt", None)}
    assert set(list_differences(stored, node.dump_store()).values()) == changes


def test_form_asks_for_no_token_that_is_not_stored(node, tab):
    change_annotations(tab, configure(node, tab, "kubernetes", kubernetes_host=URL))
    tab.expect_status("Undo restores the previous settings")


def test_token_that_may_only_update_must_confirm_that_it_resets_the_record(node, tab):
    path = configure(node, tab, "kubernetes", kubernetes_host=URL, token_reviewer_jwt="jwt")
    node.write("sys/policies/acl/writer", policy=f'path "{path}" {{ capabilities = ["update"] }}')
    tab.switch_token(node.request("update", "auth/token/create", {"policies": ["writer"]})["auth"]["client_token"])
    try:
        tab.go(f"{path}?view=edit")
        tab.fill("Kubernetes host", URL)
        tab.click("Save")
        tab.expect_text("Confirm that the values that you left empty may be reset.")
        assert node.read(path)["token_reviewer_jwt_set"]
    finally:
        tab.go("")
        tab.switch_token("root")


def test_missing_client_secret_is_reported_at_its_own_field(node, tab):
    with running_provider() as provider:
        discovery = {"oidc_discovery_url": provider.address, "oidc_discovery_ca_pem": provider.certificate}
        path = configure(node, tab, "oidc", oidc_client_id="app", oidc_client_secret="s3cret", **discovery)
    tab.allow("status of 400")
    tab.go(f"{path}?view=edit")
    tab.click("Save")
    tab.expect_text("Enter “OIDC client secret” again")
    tab.page.get_by_label(CONSENT).check()
    tab.click("Save")
    tab.expect_text("must be set for OIDC")
    expect(tab.page.locator("[aria-invalid=true]")).to_have_id("field-oidc_client_secret")
    tab.go("")


def test_change_of_a_field_that_a_read_omits_is_not_offered_for_undo(node, tab):
    node.write("sys/mounts/undo-nomad", type="nomad")
    node.write("undo-nomad/config/access", address=URL, token="old")
    tab.go("")
    tab.go("undo-nomad/config/access?view=edit")
    tab.fill("Token", "new")
    tab.click("Save")
    tab.expect_status("Saved the settings at")
    assert "Undo" not in tab.page.get_by_role("status").inner_text()
