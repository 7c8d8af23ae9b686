"""Encryption, decryption, rewrapping and data keys, for single requests and batches."""

import asyncio
import base64

import pytest
from support.harness.transit import b64

from strongroom_node.engines.transit import batch
from strongroom_node.engines.transit.key_types import KEY_TYPES
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Operation

CIPHERS = ["aes128-gcm96", "aes256-gcm96", "chacha20-poly1305", "xchacha20-poly1305"]
CONTEXT = b64(b"tenant-1")
CONTEXT_MISSING_MESSAGE = "missing 'context' for key derivation"


@pytest.mark.parametrize("kind", [*CIPHERS, "rsa-2048"])
async def test_encrypt_and_decrypt_round_trip(transit, kind):
    await transit.key(type=kind)
    for plaintext in (b"", b"x", bytes(range(190))):
        ciphertext = await transit.encrypt(plaintext)
        assert ciphertext.startswith("vault:v1:")
        assert ciphertext != await transit.encrypt(plaintext)
        assert await transit.decrypt(ciphertext) == plaintext


@pytest.mark.parametrize("kind", CIPHERS)
async def test_decryption_requires_the_same_associated_data(transit, kind):
    await transit.key(type=kind)
    ciphertext = await transit.encrypt(b"hi", associated_data=b64(b"header"))
    assert await transit.decrypt(ciphertext, associated_data=b64(b"header")) == b"hi"
    for wrong in ({}, {"associated_data": b64(b"other")}):
        error = await transit.expect_error("update", "decrypt/k", ciphertext=ciphertext, **wrong)
        assert error == "cipher: message authentication failed"


async def test_associated_data_is_rejected_for_rsa_keys(transit):
    await transit.key(type="rsa-2048")
    error = await transit.expect_error("update", "encrypt/k", plaintext="aGk=", associated_data="aGk=")
    assert error == "'associated_data' provided for non-AEAD cipher suite rsa-2048"


@pytest.mark.parametrize("kind", CIPHERS)
async def test_derived_keys_need_their_context(transit, kind):
    await transit.key(type=kind, derived=True)
    ciphertext = await transit.encrypt(b"hi", context=CONTEXT)
    assert ciphertext != await transit.encrypt(b"hi", context=CONTEXT)
    assert await transit.decrypt(ciphertext, context=CONTEXT) == b"hi"
    error = await transit.expect_error("update", "decrypt/k", ciphertext=ciphertext, context=b64(b"tenant-2"))
    assert error == "cipher: message authentication failed"
    assert CONTEXT_MISSING_MESSAGE in await transit.expect_error("update", "decrypt/k", ciphertext=ciphertext)
    assert CONTEXT_MISSING_MESSAGE in await transit.expect_error("update", "encrypt/k", plaintext="aGk=")


@pytest.mark.parametrize("kind", CIPHERS)
async def test_convergent_encryption_is_deterministic(transit, kind):
    await transit.key(type=kind, derived=True, convergent_encryption=True)
    first = await transit.encrypt(b"hi", context=CONTEXT)
    assert first == await transit.encrypt(b"hi", context=CONTEXT)
    assert first != await transit.encrypt(b"ho", context=CONTEXT)
    assert first != await transit.encrypt(b"hi", context=b64(b"tenant-2"))
    assert await transit.decrypt(first, context=CONTEXT) == b"hi"
    await transit.post("keys/k/rotate")
    assert first != await transit.encrypt(b"hi", context=CONTEXT)
    assert first == await transit.encrypt(b"hi", context=CONTEXT, key_version=1)


async def test_convergent_nonce_depends_on_the_associated_data(transit):
    """Reusing a nonce with different associated data would reveal the authentication key."""
    await transit.key(derived=True, convergent_encryption=True)
    ciphertexts = [
        await transit.encrypt(b"hi", context=CONTEXT, **extra_fields)
        for extra_fields in ({}, {"associated_data": b64(b"a")}, {"associated_data": b64(b"b")})
    ]
    nonces = {base64.b64decode(text.split(":")[2])[:12] for text in ciphertexts}
    assert len(nonces) == 3
    assert ciphertexts[1] == await transit.encrypt(b"hi", context=CONTEXT, associated_data=b64(b"a"))
    assert await transit.decrypt(ciphertexts[2], context=CONTEXT, associated_data=b64(b"b")) == b"hi"


@pytest.mark.parametrize("kind", CIPHERS)
async def test_every_batch_item_gets_a_unique_nonce(transit, kind):
    """Reusing a nonce would reveal both plaintexts and the authentication key."""
    await transit.key(type=kind)
    await transit.post("keys/k/rotate")
    items = [{"plaintext": "aGk=", "key_version": number % 3} for number in range(2 * batch.SLICE_ITEMS + 1)]
    _, results = await transit.batch("encrypt/k", [{"plaintext": "%"}, *items])
    texts = [result["ciphertext"] for result in results[1:]]
    size = KEY_TYPES[kind].nonce_bytes
    assert len({base64.b64decode(text.split(":")[2])[:size] for text in texts}) == len(items)
    assert [await transit.decrypt(text) for text in texts[-3:]] == [b"hi"] * 3


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "missing plaintext to encrypt"),
        ({"plaintext": "%"}, "illegal base64 data at input byte 0"),
        ({"plaintext": "aGk=", "context": "%"}, "illegal base64 data at input byte 0"),
        ({"plaintext": "aGk=", "associated_data": "%"}, "unable to get associated_data: illegal base64"),
        ({"plaintext": "aGk=", "key_version": 4}, "higher than the latest key version"),
        ({"plaintext": "aGk=", "key_version": -1}, "requested version for encryption is negative"),
        ({"plaintext": "aGk=", "key_version": 1}, "less than the minimum encryption key version"),
    ],
)
async def test_invalid_encrypt_request_is_rejected(transit, fields, message):
    await transit.key()
    await transit.post("keys/k/rotate")
    await transit.post("keys/k/rotate")
    await transit.post("keys/k/config", min_encryption_version=2)
    assert message in await transit.expect_error("update", "encrypt/k", **fields)


async def test_version_below_min_decryption_version_cannot_encrypt(transit):
    await transit.key()
    await transit.post("keys/k/rotate")
    await transit.post("keys/k/config", min_decryption_version=2)
    for path, field in (("encrypt/k", "plaintext"), ("hmac/k", "input")):
        error = await transit.expect_error("update", path, **{field: "aGk=", "key_version": 1})
        assert error == "no such key version"


# --- versions


async def test_old_version_decrypts_until_min_decryption_version_excludes_it(transit):
    await transit.key()
    first = await transit.encrypt(b"one")
    await transit.post("keys/k/rotate")
    second = await transit.encrypt(b"two")
    assert second.startswith("vault:v2:")
    assert [await transit.decrypt(text) for text in (first, second)] == [b"one", b"two"]
    await transit.post("keys/k/config", min_decryption_version=2)
    for path in ("decrypt/k", "rewrap/k"):
        error = await transit.expect_error("update", path, ciphertext=first)
        assert error == "ciphertext or signature version is disallowed by policy (too old)"
    await transit.post("keys/k/config", min_decryption_version=1)
    assert await transit.decrypt(first) == b"one"


@pytest.mark.parametrize("kind", [*CIPHERS, "rsa-2048"])
async def test_rewrap_reencrypts_with_the_latest_or_requested_version(transit, kind):
    await transit.key(type=kind)
    old = await transit.encrypt(b"data")
    await transit.post("keys/k/rotate")
    new = await transit.post("rewrap/k", ciphertext=old)
    assert new["key_version"] == 2
    assert await transit.decrypt(new["ciphertext"]) == b"data"
    downgraded = await transit.post("rewrap/k", ciphertext=new["ciphertext"], key_version=1)
    assert downgraded["ciphertext"].startswith("vault:v1:")
    assert await transit.decrypt(downgraded["ciphertext"]) == b"data"
    assert await transit.expect_error("update", "rewrap/k") == "missing ciphertext to decrypt"


async def test_rewrap_requires_and_preserves_the_associated_data(transit):
    await transit.key()
    data = {"associated_data": b64(b"header")}
    old = await transit.encrypt(b"hi", **data)
    await transit.post("keys/k/rotate")
    _, (batch_result,) = await transit.batch("rewrap/k", [{"ciphertext": old, **data}])
    for new in (batch_result, await transit.post("rewrap/k", ciphertext=old, **data)):
        assert new["ciphertext"].startswith("vault:v2:")
        assert await transit.decrypt(new["ciphertext"], **data) == b"hi"
    error = await transit.expect_error("update", "rewrap/k", ciphertext=old)
    assert error == "cipher: message authentication failed"


# --- upsert


async def test_encrypt_creates_a_missing_key(transit):
    await transit.encrypt(b"hi", "new")
    assert (await transit.get("keys/new"))["type"] == "aes256-gcm96"
    await transit.encrypt(b"hi", "ctx", context=CONTEXT, type="chacha20-poly1305")
    data = await transit.get("keys/ctx")
    assert (data["type"], data["derived"], data["convergent_encryption"]) == ("chacha20-poly1305", True, False)
    first = await transit.encrypt(b"hi", "conv", context=CONTEXT, convergent_encryption=True)
    assert first == await transit.encrypt(b"hi", "conv", context=CONTEXT)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"plaintext": "%"}, "illegal base64 data at input byte 0"),
        ({"plaintext": "aGk=", "type": "des"}, "unknown key type des"),
        ({"plaintext": "aGk=", "type": "ecdsa-p256"}, "key type ecdsa-p256 not supported for this operation"),
        ({"plaintext": "aGk=", "convergent_encryption": True}, "so context is required"),
        ({"batch_input": [{"plaintext": "aGk="}], "convergent_encryption": True}, "so context is required"),
        ({"batch_input": []}, "missing batch input to process"),
    ],
)
async def test_invalid_encrypt_request_creates_no_key(transit, fields, message):
    assert message in await transit.expect_error("update", "encrypt/new", **fields)
    assert await transit.get("keys/new") is None


async def test_disable_upsert_prevents_key_creation(transit):
    await transit.post("config/keys", disable_upsert=True)
    assert await transit.expect_error("update", "encrypt/new", plaintext="aGk=") == "encryption key not found"
    assert await transit.get("keys/new") is None
    await transit.key("new")
    assert await transit.encrypt(b"hi", "new")


async def test_encrypting_with_an_unknown_key_needs_the_create_capability(transit):
    exists = transit.table.match("encrypt/k", Operation.UPDATE)[0].exists

    def key_exists(name):
        request = type("R", (), {"fields": {"name": name}})()
        return exists(transit.engine, request)

    assert not key_exists("k")
    await transit.key()
    assert key_exists("k")


async def test_concurrent_upserts_share_one_key(transit):
    ciphertexts = await asyncio.gather(*(transit.encrypt(b"%d" % number, "new") for number in range(20)))
    assert (await transit.get("keys/new"))["latest_version"] == 1
    assert [await transit.decrypt(text, "new") for text in ciphertexts] == [b"%d" % number for number in range(20)]


# --- batches


async def test_null_field_in_a_batch_item_counts_as_omitted(transit):
    """Clients in typed languages send every field."""
    await transit.body("update", "keys/k", {})
    sent = {"plaintext": "aGk=", "key_version": None, "context": None, "reference": None}
    _, (encrypted,) = await transit.batch("encrypt/k", [sent])
    item = {"ciphertext": encrypted["ciphertext"], "key_version": None, "nonce": None}
    _, (rewrapped,) = await transit.batch("rewrap/k", [item])
    _, (decrypted,) = await transit.batch("decrypt/k", [{"ciphertext": rewrapped["ciphertext"], "context": None}])
    assert decrypted["plaintext"] == "aGk="


async def test_batch_results_preserve_the_order_and_references_of_the_input(transit):
    await transit.key()
    items = [{"plaintext": b64(b"%d" % n), "reference": f"r{n}"} for n in range(300)]
    response, results = await transit.batch("encrypt/k", items)
    assert response.status == 0
    assert [result["reference"] for result in results] == [f"r{n}" for n in range(300)]
    _, decrypted = await transit.batch("decrypt/k", [{"ciphertext": result["ciphertext"]} for result in results])
    assert [base64.b64decode(result["plaintext"]) for result in decrypted] == [b"%d" % n for n in range(300)]
    assert {result["reference"] for result in decrypted} == {""}
    await transit.post("keys/k/rotate")
    _, rewrapped = await transit.batch("rewrap/k", [{"ciphertext": result["ciphertext"]} for result in results])
    assert {result["key_version"] for result in rewrapped} == {2}


async def test_batch_reports_errors_per_item(transit):
    await transit.key()
    good = await transit.encrypt(b"hi")
    response, results = await transit.batch(
        "encrypt/k",
        [{"plaintext": "aGk="}, {"plaintext": "%"}, {"plaintext": "aGk=", "key_version": 9}],
    )
    assert response.status == 400
    assert results[0]["key_version"] == 1
    assert results[1] == {"error": "illegal base64 data at input byte 0", "reference": ""}
    assert results[2]["error"] == "requested version for encryption is higher than the latest key version"
    response, results = await transit.batch(
        "decrypt/k", [{"ciphertext": good, "reference": "x"}, {"ciphertext": "bad", "reference": "y"}, {}]
    )
    assert response.status == 400
    assert results == [
        {"plaintext": "aGk=", "reference": "x"},
        {"plaintext": "", "error": "invalid ciphertext: no prefix", "reference": "y"},
        {"plaintext": "", "error": "missing ciphertext to decrypt", "reference": ""},
    ]
    response, results = await transit.batch("rewrap/k", [{"ciphertext": good}, {"ciphertext": "bad"}])
    assert response.status == 0
    assert results[1] == {"error": "invalid ciphertext: no prefix", "reference": ""}


@pytest.mark.parametrize(
    ("items", "code", "status", "warned"),
    [
        ("gb", 207, 207, False),
        ("gb", 200, 200, False),
        ("gb", None, 400, False),
        ("bb", 207, 400, False),
        ("gg", 207, 0, False),
        *(("gb", code, 400, True) for code in (0, -5, 99, 100, 204, 304, 500, 600, 1 << 40)),
    ],
)
async def test_partial_failure_response_code_sets_the_status_of_a_partially_failed_batch(
    transit, items, code, status, warned
):
    await transit.key()
    fields = {} if code is None else {"partial_failure_response_code": code}
    batch_input = [{"plaintext": "aGk=" if letter == "g" else "%"} for letter in items]
    response, _ = await transit.batch("encrypt/k", batch_input, **fields)
    assert response.status == status
    assert bool(response.warnings) == warned


async def test_batch_of_a_derived_key_needs_a_context_in_every_item(transit):
    await transit.key(derived=True)
    items = [{"plaintext": b64(text), "context": b64(text)} for text in (b"a", b"b")]
    _, results = await transit.batch("encrypt/k", items)
    swapped = [
        {"ciphertext": results[0]["ciphertext"], "context": b64(b"b")},
        {"ciphertext": results[1]["ciphertext"], "context": b64(b"b")},
    ]
    _, decrypted = await transit.batch("decrypt/k", swapped)
    assert decrypted[0]["error"] == "cipher: message authentication failed"
    assert decrypted[1]["plaintext"] == b64(b"b")
    for path, field in (("encrypt/k", "plaintext"), ("decrypt/k", "ciphertext"), ("rewrap/k", "ciphertext")):
        mixed = [{field: "aGk=", "context": "YQ=="}, {field: "aGk="}]
        error = await transit.expect_error("update", path, batch_input=mixed)
        assert error == "context should be set either in all the request blocks or in none"


@pytest.mark.parametrize("path", ["encrypt/k", "decrypt/k", "rewrap/k", "sign/e", "hmac/k"])
@pytest.mark.parametrize(
    "batch_input", ["text", 5, {"plaintext": "aGk="}, ["x"], [None], [[]], [5], [{"reference": 5}], [[[[[[]]]]]]]
)
async def test_malformed_batch_input_is_rejected(transit, path, batch_input):
    await transit.key()
    await transit.key("e", type="ed25519")
    assert "failed to parse batch input" in await transit.expect_error("update", path, batch_input=batch_input)


@pytest.mark.integration
async def test_rsa_batch_decryption_runs_off_the_event_loop(transit):
    await transit.key(type="rsa-2048")
    before = transit.system.blocking_calls
    _, results = await transit.batch("encrypt/k", [{"plaintext": b64(b"%d" % n)} for n in range(40)])
    assert transit.system.blocking_calls == before
    _, decrypted = await transit.batch("decrypt/k", [{"ciphertext": item["ciphertext"]} for item in results])
    assert [base64.b64decode(item["plaintext"]) for item in decrypted] == [b"%d" % n for n in range(40)]
    assert transit.system.blocking_calls == before + -(-40 // batch.SLICE_ITEMS)


async def test_large_request_runs_off_the_event_loop(transit):
    await transit.key()
    plaintext = b64(bytes(300_000))
    before = transit.system.blocking_calls
    body = b'{"plaintext": "%b"}' % plaintext.encode()
    assert await transit.request("update", "encrypt/k", body=body)
    assert transit.system.blocking_calls == before + 1


async def test_long_batch_yields_to_the_event_loop(transit, monkeypatch):
    """With a yield interval of zero, the batch yields after every slice."""
    monkeypatch.setattr(batch, "YIELD_INTERVAL_SECONDS", 0.0)
    await transit.key()
    yields = 0

    async def count_yields():
        nonlocal yields
        while True:
            yields += 1
            await asyncio.sleep(0)

    task = asyncio.get_running_loop().create_task(count_yields())
    await transit.batch("encrypt/k", [{"plaintext": "aGk="}] * (10 * batch.SLICE_ITEMS))
    task.cancel()
    assert yields >= 9


# --- data keys


@pytest.mark.parametrize("bits", [128, 256, 512])
async def test_data_key_has_the_requested_size_and_decrypts(transit, bits):
    await transit.key()
    data = await transit.post("datakey/plaintext/k", bits=bits)
    assert len(base64.b64decode(data["plaintext"])) == bits // 8
    assert await transit.decrypt(data["ciphertext"]) == base64.b64decode(data["plaintext"])
    assert "plaintext" not in await transit.post("datakey/wrapped/k", bits=bits)


async def test_data_key_honours_context_and_associated_data(transit):
    await transit.key(derived=True)
    data = await transit.post("datakey/plaintext/k", context=CONTEXT, associated_data="YQ==")
    decrypted = await transit.decrypt(data["ciphertext"], context=CONTEXT, associated_data="YQ==")
    assert decrypted == base64.b64decode(data["plaintext"])


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("datakey/both/k", {}, "Invalid path, must be 'plaintext' or 'wrapped'"),
        ("datakey/plaintext/k", {"bits": 192}, "invalid bit length"),
        ("datakey/plaintext/k", {"bits": 0}, "invalid bit length"),
        ("datakey/plaintext/none", {}, "encryption key not found"),
        ("datakey/plaintext/k", {"context": "%"}, "illegal base64 data"),
        ("datakey/plaintext/k", {"key_version": 5}, "higher than the latest"),
        ("datakey/plaintext/e", {}, "message encryption not supported for key type ed25519"),
    ],
)
async def test_invalid_data_key_request_is_rejected(transit, path, fields, message):
    await transit.key()
    await transit.key("e", type="ed25519")
    assert message in await transit.expect_error("update", path, **fields)


@pytest.mark.parametrize("kind", ["ed25519", "ecdsa-p256", "hmac"])
async def test_signing_and_hmac_keys_reject_encryption(transit, kind):
    await transit.key(type=kind, **({"key_size": 32} if kind == "hmac" else {}))
    error = await transit.expect_error("update", "encrypt/k", plaintext="aGk=")
    assert error == f"message encryption not supported for key type {kind}"
    error = await transit.expect_error("update", "decrypt/k", ciphertext="vault:v1:aGk=")
    assert error == f"message decryption not supported for key type {kind}"


@pytest.mark.integration
async def test_rsa_rejects_oversized_plaintext_and_invalid_ciphertext(transit):
    await transit.key(type="rsa-2048")
    assert await transit.encrypt(bytes(190))
    assert "message too long" in await transit.expect_error("update", "encrypt/k", plaintext=b64(bytes(191)))
    for wrong in (b"", b"short", bytes(256), b"\xff" * 256, bytes(257)):
        error = await transit.expect_error("update", "decrypt/k", ciphertext=f"vault:v1:{b64(wrong)}")
        assert error == "failed to RSA decrypt the ciphertext: decryption error"


async def test_operation_on_a_missing_key_is_rejected(transit):
    for path, fields in (
        ("decrypt/none", {"ciphertext": "vault:v1:aGk="}),
        ("rewrap/none", {"ciphertext": "vault:v1:aGk="}),
        ("decrypt/none", {"batch_input": [{"ciphertext": "x"}]}),
        ("hmac/none", {"input": "aGk="}),
    ):
        with pytest.raises(BadRequest, match="encryption key not found"):
            await transit.request("update", path, fields)
