"""Encrypting, decrypting, rewrapping, data keys; one and many."""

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
CONTEXT_MISSING = "missing 'context' for key derivation"


@pytest.mark.parametrize("kind", [*CIPHERS, "rsa-2048"])
async def test_there_and_back(transit, kind):
    await transit.key(type=kind)
    for plaintext in (b"", b"x", bytes(range(190))):
        ciphertext = await transit.encrypt(plaintext)
        assert ciphertext.startswith("vault:v1:")
        assert ciphertext != await transit.encrypt(plaintext)
        assert await transit.decrypt(ciphertext) == plaintext


@pytest.mark.parametrize("kind", CIPHERS)
async def test_associated_data_must_be_given_again(transit, kind):
    await transit.key(type=kind)
    ciphertext = await transit.encrypt(b"hi", associated_data=b64(b"header"))
    assert await transit.decrypt(ciphertext, associated_data=b64(b"header")) == b"hi"
    for wrong in ({}, {"associated_data": b64(b"other")}):
        told = await transit.expect_error("update", "decrypt/k", ciphertext=ciphertext, **wrong)
        assert told == "cipher: message authentication failed"


async def test_associated_data_of_rsa_is_refused(transit):
    await transit.key(type="rsa-2048")
    told = await transit.expect_error("update", "encrypt/k", plaintext="aGk=", associated_data="aGk=")
    assert told == "'associated_data' provided for non-AEAD cipher suite rsa-2048"


@pytest.mark.parametrize("kind", CIPHERS)
async def test_derived_keys_need_their_context(transit, kind):
    await transit.key(type=kind, derived=True)
    ciphertext = await transit.encrypt(b"hi", context=CONTEXT)
    assert ciphertext != await transit.encrypt(b"hi", context=CONTEXT)
    assert await transit.decrypt(ciphertext, context=CONTEXT) == b"hi"
    told = await transit.expect_error("update", "decrypt/k", ciphertext=ciphertext, context=b64(b"tenant-2"))
    assert told == "cipher: message authentication failed"
    assert CONTEXT_MISSING in await transit.expect_error("update", "decrypt/k", ciphertext=ciphertext)
    assert CONTEXT_MISSING in await transit.expect_error("update", "encrypt/k", plaintext="aGk=")


@pytest.mark.parametrize("kind", CIPHERS)
async def test_convergent_keys_encrypt_the_same_to_the_same(transit, kind):
    await transit.key(type=kind, derived=True, convergent_encryption=True)
    first = await transit.encrypt(b"hi", context=CONTEXT)
    assert first == await transit.encrypt(b"hi", context=CONTEXT)
    assert first != await transit.encrypt(b"ho", context=CONTEXT)
    assert first != await transit.encrypt(b"hi", context=b64(b"tenant-2"))
    assert await transit.decrypt(first, context=CONTEXT) == b"hi"
    await transit.post("keys/k/rotate")
    assert first != await transit.encrypt(b"hi", context=CONTEXT)
    assert first == await transit.encrypt(b"hi", context=CONTEXT, key_version=1)


async def test_associated_data_change_the_nonce_of_a_convergent_key(transit):
    """One nonce for the same text with different associated data would give the authentication key away."""
    await transit.key(derived=True, convergent_encryption=True)
    made = [
        await transit.encrypt(b"hi", context=CONTEXT, **more)
        for more in ({}, {"associated_data": b64(b"a")}, {"associated_data": b64(b"b")})
    ]
    nonces = {base64.b64decode(text.split(":")[2])[:12] for text in made}
    assert len(nonces) == 3
    assert made[1] == await transit.encrypt(b"hi", context=CONTEXT, associated_data=b64(b"a"))
    assert await transit.decrypt(made[2], context=CONTEXT, associated_data=b64(b"b")) == b"hi"


@pytest.mark.parametrize("kind", CIPHERS)
async def test_every_item_of_a_batch_has_a_nonce_of_its_own(transit, kind):
    """Two texts with one nonce would give both and the authentication key away."""
    await transit.key(type=kind)
    await transit.post("keys/k/rotate")
    items = [{"plaintext": "aGk=", "key_version": number % 3} for number in range(2 * batch.SLICE_ITEMS + 1)]
    _, results = await transit.batch("encrypt/k", [{"plaintext": "%"}, *items])
    texts = [result["ciphertext"] for result in results[1:]]
    size = KEY_TYPES[kind].nonce_bytes
    assert len({base64.b64decode(text.split(":")[2])[:size] for text in texts}) == len(items)
    assert [await transit.decrypt(text) for text in texts[-3:]] == [b"hi"] * 3


@pytest.mark.parametrize(
    ("fields", "told"),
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
async def test_what_cannot_be_encrypted(transit, fields, told):
    await transit.key()
    await transit.post("keys/k/rotate")
    await transit.post("keys/k/rotate")
    await transit.post("keys/k/config", min_encryption_version=2)
    assert told in await transit.expect_error("update", "encrypt/k", **fields)


async def test_nothing_is_encrypted_with_a_version_that_may_not_decrypt(transit):
    await transit.key()
    await transit.post("keys/k/rotate")
    await transit.post("keys/k/config", min_decryption_version=2)
    for path, field in (("encrypt/k", "plaintext"), ("hmac/k", "input")):
        told = await transit.expect_error("update", path, **{field: "aGk=", "key_version": 1})
        assert told == "no such key version"


# --- versions


async def test_old_versions_decrypt_until_they_are_forbidden(transit):
    await transit.key()
    first = await transit.encrypt(b"one")
    await transit.post("keys/k/rotate")
    second = await transit.encrypt(b"two")
    assert second.startswith("vault:v2:")
    assert [await transit.decrypt(text) for text in (first, second)] == [b"one", b"two"]
    await transit.post("keys/k/config", min_decryption_version=2)
    for path in ("decrypt/k", "rewrap/k"):
        told = await transit.expect_error("update", path, ciphertext=first)
        assert told == "ciphertext or signature version is disallowed by policy (too old)"
    await transit.post("keys/k/config", min_decryption_version=1)
    assert await transit.decrypt(first) == b"one"


@pytest.mark.parametrize("kind", [*CIPHERS, "rsa-2048"])
async def test_rewrap(transit, kind):
    await transit.key(type=kind)
    old = await transit.encrypt(b"data")
    await transit.post("keys/k/rotate")
    new = await transit.post("rewrap/k", ciphertext=old)
    assert new["key_version"] == 2
    assert await transit.decrypt(new["ciphertext"]) == b"data"
    back = await transit.post("rewrap/k", ciphertext=new["ciphertext"], key_version=1)
    assert back["ciphertext"].startswith("vault:v1:")
    assert await transit.decrypt(back["ciphertext"]) == b"data"
    assert await transit.expect_error("update", "rewrap/k") == "missing ciphertext to decrypt"


async def test_rewrapping_keeps_associated_data(transit):
    await transit.key()
    data = {"associated_data": b64(b"header")}
    old = await transit.encrypt(b"hi", **data)
    await transit.post("keys/k/rotate")
    _, (one,) = await transit.batch("rewrap/k", [{"ciphertext": old, **data}])
    for new in (one, await transit.post("rewrap/k", ciphertext=old, **data)):
        assert new["ciphertext"].startswith("vault:v2:")
        assert await transit.decrypt(new["ciphertext"], **data) == b"hi"
    told = await transit.expect_error("update", "rewrap/k", ciphertext=old)
    assert told == "cipher: message authentication failed"


# --- keys made on the way


async def test_encrypting_makes_the_key(transit):
    await transit.encrypt(b"hi", "new")
    assert (await transit.get("keys/new"))["type"] == "aes256-gcm96"
    await transit.encrypt(b"hi", "ctx", context=CONTEXT, type="chacha20-poly1305")
    made = await transit.get("keys/ctx")
    assert (made["type"], made["derived"], made["convergent_encryption"]) == ("chacha20-poly1305", True, False)
    first = await transit.encrypt(b"hi", "conv", context=CONTEXT, convergent_encryption=True)
    assert first == await transit.encrypt(b"hi", "conv", context=CONTEXT)


@pytest.mark.parametrize(
    ("fields", "told"),
    [
        ({"plaintext": "%"}, "illegal base64 data at input byte 0"),
        ({"plaintext": "aGk=", "type": "des"}, "unknown key type des"),
        ({"plaintext": "aGk=", "type": "ecdsa-p256"}, "key type ecdsa-p256 not supported for this operation"),
        ({"plaintext": "aGk=", "convergent_encryption": True}, "so context is required"),
        ({"batch_input": [{"plaintext": "aGk="}], "convergent_encryption": True}, "so context is required"),
        ({"batch_input": []}, "missing batch input to process"),
    ],
)
async def test_a_request_that_cannot_be_right_makes_no_key(transit, fields, told):
    assert told in await transit.expect_error("update", "encrypt/new", **fields)
    assert await transit.get("keys/new") is None


async def test_upsert_can_be_forbidden(transit):
    await transit.post("config/keys", disable_upsert=True)
    assert await transit.expect_error("update", "encrypt/new", plaintext="aGk=") == "encryption key not found"
    assert await transit.get("keys/new") is None
    await transit.key("new")
    assert await transit.encrypt(b"hi", "new")


async def test_encrypting_with_an_unknown_key_is_a_create(transit):
    exists = transit.table.match("encrypt/k", Operation.UPDATE)[0].exists

    def asked(name):
        request = type("R", (), {"fields": {"name": name}})()
        return exists(transit.engine, request)

    assert not asked("k")
    await transit.key()
    assert asked("k")


async def test_of_many_that_make_the_same_key_at_once_all_can_be_decrypted(transit):
    made = await asyncio.gather(*(transit.encrypt(b"%d" % number, "new") for number in range(20)))
    assert (await transit.get("keys/new"))["latest_version"] == 1
    assert [await transit.decrypt(text, "new") for text in made] == [b"%d" % number for number in range(20)]


# --- batches


async def test_null_means_absent_in_a_batch(transit):
    """Clients in typed languages send every field."""
    await transit.body("update", "keys/k", {})
    sent = {"plaintext": "aGk=", "key_version": None, "context": None, "reference": None}
    _, (made,) = await transit.batch("encrypt/k", [sent])
    again = {"ciphertext": made["ciphertext"], "key_version": None, "nonce": None}
    _, (rewrapped,) = await transit.batch("rewrap/k", [again])
    _, (opened,) = await transit.batch("decrypt/k", [{"ciphertext": rewrapped["ciphertext"], "context": None}])
    assert opened["plaintext"] == "aGk="


async def test_a_batch_keeps_order_and_references(transit):
    await transit.key()
    items = [{"plaintext": b64(b"%d" % n), "reference": f"r{n}"} for n in range(300)]
    response, results = await transit.batch("encrypt/k", items)
    assert response.status == 0
    assert [one["reference"] for one in results] == [f"r{n}" for n in range(300)]
    _, opened = await transit.batch("decrypt/k", [{"ciphertext": one["ciphertext"]} for one in results])
    assert [base64.b64decode(one["plaintext"]) for one in opened] == [b"%d" % n for n in range(300)]
    assert {one["reference"] for one in opened} == {""}
    await transit.post("keys/k/rotate")
    _, again = await transit.batch("rewrap/k", [{"ciphertext": one["ciphertext"]} for one in results])
    assert {one["key_version"] for one in again} == {2}


async def test_failed_items_are_told_one_by_one(transit):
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
async def test_the_caller_may_choose_the_status_of_a_partial_failure(transit, items, code, status, warned):
    await transit.key()
    fields = {} if code is None else {"partial_failure_response_code": code}
    given = [{"plaintext": "aGk=" if letter == "g" else "%"} for letter in items]
    response, _ = await transit.batch("encrypt/k", given, **fields)
    assert response.status == status
    assert bool(response.warnings) == warned


async def test_batches_of_derived_keys(transit):
    await transit.key(derived=True)
    items = [{"plaintext": b64(text), "context": b64(text)} for text in (b"a", b"b")]
    _, results = await transit.batch("encrypt/k", items)
    swapped = [
        {"ciphertext": results[0]["ciphertext"], "context": b64(b"b")},
        {"ciphertext": results[1]["ciphertext"], "context": b64(b"b")},
    ]
    _, opened = await transit.batch("decrypt/k", swapped)
    assert opened[0]["error"] == "cipher: message authentication failed"
    assert opened[1]["plaintext"] == b64(b"b")
    for path, field in (("encrypt/k", "plaintext"), ("decrypt/k", "ciphertext"), ("rewrap/k", "ciphertext")):
        mixed = [{field: "aGk=", "context": "YQ=="}, {field: "aGk="}]
        told = await transit.expect_error("update", path, batch_input=mixed)
        assert told == "context should be set either in all the request blocks or in none"


@pytest.mark.parametrize("path", ["encrypt/k", "decrypt/k", "rewrap/k", "sign/e", "hmac/k"])
@pytest.mark.parametrize(
    "given", ["text", 5, {"plaintext": "aGk="}, ["x"], [None], [[]], [5], [{"reference": 5}], [[[[[[]]]]]]]
)
async def test_what_is_no_batch(transit, path, given):
    await transit.key()
    await transit.key("e", type="ed25519")
    assert "failed to parse batch input" in await transit.expect_error("update", path, batch_input=given)


@pytest.mark.integration
async def test_rsa_batches_leave_the_event_loop(transit):
    await transit.key(type="rsa-2048")
    before = transit.system.blocking_calls
    _, results = await transit.batch("encrypt/k", [{"plaintext": b64(b"%d" % n)} for n in range(40)])
    assert transit.system.blocking_calls == before
    _, opened = await transit.batch("decrypt/k", [{"ciphertext": one["ciphertext"]} for one in results])
    assert [base64.b64decode(one["plaintext"]) for one in opened] == [b"%d" % n for n in range(40)]
    assert transit.system.blocking_calls == before + -(-40 // batch.SLICE_ITEMS)


async def test_large_bodies_leave_the_event_loop(transit):
    await transit.key()
    plaintext = b64(bytes(300_000))
    before = transit.system.blocking_calls
    body = b'{"plaintext": "%b"}' % plaintext.encode()
    assert await transit.request("update", "encrypt/k", body=body)
    assert transit.system.blocking_calls == before + 1


async def test_other_requests_have_their_turn_during_a_long_batch(transit, monkeypatch):
    """As often as its items take long."""
    monkeypatch.setattr(batch, "YIELD_INTERVAL_SECONDS", 0.0)
    await transit.key()
    turns = 0

    async def other():
        nonlocal turns
        while True:
            turns += 1
            await asyncio.sleep(0)

    task = asyncio.get_running_loop().create_task(other())
    await transit.batch("encrypt/k", [{"plaintext": "aGk="}] * (10 * batch.SLICE_ITEMS))
    task.cancel()
    assert turns >= 9


# --- data keys


@pytest.mark.parametrize("bits", [128, 256, 512])
async def test_data_keys(transit, bits):
    await transit.key()
    made = await transit.post("datakey/plaintext/k", bits=bits)
    assert len(base64.b64decode(made["plaintext"])) == bits // 8
    assert await transit.decrypt(made["ciphertext"]) == base64.b64decode(made["plaintext"])
    assert "plaintext" not in await transit.post("datakey/wrapped/k", bits=bits)


async def test_data_keys_with_context_and_associated_data(transit):
    await transit.key(derived=True)
    made = await transit.post("datakey/plaintext/k", context=CONTEXT, associated_data="YQ==")
    opened = await transit.decrypt(made["ciphertext"], context=CONTEXT, associated_data="YQ==")
    assert opened == base64.b64decode(made["plaintext"])


@pytest.mark.parametrize(
    ("path", "fields", "told"),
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
async def test_data_keys_that_cannot_be(transit, path, fields, told):
    await transit.key()
    await transit.key("e", type="ed25519")
    assert told in await transit.expect_error("update", path, **fields)


@pytest.mark.parametrize("kind", ["ed25519", "ecdsa-p256", "hmac"])
async def test_keys_that_do_not_encrypt(transit, kind):
    await transit.key(type=kind, **({"key_size": 32} if kind == "hmac" else {}))
    told = await transit.expect_error("update", "encrypt/k", plaintext="aGk=")
    assert told == f"message encryption not supported for key type {kind}"
    told = await transit.expect_error("update", "decrypt/k", ciphertext="vault:v1:aGk=")
    assert told == f"message decryption not supported for key type {kind}"


@pytest.mark.integration
async def test_rsa_has_an_end(transit):
    await transit.key(type="rsa-2048")
    assert await transit.encrypt(bytes(190))
    assert "message too long" in await transit.expect_error("update", "encrypt/k", plaintext=b64(bytes(191)))
    for wrong in (b"", b"short", bytes(256), b"\xff" * 256, bytes(257)):
        told = await transit.expect_error("update", "decrypt/k", ciphertext=f"vault:v1:{b64(wrong)}")
        assert told == "failed to RSA decrypt the ciphertext: decryption error"


async def test_unknown_keys(transit):
    for path, fields in (
        ("decrypt/none", {"ciphertext": "vault:v1:aGk="}),
        ("rewrap/none", {"ciphertext": "vault:v1:aGk="}),
        ("decrypt/none", {"batch_input": [{"ciphertext": "x"}]}),
        ("hmac/none", {"input": "aGk="}),
    ):
        with pytest.raises(BadRequest, match="encryption key not found"):
            await transit.request("update", path, fields)
