"""The forms in which commands accept key shares on standard input."""

import base64
import json

import pytest

from strongroom_node.cli.commands.key_shares import parse_key_shares
from strongroom_node.cli.errors import UsageFailed

SHARES = [bytes(range(start, start + 33)) for start in (1, 100, 222)]
A, B, C = KEYS = [base64.b64encode(share).decode() for share in SHARES]
HEX = [share.hex() for share in SHARES]
TOKEN = "hvs." + "x" * 40
INIT_JSON = json.dumps({"unseal_keys_b64": KEYS, "unseal_keys_hex": HEX, "root_token": TOKEN}, indent=2)
INIT_TEXT = f"Unseal Key 1: {A}\nUnseal Key 2: {B}\nUnseal Key 3: {C}\n\nInitial Root Token: {TOKEN}\n\nquorum.\n"
FORMS = {
    "lines": f"{A}\r\n\r\n{B} \r{C}",
    "one line": f"{A} {B},{C}",
    "init as JSON": INIT_JSON,
    "init as JSON in a note": f"// production\n```json\n{INIT_JSON}\n```",
    "init as text": INIT_TEXT,
    "init with colors": "".join(f"\x1b[0m{line}\x1b[0m\n" for line in INIT_TEXT.splitlines()),
    "init as YAML": f"recovery_keys_b64: []\nroot_token: {TOKEN}\nunseal_keys_b64:\n- {A}\n- '{B}'\n- {C}\nunseal_keys_hex:\n- {HEX[0]}",
    "recovery keys as JSON": json.dumps({"unseal_keys_b64": [], "recovery_keys_b64": KEYS, "recovery_keys_hex": HEX}),
    "recovery keys as text": INIT_TEXT.replace("Unseal", "Recovery"),
    "rekey as text": INIT_TEXT.replace("Unseal ", ""),
    "API response": json.dumps({"data": {"keys": HEX, "keys_base64": KEYS}}),
    "JSON array": json.dumps(KEYS, indent=2),
    "notes": f"Production keys\n---\n# old: {HEX[0]}\nKeys:\n1. {A}\n- `{B}` # Kim\nSam: {C}\nroot {TOKEN}",
    "variables": f"KEY_1={A}\nexport KEY_2='{B}'\nKEY_3=\"{C}\"\nVAULT_TOKEN={TOKEN}\nVAULT_ADDR=https://vault.production.example.com:8200",
    "CSV": f"holder,share\nKim,{A}\nSam,{B}\nLee,{C}",
}


@pytest.mark.parametrize("form", FORMS)
def test_shares_are_found_in_each_form(form):
    assert parse_key_shares(FORMS[form]) == KEYS


def test_padding_and_mistyped_shares_stay_for_the_caller_to_judge():
    padded = base64.b64encode(bytes(32)).decode()
    assert parse_key_shares(f"{padded}\nshort\nKim: {A[:-3]}\nKEY={padded}") == [padded, "short", A[:-3], padded]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (INIT_JSON[:-9], "not valid JSON"),
        (json.dumps({"root_token": TOKEN, "keys": A}), "no key shares"),
        (f"Key 1 fingerprint: 6a0b; value: {A * 9}", "PGP"),
        (f"-----BEGIN PGP MESSAGE-----\n{A}", "PGP"),
    ],
)
def test_unusable_input_is_named_but_not_quoted(text, message):
    with pytest.raises(UsageFailed, match=message) as caught:
        parse_key_shares(text)
    assert A not in str(caught.value)


@pytest.mark.parametrize(("progress", "expected"), [(1, KEYS), (0, [A])])
def test_unseal_submits_shares_until_the_threshold_is_reached(strongroom, vault, progress, expected):
    status = {"sealed": True, "progress": progress, "initialized": True}
    vault.add_response("GET", "sys/seal-status", status)
    vault.add_response("PUT", "sys/unseal", status)
    strongroom("operator", "unseal", "-", stdin=INIT_JSON.encode())
    assert [request.json["key"] for request in vault.requests if request.method == "PUT"] == expected


def test_command_that_takes_one_share_rejects_several(strongroom, vault):
    for path in ("sys/generate-root/attempt", "sys/generate-root-token/attempt"):
        vault.add_response("GET", path, {"started": True, "nonce": "n"})
    outcome = strongroom("operator", "generate-root", "-nonce=n", "-", stdin=INIT_TEXT.encode())
    assert (outcome.code, "has 3 key shares" in outcome.err) == (1, True)
