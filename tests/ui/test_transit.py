"""The workbench of a transit key."""

import base64

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import limit_cases

ENCRYPTION, SIGNING = ["Encrypt", "Decrypt", "Rewrap", "Data key"], ["Sign"]
ACTIONS = {
    "Encrypt": "Encrypt text",
    "Decrypt": "Decrypt text",
    "Rewrap": "Rewrap ciphertext",
    "Data key": "Generate data key",
    "Sign": "Sign message",
    "HMAC": "Generate HMAC",
    "Verify": "Verify message",
}
KEYS = [
    ({"type": "ed25519", "derived": True}, SIGNING),
    ({"type": "ecdsa-p256"}, SIGNING),
    ({"type": "rsa-2048"}, ENCRYPTION + SIGNING),
    ({"type": "aes256-gcm96", "derived": True}, ENCRYPTION),
    ({"type": "hmac", "key_size": 32}, []),
    ({"type": "mldsa-44"}, SIGNING),
]
HOSTILE = "<img src=x> Grüße"


def run(tab, operation, **fields):
    tab.click(operation)
    for label, text in fields.items():
        tab.fill(label, text)
    tab.click(ACTIONS[operation])
    result = tab.page.locator("main [aria-live] > *")
    expect(result).to_be_visible()
    return result


@pytest.mark.parametrize(("settings", "operations"), limit_cases(KEYS, 2))
def test_key_offers_only_the_operations_of_its_type_and_all_of_them_work(tab, api, settings, operations):
    mount = api.mount("transit")
    api.write(f"{mount}/keys/a", **settings)
    tab.go(f"{mount}/keys/a")
    offered = tab.page.get_by_role("group", name="Operation").get_by_role("button")
    expect(offered).to_have_text([*operations, "HMAC", "Verify"])
    if settings.get("derived"):
        tab.fill("Context", "tenant")
    for operation in [*operations, "HMAC"]:
        if operation in {"Sign", "HMAC"}:
            run(tab, operation, Message=HOSTILE)
            expect(run(tab, "Verify")).to_contain_text("Valid:")
            expect(run(tab, "Verify", Message="other")).to_contain_text("Not valid")
        else:
            run(tab, operation)


def test_ciphertext_is_rewrapped_after_a_rotation_and_decrypted(tab, api):
    mount = api.mount("transit")
    api.write(f"{mount}/keys/a")
    tab.go(f"{mount}/")
    tab.click("a")
    expect(run(tab, "Encrypt", Plaintext=HOSTILE)).to_contain_text("vault:v1:")
    tab.click("Rotate")
    expect(tab.page.locator("dialog")).to_contain_text("version 2 encrypts. Version 1 still decrypts")
    tab.click("Rotate")
    expect(tab.page.locator(".transit-versions strong")).to_have_text(["Version 2", "Version 1"])
    ciphertext = run(tab, "Rewrap").locator("pre").inner_text()
    assert ciphertext.startswith("vault:v2:")
    plaintext = api.write(f"{mount}/decrypt/a", ciphertext=ciphertext)["data"]["plaintext"]
    assert base64.b64decode(plaintext).decode() == HOSTILE
    api.write(f"{mount}/keys/a/config", min_decryption_version=2)  # only the rewrapped ciphertext decrypts
    result = run(tab, "Decrypt")
    assert "Grüße" not in tab.page.content()
    tab.click("Reveal plaintext")
    expect(result.locator("pre")).to_have_text(HOSTILE)
