"""The pages of external keys. The server's own transit engine is the provider."""

from importlib import import_module

from playwright.sync_api import expect
from support.harness.clients.browser import unique

from strongroom_node.external_keys.registry import BUILTIN


def test_forms_have_the_fields_that_the_providers_declare(tab):
    forms = tab.page.evaluate("async () => (await import('/ui/pages/external_keys/providers.js')).PROVIDERS")
    assert forms.keys() == BUILTIN.keys()
    for name, module in BUILTIN.items():
        provider = import_module(module).PROVIDER
        for part, declared in {"config": provider.config_fields, "key": provider.key_fields}.items():
            shown = {field["name"]: ("required" in field, "isSecret" in field) for field in forms[name][part]}
            assert shown == {key: (field.required, field.secret) for key, field in declared.items()}


def test_external_key_is_registered_granted_and_its_grant_removed_in_a_namespace(tab, api):
    hsm, namespace, main = api.mount("transit"), unique("keys"), tab.page.locator("main")
    api.write(f"{hsm}/keys/ca", type="ecdsa-p256")
    token = api.create_token(f'path "{hsm}/*" {{ capabilities = ["read", "update"] }}')
    api.write(f"sys/namespaces/{namespace}")
    for kind in ("pki", "transit"):
        api.write(f"{namespace}/sys/mounts/{kind}", type=kind)
    tab.go(f"sys/external-keys/configs/?namespace={namespace}")
    tab.click("Connect an HSM or KMS")
    main.get_by_role("link", name="Transit").click()
    for label, text in {"Name": "hsm", "Address": api.address, "Token": token, "Mount path": hsm}.items():
        tab.fill(label, text)
    tab.click("Test and save")
    tab.click("Register a key")
    for label, text in {"Name": "root", "Transit key": "ca", "Version": "1"}.items():
        tab.fill(label, text)
    tab.click("Test and save")
    tab.click("Grant root")
    expect(tab.page.get_by_role("dialog").get_by_label("Mount")).to_have_value("")
    tab.page.get_by_role("dialog").get_by_label("Mount").select_option("pki/")
    tab.click("Grant")
    tab.expect_status("Granted hsm:root to pki/")
    assert token not in tab.page.content()
    tab.go(f"pki/?namespace={namespace}")
    tab.fill("Common name", "Root")
    main.get_by_label("Key type").select_option("An external key, in an HSM or KMS")
    tab.fill("External key", "hsm:root")
    tab.click("Create CA")
    tab.expect_text("Role name")
    assert api.read(f"{namespace}/pki/key/default")["external_key_ref"] == "hsm:root"

    tab.go(f"sys/external-keys/configs/hsm?namespace={namespace}")
    expect(main.locator(".chip")).to_have_text("pki/")
    tab.click("Grant root")
    expect(tab.page.locator("dialog")).to_contain_text("could forge certificates")
    tab.click("Cancel")
    tab.click("Edit")
    tab.fill("Token", token)
    tab.click("Test and save")
    tab.click("Remove pki/ from root")
    tab.click("Remove")
    tab.expect_text("No mount")
    assert api.read(f"{namespace}/sys/external-keys/configs/hsm")["mount_path"] == hsm
    generate = f"{namespace}/pki/root/generate/kms"
    assert api.send("POST", generate, {"common_name": "Next", "external_key_ref": "hsm:root"})[0] == 400

    api.write(f"{namespace}/sys/external-keys/configs/hsm/keys/root/grants/transit")
    api.send("DELETE", f"{namespace}/sys/mounts/transit")
    tab.go(f"sys/external-keys/configs/hsm/keys/?view=create&namespace={namespace}")
    for label, text in {"Name": "root", "Transit key": "other", "Version": "1"}.items():
        tab.fill(label, text)
    tab.click("Test and save")
    tab.expect_text("root already exists")
    tab.go(f"sys/external-keys/configs/hsm?namespace={namespace}")
    expect(main.locator(".chip")).to_have_text("transit/moved or disabled")
