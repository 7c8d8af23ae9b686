"""The workbench of a transit key."""

import base64
import random
import re

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import limit_cases

from strongroom_node.engines.transit.crypto.signature_options import HASHES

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


def open_key(tab, api, **settings):
    mount = api.mount("transit")
    api.write(f"{mount}/keys/a", **settings)
    tab.go(f"{mount}/keys/a")
    return mount


def choose_file(tab, name, content):
    file = {"name": name, "mimeType": "text/plain", "buffer": content}
    tab.page.locator("main input[type=file]").first.set_input_files(file)


def download(tab, field):
    with tab.page.expect_download() as started:
        tab.click(f"Download {field}")
    return started.value.suggested_filename, started.value.path().read_bytes()


@pytest.mark.parametrize("size", limit_cases([100_000, 0, 16 << 20], 1))
def test_binary_file_is_encrypted_to_a_file_that_decrypts_to_the_same_bytes(tab, api, size):
    mount = open_key(tab, api)
    content = random.Random(1).randbytes(size)
    choose_file(tab, "scan.pdf", content)
    tab.click("Encrypt file")
    name, ciphertext = download(tab, "ciphertext")
    assert name == "scan.pdf.vault"
    assert (
        base64.b64decode(api.write(f"{mount}/decrypt/a", ciphertext=ciphertext.decode())["data"]["plaintext"])
        == content
    )
    tab.click("Decrypt")
    tab.click("Remove the file of the ciphertext")
    choose_file(tab, name, ciphertext + b"\r\n")
    tab.click("Decrypt file")
    assert download(tab, "plaintext") == ("scan.pdf", content)


def test_file_is_signed_and_one_that_is_too_large_is_rejected(tab, api):
    mount = open_key(tab, api, type="ed25519")
    choose_file(tab, "large", bytes((16 << 20) + 1))
    expect(tab.page.locator("body")).to_contain_text("large is larger than 16 MiB")
    choose_file(tab, "release", b"\xff\x00")
    tab.expect_text("release 2 B")
    signature = run(tab, "Sign").locator("pre").inner_text()
    assert api.write(f"{mount}/verify/a", input="/wA=", signature=signature)["data"]["valid"]
    expect(run(tab, "Verify")).to_contain_text("Valid:")


def test_result_disappears_when_an_input_changes_even_during_its_request(tab, api):
    open_key(tab, api)
    result = run(tab, "Encrypt", Plaintext="one")
    tab.fill("Plaintext", "two")
    expect(result).to_have_count(0)
    held_routes = []
    tab.page.route("**/encrypt/a", lambda route: held_routes.append(route), times=1)  # noqa: PLW0108 -- no builtin
    with tab.page.expect_request("**/encrypt/a"):
        tab.click("Encrypt text")
    tab.fill("Plaintext", "three")
    button = tab.page.get_by_role("button", name="Encrypt text")
    expect(button).to_have_attribute("aria-disabled", "true")
    held_routes[0].continue_()
    expect(button).not_to_have_attribute("aria-disabled", "true")
    expect(result).to_have_count(0)


@pytest.mark.parametrize("key_type", limit_cases(["ed25519", "aes256-gcm96", "ecdsa-p256", "rsa-2048"], 1))
def test_hmac_of_every_algorithm_is_verified(tab, api, key_type):
    mount = open_key(tab, api, type=key_type)
    for algorithm in HASHES:
        hmac = api.write(f"{mount}/hmac/a", input="YQ==", algorithm=algorithm)["data"]["hmac"]
        result = run(tab, "Verify", Message="a", **{"Signature or HMAC": hmac})
        expect(result).to_contain_text(f"Valid: this key produced this {algorithm} HMAC")
    expect(run(tab, "Verify", Message="b")).to_contain_text("Not valid")
    tab.click("HMAC")
    tab.page.get_by_label("Algorithm").select_option(algorithm)
    expect(run(tab, "HMAC", Message="a")).to_contain_text(hmac)


HARMFUL_CHANGES = [
    ("keys/a?view=edit", "min_decryption_version", 2, "HMACs of version 1 will be rejected"),
    ("keys/a?view=edit", "exportable", True, "can copy the key. This cannot be undone"),
    ("keys/a/config?view=all", "min_encryption_version", 2, "A lookup by such an HMAC will fail"),
    ("keys/a?view=edit", "allow_plaintext_backup", True, "backup path can copy the key. This cannot be undone"),
]


def submit_setting(tab, route, field, value):
    tab.go(route)
    label = field.replace("_", " ").capitalize()
    if value is True:
        tab.page.get_by_label(label).check()
    else:
        tab.fill(label, str(value))
    tab.page.locator("main form [type=submit]").click()


@pytest.mark.parametrize(("route", "field", "value", "effect"), limit_cases(HARMFUL_CHANGES, 2))
def test_change_that_locks_data_out_or_is_final_needs_a_confirmation(tab, api, route, field, value, effect):
    mount = open_key(tab, api)
    api.write(f"{mount}/keys/a/rotate")
    submit_setting(tab, f"{mount}/{route}", field, value)
    expect(tab.page.locator("dialog")).to_contain_text(effect)
    tab.click("Cancel")
    assert api.read(f"{mount}/keys/a")[field] != value
    tab.page.locator("main form [type=submit]").click()
    tab.page.locator("dialog").get_by_role("button", name="Change key").click()
    expect(tab.page.get_by_role("status")).to_contain_text(re.compile("Saved a|completed"))
    assert api.read(f"{mount}/keys/a")[field] == value


def test_lowering_the_minimum_version_needs_no_confirmation(tab, api):
    mount = open_key(tab, api, exportable=True)
    api.write_many([f"{mount}/keys/a/rotate"] * 2)
    api.write(f"{mount}/keys/a/config", min_decryption_version=3)
    submit_setting(tab, f"{mount}/keys/a?view=edit", "min_decryption_version", 2)
    tab.expect_status("Saved a")


def test_backup_replaces_an_existing_key_only_after_a_confirmation(tab, api):
    mount = open_key(tab, api, exportable=True, allow_plaintext_backup=True)
    backup = api.read(f"{mount}/backup/a")["backup"]
    api.write(f"{mount}/keys/a/rotate")
    tab.go(f"{mount}/restore/a?view=all")
    tab.fill("Backup", backup)
    tab.page.get_by_label("Force").check()
    tab.page.locator("main form [type=submit]").click()
    expect(tab.page.locator("dialog")).to_contain_text("replaces an existing key")
    assert api.read(f"{mount}/keys/a")["latest_version"] == 2
    tab.click("Replace key")
    tab.expect_status("completed")
    assert api.read(f"{mount}/keys/a")["latest_version"] == 1
