"""Property tests of encryption, batches and signatures."""

import asyncio
import base64
from contextlib import asynccontextmanager, suppress

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.harness.clocks import FakeClock
from support.harness.mounted import build_mount, open_memory
from support.harness.transit import Transit, b64

from strongroom_node.engines.transit import ENGINE
from strongroom_node.engines.transit.key_types import KEY_TYPES, KeyFamily
from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration

CIPHERS = [kind.name for kind in KEY_TYPES.values() if kind.family is KeyFamily.AEAD]
EXAMPLES = settings(max_examples=40, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])


@asynccontextmanager
async def mount_transit():
    clock = FakeClock()
    store = await open_memory(clock)
    yield Transit(store, ENGINE, build_mount("transit"), clock)
    await store.close()


def run_with_mount(test):
    """Run an asynchronous test on a new mount; Hypothesis calls this once for each example."""

    async def inside():
        async with mount_transit() as transit:
            await test(transit)

    asyncio.run(inside())


@EXAMPLES
@given(st.sampled_from(CIPHERS), st.booleans(), st.binary(max_size=64), st.integers(min_value=0), st.integers(0, 7))
def test_ciphertext_with_any_flipped_bit_is_rejected(kind, derived, plaintext, at, bit):
    async def test(transit):
        context = {"context": "Y3R4"} if derived else {}
        await transit.key(type=kind, derived=derived)
        blob = bytearray(base64.b64decode((await transit.encrypt(plaintext, **context)).split(":")[2]))
        blob[at % len(blob)] ^= 1 << bit
        error = await transit.expect_error("update", "decrypt/k", ciphertext=f"vault:v1:{b64(bytes(blob))}", **context)
        assert error == "cipher: message authentication failed"

    run_with_mount(test)


async def test_every_bit_of_a_ciphertext_is_authenticated(transit):
    await transit.key()
    blob = base64.b64decode((await transit.encrypt(b"data")).split(":")[2])
    items = []
    for at in range(8 * len(blob)):
        changed = bytearray(blob)
        changed[at // 8] ^= 1 << at % 8
        items.append({"ciphertext": f"vault:v1:{b64(bytes(changed))}"})
    _, results = await transit.batch("decrypt/k", items)
    assert {result.get("error") for result in results} == {"cipher: message authentication failed"}


@pytest.mark.parametrize("length", range(30))
async def test_truncated_ciphertext_is_rejected(transit, length):
    await transit.key()
    blob = base64.b64decode((await transit.encrypt(b"data")).split(":")[2])
    error = await transit.expect_error("update", "decrypt/k", ciphertext=f"vault:v1:{b64(blob[:length])}")
    assert error in {"invalid ciphertext length", "cipher: message authentication failed"}


@EXAMPLES
@given(
    st.sampled_from(CIPHERS),
    st.lists(st.tuples(st.binary(max_size=40), st.binary(max_size=10)), min_size=1, max_size=8),
)
def test_batch_results_equal_single_results(kind, items):
    """Convergent keys make the results comparable byte for byte."""

    async def test(transit):
        await transit.key(type=kind, derived=True, convergent_encryption=True)
        batch_input = [
            {"plaintext": b64(plaintext), "context": "Y3R4", "associated_data": b64(associated)}
            for plaintext, associated in items
        ]
        _, batched = await transit.batch("encrypt/k", batch_input)
        singles = [await transit.post("encrypt/k", **item) for item in batch_input]
        assert [result["ciphertext"] for result in batched] == [result["ciphertext"] for result in singles]
        sealed = [
            {"ciphertext": result["ciphertext"], "context": "Y3R4", "associated_data": item["associated_data"]}
            for result, item in zip(batched, batch_input, strict=True)
        ]
        _, decrypted = await transit.batch("decrypt/k", sealed)
        assert [result["plaintext"] for result in decrypted] == [item["plaintext"] for item in batch_input]

    run_with_mount(test)


@EXAMPLES
@given(st.lists(st.text(max_size=12), min_size=1, max_size=6))
def test_batch_item_fails_with_the_same_error_as_a_single_request(texts):
    async def test(transit):
        await transit.key()
        _, results = await transit.batch("encrypt/k", [{"plaintext": text} for text in texts])
        for text, result in zip(texts, results, strict=True):
            if "error" in result:
                assert result["error"] == await transit.expect_error("update", "encrypt/k", plaintext=text)
            else:
                decrypted = await transit.decrypt(result["ciphertext"])
                assert decrypted == base64.b64decode(text)

    run_with_mount(test)


SMALL = st.binary(max_size=2)


@EXAMPLES
@given(
    st.sampled_from(CIPHERS),
    st.tuples(st.binary(min_size=1, max_size=2), SMALL, st.integers(1, 2)),
    st.tuples(st.binary(min_size=1, max_size=2), SMALL, st.integers(1, 2)),
)
def test_convergent_ciphertexts_are_equal_only_for_equal_context_plaintext_and_version(kind, first, second):
    async def test(transit):
        await transit.key(type=kind, derived=True, convergent_encryption=True)
        await transit.post("keys/k/rotate")
        ciphertexts = [
            await transit.encrypt(plaintext, context=b64(context), key_version=version)
            for context, plaintext, version in (first, second)
        ]
        assert (ciphertexts[0] == ciphertexts[1]) == (first == second)
        assert (ciphertexts[0].split(":")[2] == ciphertexts[1].split(":")[2]) == (first == second)

    run_with_mount(test)


@EXAMPLES
@given(
    st.sampled_from([*CIPHERS]),
    st.booleans(),
    st.lists(st.binary(max_size=30), min_size=1, max_size=5),
    st.lists(st.sampled_from(["rotate", "rewrap", "raise"]), max_size=8),
)
def test_rewrapped_data_stays_decryptable_through_rotation_and_trim(kind, derived, plaintexts, steps):
    """Data that is rewrapped before the minimum version is raised can be decrypted afterwards."""

    async def test(transit):
        context = {"context": "Y3R4"} if derived else {}
        await transit.key(type=kind, derived=derived)
        texts = [await transit.encrypt(plaintext, **context) for plaintext in plaintexts]
        for step in steps:
            if step == "rotate":
                await transit.post("keys/k/rotate")
                continue
            _, results = await transit.batch("rewrap/k", [{"ciphertext": text, **context} for text in texts])
            texts = [result["ciphertext"] for result in results]
            if step == "raise":
                latest = (await transit.get("keys/k"))["latest_version"]
                await transit.post("keys/k/config", min_decryption_version=latest, min_encryption_version=latest)
                await transit.post("keys/k/trim", min_available_version=latest)
        assert [await transit.decrypt(text, **context) for text in texts] == plaintexts

    run_with_mount(test)


@EXAMPLES
@given(st.sampled_from(["ed25519", "ecdsa-p256", "hmac"]), st.binary(max_size=50), st.integers(0), st.integers(0, 7))
def test_a_signature_or_hmac_with_any_flipped_bit_is_not_valid(kind, data, at, bit):
    async def test(transit):
        await transit.key(type=kind, **({"key_size": 32} if kind == "hmac" else {}))
        path, field = ("hmac/k", "hmac") if kind == "hmac" else ("sign/k", "signature")
        original = (await transit.post(path, input=b64(data)))[field]
        assert (await transit.post("verify/k", input=b64(data), **{field: original}))["valid"]
        blob = bytearray(base64.b64decode(original.split(":")[2]))
        blob[at % len(blob)] ^= 1 << bit
        with suppress(BadRequest):  # the flipped bit may make the signature invalid DER
            data_out = await transit.post("verify/k", input=b64(data), **{field: f"vault:v1:{b64(bytes(blob))}"})
            assert not data_out["valid"]

    run_with_mount(test)
