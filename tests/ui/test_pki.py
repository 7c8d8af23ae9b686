"""The PKI pages: intermediate CAs, the fields of a certificate, and what a restricted token is offered."""

import base64

import pytest
from cryptography import x509
from playwright.sync_api import expect
from support.harness.clients.browser import unique
from support.samples.keystores import open_keystore

HOSTILE = "<img src=x> Grüße"


def create_root(api, mount, **fields):
    api.write(f"sys/mounts/{mount}", type="pki", config={"max_lease_ttl": "400000h"})
    return api.write(f"{mount}/root/generate/internal", common_name="Root", key_type="ec", ttl="400000h", **fields)


def test_intermediate_is_signed_by_another_mount_or_externally_in_a_namespace(tab, api):
    namespace, main = unique("pki"), tab.page.locator("main")
    api.write(f"sys/namespaces/{namespace}")
    api.write(f"{namespace}/sys/mounts/root", type="pki", config={"max_lease_ttl": "87600h"})
    api.write(f"{namespace}/root/root/generate/internal", common_name="Root", key_type="ec", ttl="87600h")
    api.write(f"{namespace}/sys/mounts/issuing", type="pki")
    tab.go(f"issuing/?namespace={namespace}")
    main.get_by_label("Type", exact=True).select_option("intermediate")
    tab.fill("Common name", HOSTILE)
    tab.click("Create CA")
    tab.expect_text("Role name")
    assert f"/v1/{namespace}/issuing/ocsp" in api.read(f"{namespace}/issuing/config/urls")["ocsp_servers"][0]

    tab.click("Issuers")
    tab.click("Add an issuer")
    main.get_by_label("Type", exact=True).select_option("csr")
    tab.fill("Common name", "Next")
    tab.click("Generate CSR")
    signed = api.write(f"{namespace}/issuing/root/sign-intermediate", csr=main.locator("pre").inner_text(), ttl="9h")
    tab.fill("Signed certificate", signed["data"]["certificate"])
    tab.click("Import")
    expect(main.locator("tbody strong")).to_have_text(["Root", HOSTILE, "Next"])
    tab.click("Details of Next")
    tab.click("Make default")
    expect(tab.page.locator("dialog")).to_contain_text("Clients must already trust it")
    tab.click("Make default")
    tab.expect_status("Next is now the default")
    assert api.read(f"{namespace}/issuing/cert/ca")["certificate"] == signed["data"]["certificate"]


def test_failed_ca_creation_restores_the_settings_of_the_mount(tab, api):
    mount = api.mount("pki")
    before = api.read(f"sys/mounts/{mount}/tune"), api.read(f"{mount}/config/urls")
    tab.allow("status of 400")
    tab.go(f"{mount}/")
    tab.fill("Common name", "x" * 5000)
    tab.click("Create CA")
    expect(tab.page.locator("main").get_by_role("alert")).to_be_visible()
    assert (api.read(f"sys/mounts/{mount}/tune"), api.read(f"{mount}/config/urls")) == before


def test_x509_parser_of_the_ui_returns_the_fields_of_the_certificate(tab, api):
    mount = unique("pki")
    root = create_root(api, mount, organization="Käse AG")["data"]
    api.write(f"{mount}/roles/any", allow_any_name=True, allowed_uri_sans="*", key_type="rsa", client_flag=False)
    names = {"common_name": "a.example", "ip_sans": "10.0.0.1,2001:db8::1", "uri_sans": "spiffe://a/b"}
    leaf = api.write(f"{mount}/issue/any", **names)["data"]
    expected = [
        (root, {"subject": "O=Käse AG, CN=Root", "keyType": "ECDSA P-256", "isCA": True}),  # it expires after 2049
        (leaf, {"names": ["a.example", "10.0.0.1", "2001:db8::1", "spiffe://a/b"], "keyType": "RSA 2048"}),
        (leaf, {"purposes": ["TLS server"], "isCA": False, "authorityKeyID": leaf["authority_key_id"]}),
    ]
    for data, fields in expected:
        pem = data["certificate"]
        parsed = tab.page.evaluate("async (pem) => (await import('/ui/pages/pki/x509.js')).parseCertificate(pem)", pem)
        not_after = f"{x509.load_pem_x509_certificate(pem.encode()).not_valid_after_utc:%Y-%m-%dT%H:%M:%SZ}"
        assert parsed | fields | {"serial": data["serial_number"], "notAfter": not_after} == parsed
    tab.go(f"{mount}/cert/{root['serial_number']}")
    tab.expect_title("Root")
    expect(tab.page.get_by_role("button", name="Revoke")).to_have_count(0)


def test_issue_only_token_can_issue_a_certificate_and_sees_no_revoke_button(tab, api):
    mount = unique("pki")
    create_root(api, mount)
    api.write(f"{mount}/roles/web", allow_any_name=True, key_type="ec")
    tab.switch_token(api.create_token(f'path "{mount}/issue/web" {{ capabilities = ["update"] }}'))
    tab.go(f"{mount}/")
    tab.click(f"{mount}/issue/web")
    tab.fill("Common name", "a.example")
    tab.click("Issue")
    tab.expect_text("Issued a.example")
    tab.go(f"{mount}/cert/{api.read(f'{mount}/inventory?name=a.example')['keys'][0]}")
    tab.expect_title("a.example")
    expect(tab.page.get_by_role("button", name="Revoke")).to_have_count(0)
    tab.go(f"{mount}/issuers/")
    expect(tab.page.locator("main .button:not(.square)")).to_have_text(["Copy as", "Details"])


@pytest.mark.parametrize(
    ("output_format", "label", "file_name"),
    [("pkcs12_bundle", "PKCS #12 password", "keystore.p12"), ("jks_bundle", "JKS password", "keystore.jks")],
)
def test_keystore_is_masked_and_downloaded_as_a_binary_file(tab, api, output_format, label, file_name):
    mount, main = unique("pki"), tab.page.locator("main")
    create_root(api, mount)
    api.write(f"{mount}/roles/web", allow_any_name=True, key_type="ec", ttl="1h")
    tab.go(f"{mount}/issue/web?view=all")
    tab.fill("Common name", "web")
    main.get_by_text("Output and storage").click()
    main.get_by_label("Format", exact=True).select_option(output_format)
    tab.fill(label, "secret")
    main.locator("button[type=submit]").click()
    with tab.page.expect_download() as download:
        tab.click("Download keystore")
    contents = download.value.path().read_bytes()
    assert download.value.suggested_filename == file_name
    assert open_keystore(output_format, contents, "secret").key
    assert base64.b64encode(contents).decode() not in tab.page.content()
