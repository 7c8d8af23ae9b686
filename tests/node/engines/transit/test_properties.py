"""What holds for every input."""

import asyncio
import base64
from contextlib import asynccontextmanager, suppress

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.harness.mounted import Clock, a_mount, open_memory
from support.harness.transit import Transit, b64

from strongroom_node.engines.transit import ENGINE
from strongroom_node.engines.transit.key_types import KEY_TYPES, KeyFamily
from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration

CIPHERS = [kind.name for kind in KEY_TYPES.values() if kind.family is KeyFamily.AEAD]
EXAMPLES = settings(max_examples=40, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])


@asynccontextmanager
async def mounted():
    clock = Clock()
    store = await open_memory(clock)
    yield Transit(store, ENGINE, a_mount("transit"), clock)
    await store.close()


def run(test):
    """Run an asynchronous test with a mount of its own; Hypothesis calls it once for each example."""

    async def inside():
        async with mounted() as transit:
            await test(transit)

    asyncio.run(inside())


@EXAMPLES
@given(st.sampled_from(CIPHERS), st.booleans(), st.binary(max_size=64), st.integers(min_value=0), st.integers(0, 7))
def test_a_ciphertext_with_any_flipped_bit_is_refused(kind, derived, plaintext, at, bit):
    async def test(transit):
        context = {"context": "Y3R4"} if derived else {}
        await transit.key(type=kind, derived=derived)
        blob = bytearray(base64.b64decode((await transit.encrypt(plaintext, **context)).split(":")[2]))
        blob[at % len(blob)] ^= 1 << bit
        told = await transit.expect_error("update", "decrypt/k", ciphertext=f"vault:v1:{b64(bytes(blob))}", **context)
        assert told == "cipher: message authentication failed"

    run(test)


async def test_every_bit_of_one_ciphertext_counts(transit):
    await transit.key()
    blob = base64.b64decode((await transit.encrypt(b"data")).split(":")[2])
    items = []
    for at in range(8 * len(blob)):
        changed = bytearray(blob)
        changed[at // 8] ^= 1 << at % 8
        items.append({"ciphertext": f"vault:v1:{b64(bytes(changed))}"})
    _, results = await transit.batch("decrypt/k", items)
    assert {one.get("error") for one in results} == {"cipher: message authentication failed"}


@pytest.mark.parametrize("cut", range(30))
async def test_a_ciphertext_that_was_cut_is_refused(transit, cut):
    await transit.key()
    blob = base64.b64decode((await transit.encrypt(b"data")).split(":")[2])
    told = await transit.expect_error("update", "decrypt/k", ciphertext=f"vault:v1:{b64(blob[:cut])}")
    assert told in {"invalid ciphertext length", "cipher: message authentication failed"}


@EXAMPLES
@given(
    st.sampled_from(CIPHERS),
    st.lists(st.tuples(st.binary(max_size=40), st.binary(max_size=10)), min_size=1, max_size=8),
)
def test_a_batch_gives_what_single_requests_give(kind, items):
    """Convergent keys, so that results can be compared byte by byte."""

    async def test(transit):
        await transit.key(type=kind, derived=True, convergent_encryption=True)
        given_items = [
            {"plaintext": b64(plaintext), "context": "Y3R4", "associated_data": b64(associated)}
            for plaintext, associated in items
        ]
        _, many = await transit.batch("encrypt/k", given_items)
        one_by_one = [await transit.post("encrypt/k", **item) for item in given_items]
        assert [one["ciphertext"] for one in many] == [one["ciphertext"] for one in one_by_one]
        sealed = [
            {"ciphertext": one["ciphertext"], "context": "Y3R4", "associated_data": item["associated_data"]}
            for one, item in zip(many, given_items, strict=True)
        ]
        _, opened = await transit.batch("decrypt/k", sealed)
        assert [one["plaintext"] for one in opened] == [item["plaintext"] for item in given_items]

    run(test)


@EXAMPLES
@given(st.lists(st.text(max_size=12), min_size=1, max_size=6))
def test_a_batch_refuses_what_single_requests_refuse(texts):
    async def test(transit):
        await transit.key()
        _, many = await transit.batch("encrypt/k", [{"plaintext": text} for text in texts])
        for text, result in zip(texts, many, strict=True):
            if "error" in result:
                assert result["error"] == await transit.expect_error("update", "encrypt/k", plaintext=text)
            else:
                opened = await transit.decrypt(result["ciphertext"])
                assert opened == base64.b64decode(text)

    run(test)


SMALL = st.binary(max_size=2)


@EXAMPLES
@given(
    st.sampled_from(CIPHERS),
    st.tuples(st.binary(min_size=1, max_size=2), SMALL, st.integers(1, 2)),
    st.tuples(st.binary(min_size=1, max_size=2), SMALL, st.integers(1, 2)),
)
def test_convergent_ciphertexts_are_equal_only_for_equal_context_plaintext_and_version(kind, one, two):
    async def test(transit):
        await transit.key(type=kind, derived=True, convergent_encryption=True)
        await transit.post("keys/k/rotate")
        made = [
            await transit.encrypt(plaintext, context=b64(context), key_version=version)
            for context, plaintext, version in (one, two)
        ]
        assert (made[0] == made[1]) == (one == two)
        assert (made[0].split(":")[2] == made[1].split(":")[2]) == (one == two)

    run(test)


@EXAMPLES
@given(
    st.sampled_from([*CIPHERS]),
    st.booleans(),
    st.lists(st.binary(max_size=30), min_size=1, max_size=5),
    st.lists(st.sampled_from(["rotate", "rewrap", "raise"]), max_size=8),
)
def test_rewrapping_never_loses_anything(kind, derived, plaintexts, steps):
    """Whatever is rewrapped before the minimum is raised can be read afterwards."""

    async def test(transit):
        context = {"context": "Y3R4"} if derived else {}
        await transit.key(type=kind, derived=derived)
        texts = [await transit.encrypt(plaintext, **context) for plaintext in plaintexts]
        for step in steps:
            if step == "rotate":
                await transit.post("keys/k/rotate")
                continue
            _, results = await transit.batch("rewrap/k", [{"ciphertext": text, **context} for text in texts])
            texts = [one["ciphertext"] for one in results]
            if step == "raise":
                latest = (await transit.get("keys/k"))["latest_version"]
                await transit.post("keys/k/config", min_decryption_version=latest, min_encryption_version=latest)
                await transit.post("keys/k/trim", min_available_version=latest)
        assert [await transit.decrypt(text, **context) for text in texts] == plaintexts

    run(test)


@EXAMPLES
@given(st.sampled_from(["ed25519", "ecdsa-p256", "hmac"]), st.binary(max_size=50), st.integers(0), st.integers(0, 7))
def test_a_signature_or_hmac_with_any_flipped_bit_is_not_valid(kind, data, at, bit):
    async def test(transit):
        await transit.key(type=kind, **({"key_size": 32} if kind == "hmac" else {}))
        path, field = ("hmac/k", "hmac") if kind == "hmac" else ("sign/k", "signature")
        made = (await transit.post(path, input=b64(data)))[field]
        assert (await transit.post("verify/k", input=b64(data), **{field: made}))["valid"]
        blob = bytearray(base64.b64decode(made.split(":")[2]))
        blob[at % len(blob)] ^= 1 << bit
        with suppress(BadRequest):  # of a signature that is no DER any more
            answer = await transit.post("verify/k", input=b64(data), **{field: f"vault:v1:{b64(bytes(blob))}"})
            assert not answer["valid"]

    run(test)
