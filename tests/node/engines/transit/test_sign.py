"""Signatures and HMACs."""

import base64

import pytest
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, utils
from support.harness.transit import b64

from strongroom_node.engines.transit.crypto.signature_options import HASHES

CURVES = {"ecdsa-p256": (ec.SECP256R1(), 32), "ecdsa-p384": (ec.SECP384R1(), 48), "ecdsa-p521": (ec.SECP521R1(), 66)}
INPUT = b64(b"hello")


async def sign(transit, name="k", **fields):
    return (await transit.post(f"sign/{name}", **{"input": INPUT, **fields}))["signature"]


async def is_valid(transit, signature, name="k", **fields):
    return (await transit.post(f"verify/{name}", **{"input": INPUT, "signature": signature, **fields}))["valid"]


async def public_key(transit):
    text = (await transit.get("keys/k"))["keys"]["1"]["public_key"]
    return serialization.load_pem_public_key(text.encode())


@pytest.mark.parametrize("kind", ["ed25519", *CURVES, "rsa-2048"])
async def test_sign_and_verify_round_trip_across_versions(transit, kind):
    await transit.key(type=kind)
    signature = await sign(transit)
    assert await is_valid(transit, signature)
    assert not await is_valid(transit, signature, input=b64(b"other"))
    assert not await is_valid(transit, "vault:v1:AAAA") if kind not in CURVES else True
    await transit.post("keys/k/rotate")
    assert (await sign(transit)).startswith("vault:v2:")
    assert await is_valid(transit, signature)
    assert not await is_valid(transit, signature.replace(":v1:", ":v2:"))
    await transit.post("keys/k/config", min_decryption_version=2)
    error = await transit.expect_error("update", "verify/k", input=INPUT, signature=signature)
    assert "too old" in error


@pytest.mark.parametrize("kind", CURVES)
@pytest.mark.parametrize("name", HASHES)
async def test_ecdsa_signature_verifies_with_cryptography(transit, kind, name):
    await transit.key(type=kind)
    raw = base64.b64decode((await sign(transit, hash_algorithm=name)).split(":")[2])
    (await public_key(transit)).verify(raw, b"hello", ec.ECDSA(HASHES[name]))


@pytest.mark.parametrize("kind", CURVES)
async def test_jws_marshaling_concatenates_r_and_s(transit, kind):
    await transit.key(type=kind)
    text = (await sign(transit, marshaling_algorithm="jws")).split(":")[2]
    size = CURVES[kind][1]
    assert "=" not in text
    raw = base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
    assert len(raw) == 2 * size
    der = utils.encode_dss_signature(int.from_bytes(raw[:size], "big"), int.from_bytes(raw[size:], "big"))
    (await public_key(transit)).verify(der, b"hello", ec.ECDSA(hashes.SHA256()))
    assert await is_valid(transit, f"vault:v1:{text}", marshaling_algorithm="jws")
    assert await is_valid(transit, f"vault:v1:{b64(der)}")
    assert not await is_valid(transit, f"vault:v1:{text[:-4]}", marshaling_algorithm="jws")


@pytest.mark.integration
@pytest.mark.parametrize("scheme", ["pss", "pkcs1v15"])
@pytest.mark.parametrize("name", HASHES)
async def test_rsa_signature_verifies_with_cryptography(transit, scheme, name):
    await transit.key(type="rsa-2048")
    raw = base64.b64decode((await sign(transit, hash_algorithm=name, signature_algorithm=scheme)).split(":")[2])
    algorithm = HASHES[name]
    pad = padding.PKCS1v15()
    if scheme == "pss":
        pad = padding.PSS(padding.MGF1(algorithm), padding.PSS.MAX_LENGTH)
    (await public_key(transit)).verify(raw, b"hello", pad, algorithm)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("salt_length", "length"),
    [("auto", 222), ("AUTO", 222), ("0", 222), ("hash", 32), ("-1", 32), ("20", 20), (5, 5), ("222", 222)],
)
async def test_pss_uses_the_requested_salt_length(transit, salt_length, length):
    await transit.key(type="rsa-2048")
    signature = await sign(transit, salt_length=salt_length)
    raw = base64.b64decode(signature.split(":")[2])
    pad = padding.PSS(padding.MGF1(hashes.SHA256()), length)
    (await public_key(transit)).verify(raw, b"hello", pad, hashes.SHA256())
    assert await is_valid(transit, signature)
    assert await is_valid(transit, signature, salt_length=length)
    assert not await is_valid(transit, signature, salt_length=21)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"salt_length": "223"}, "requested salt length 223 is invalid"),
        ({"salt_length": "9" * 100}, "salt length neither"),
        ({"salt_length": "-2"}, "salt length is invalid: -2"),
        ({"salt_length": "long"}, "salt length neither 'auto', 'hash', nor an int: long"),
        ({"signature_algorithm": "rot13"}, "unsupported rsa signature algorithm rot13"),
        ({"hash_algorithm": "md5"}, 'invalid hash algorithm "md5"'),
        ({"marshaling_algorithm": "xml"}, 'invalid marshaling type "xml"'),
        ({"hash_algorithm": "none"}, "hash_algorithm=none requires both"),
        ({"hash_algorithm": "none", "prehashed": True}, "hash_algorithm=none requires both"),
        ({"hash_algorithm": "none", "signature_algorithm": "pkcs1v15"}, "hash_algorithm=none requires both"),
        ({"prehashed": True}, "prehashed input must be 32 bytes long"),
        ({"prehashed": True, "signature_algorithm": "pkcs1v15"}, "must be 32 bytes long"),
        ({"key_version": 2}, "requested version for signing is higher than the latest key version"),
        ({"key_version": -1}, "requested version for signing is negative"),
        ({"input": "%"}, "unable to decode input as base64: illegal base64 data at input byte 0"),
        ({"context": "%"}, "failed to base64-decode context"),
    ],
)
async def test_invalid_rsa_sign_request_is_rejected(transit, fields, message):
    await transit.key(type="rsa-2048")
    assert message in await transit.expect_error("update", "sign/k", **{"input": INPUT, **fields})


@pytest.mark.integration
async def test_hash_algorithm_none_signs_without_digest_info(transit):
    await transit.key(type="rsa-2048")
    fields = {"hash_algorithm": "none", "prehashed": True, "signature_algorithm": "pkcs1v15"}
    signature = await sign(transit, **fields)
    assert await is_valid(transit, signature, **fields)
    assert not await is_valid(transit, signature, signature_algorithm="pkcs1v15")
    error = await transit.expect_error("update", "sign/k", input=b64(bytes(300)), **fields)
    assert error == "message too long for RSA key size"


@pytest.mark.parametrize("kind", CURVES)
@pytest.mark.parametrize("length", [0, 1, 20, 31, 32, 33, 48, 63, 64])
async def test_ecdsa_accepts_prehashed_input_of_any_length(transit, kind, length):
    await transit.key(type=kind)
    digest = b64(bytes(range(1, length + 1)))
    signature = await sign(transit, input=digest, prehashed=True)
    assert await is_valid(transit, signature, input=digest, prehashed=True)
    assert not await is_valid(transit, signature, input=b64(bytes(range(2, length + 2)) or b"x"), prehashed=True)


async def test_hash_algorithm_in_the_url_takes_precedence(transit):
    await transit.key(type="ecdsa-p256")
    data = await transit.post("sign/k/sha2-512", input=INPUT, hash_algorithm="sha1", algorithm="sha2-224")
    assert await is_valid(transit, data["signature"], hash_algorithm="sha2-512")
    signature = await sign(transit, hash_algorithm="sha2-384", algorithm="sha1")
    assert await is_valid(transit, signature, algorithm="sha2-384")
    assert not await is_valid(transit, signature)


async def test_derived_ed25519_key_depends_on_the_context(transit):
    await transit.key(type="ed25519", derived=True)
    data = await transit.post("sign/k", input=INPUT, context="YQ==")
    assert await is_valid(transit, data["signature"], context="YQ==")
    assert not await is_valid(transit, data["signature"], context="Yg==")
    assert (await transit.get("keys/k", context="YQ=="))["keys"]["1"]["public_key"] == data["public_key"]
    assert (await transit.get("keys/k"))["keys"]["1"]["public_key"] == ""
    for path, fields in (("sign/k", {}), ("verify/k", {"signature": data["signature"]})):
        assert "missing 'context'" in await transit.expect_error("update", path, input=INPUT, **fields)
    _, results = await transit.batch("sign/k", [{"input": INPUT, "context": "YQ=="}, {"input": INPUT}])
    assert results[0]["publickey"] == data["public_key"]
    assert "missing 'context'" in results[1]["error"]


async def test_slow_key_types_sign_off_the_event_loop(transit):
    for kind, calls in (("ed25519", 0), ("ecdsa-p256", 0), ("ecdsa-p384", 1), ("rsa-2048", 1)):
        await transit.key(kind, type=kind)
        before = transit.system.blocking_calls
        await sign(transit, kind)
        assert transit.system.blocking_calls == before + calls


# --- invalid and malformed signatures


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "neither a 'signature' nor an 'hmac' were given to verify"),
        ({"signature": ""}, "invalid signature: no prefix"),
        ({"signature": "AAAA"}, "invalid signature: no prefix"),
        ({"signature": "vault:v1"}, "invalid signature: wrong number of fields"),
        ({"signature": "vault:vx:AAAA"}, "invalid signature: version number could not be decoded"),
        ({"signature": "vault:v2:AAAA"}, "invalid signature: version is too new"),
        ({"signature": "vault:v1:%%"}, "invalid base64 signature value"),
        ({"signature": "vault:v1:AAAA"}, "supplied signature is invalid"),
        ({"signature": "vault:v1:MAYCAQACAQAA"}, "supplied signature is invalid"),
        ({"hmac": "AAAA"}, "invalid HMAC to verify: no prefix"),
        ({"hmac": "vault:v1"}, "invalid HMAC: wrong number of fields"),
        ({"hmac": "vault:vx:AAAA"}, "invalid HMAC: version number could not be decoded"),
        ({"hmac": "vault:v2:AAAA"}, "invalid HMAC: version is too new"),
        ({"hmac": "vault:v1:%"}, "unable to decode verification HMAC as base64"),
    ],
)
async def test_malformed_signature_or_hmac_is_rejected(transit, fields, message):
    await transit.key(type="ecdsa-p256")
    assert message in await transit.expect_error("update", "verify/k", input=INPUT, **fields)


ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551


@pytest.mark.parametrize(("r", "s"), [(0, 0), (0, 1), (1, 0), (1, 1), (ORDER, ORDER), (1, ORDER + 1), (1 << 300, 1)])
async def test_degenerate_ecdsa_signature_is_invalid(transit, r, s):
    """A verifier without range checks would accept these values."""
    await transit.key(type="ecdsa-p256")
    assert not await is_valid(transit, f"vault:v1:{b64(utils.encode_dss_signature(r, s))}")


async def test_signing_rejects_missing_and_non_signing_keys(transit):
    await transit.key()
    assert (
        await transit.expect_error("update", "sign/k", input=INPUT) == "key type aes256-gcm96 does not support signing"
    )
    error = await transit.expect_error("update", "verify/k", input=INPUT, signature="vault:v1:AAAA")
    assert error == "key type aes256-gcm96 does not support verification"
    assert await transit.expect_error("update", "sign/none", input=INPUT) == "signing key not found"
    error = await transit.expect_error("update", "verify/none", input=INPUT, signature="vault:v1:AAAA")
    assert error == "signature verification key not found"


async def test_sign_and_verify_batches_report_results_per_item(transit):
    await transit.key(type="ed25519")
    response, signed = await transit.batch(
        "sign/k", [{"input": "b25l", "reference": "r"}, {"input": "%"}, {}, {"input": "dHdv"}]
    )
    assert response.status == 0
    assert signed[0]["reference"] == "r"
    assert signed[1]["error"].startswith("unable to decode input as base64")
    assert signed[2] == {"key_version": 0, "error": "missing input", "reference": ""}
    first, second = signed[0]["signature"], signed[3]["signature"]
    _, verified = await transit.batch(
        "verify/k",
        [
            {"input": "b25l", "signature": first, "reference": "x"},
            {"input": "dHdv", "signature": first},
            {"input": "dHdv", "signature": second},
            {"input": "dHdv", "signature": "bad"},
            {"signature": second},
        ],
    )
    assert verified == [
        {"valid": True, "reference": "x"},
        {"valid": False, "reference": ""},
        {"valid": True, "reference": ""},
        {"valid": False, "error": "invalid signature: no prefix", "reference": ""},
        {"valid": False, "error": "missing input", "reference": ""},
    ]


@pytest.mark.parametrize(
    ("items", "message"),
    [
        ([{"input": "aGk="}], "no batch_input elements have 'signature' or 'hmac'"),
        ([{"signature": "x"}, {"input": "aGk="}], "some elements of batch_input are missing 'signature'"),
        ([{"hmac": "x"}, {"input": "aGk="}], "some elements of batch_input are missing 'hmac'"),
        ([{"hmac": "x"}, {"signature": "x"}], "elements of batch_input must all provide 'signature' or all provide"),
    ],
)
async def test_verify_batch_must_not_mix_signatures_and_hmacs(transit, items, message):
    await transit.key(type="ed25519")
    assert message in await transit.expect_error("update", "verify/k", batch_input=items)


# --- HMAC


@pytest.mark.parametrize("kind", ["aes256-gcm96", "ed25519", "hmac"])
@pytest.mark.parametrize("name", HASHES)
async def test_hmac_verifies_with_every_hash_algorithm(transit, kind, name):
    await transit.key(type=kind, **({"key_size": 100} if kind == "hmac" else {}))
    mac = (await transit.post(f"hmac/k/{name}", input=INPUT))["hmac"]
    assert mac == (await transit.post("hmac/k", input=INPUT, algorithm=name))["hmac"]
    assert (await transit.post(f"verify/k/{name}", input=INPUT, hmac=mac))["valid"]
    assert (await transit.post("verify/k", input=INPUT, hmac=mac, hash_algorithm=name))["valid"]
    assert not (await transit.post(f"verify/k/{name}", input=b64(b"other"), hmac=mac))["valid"]
    assert not (await transit.post(f"verify/k/{name}", input=INPUT, hmac=f"vault:v1:{b64(bytes(20))}"))["valid"]


async def test_hmac_respects_the_minimum_key_versions(transit):
    await transit.key()
    first = (await transit.post("hmac/k", input=INPUT))["hmac"]
    await transit.post("keys/k/rotate")
    assert (await transit.post("hmac/k", input=INPUT))["hmac"].startswith("vault:v2:")
    assert (await transit.post("hmac/k", input=INPUT, key_version=1))["hmac"] == first
    assert (await transit.post("verify/k", input=INPUT, hmac=first))["valid"]
    await transit.post("keys/k/config", min_encryption_version=2)
    error = await transit.expect_error("update", "hmac/k", input=INPUT, key_version=1)
    assert error == "cannot generate HMAC: version is too old (disallowed by policy)"
    await transit.post("keys/k/config", min_decryption_version=2)
    error = await transit.expect_error("update", "verify/k", input=INPUT, hmac=first)
    assert error == "cannot verify HMAC: version is too old (disallowed by policy)"


async def test_hmac_batches_report_results_per_item(transit):
    await transit.key()
    _, results = await transit.batch("hmac/k", [{"input": INPUT, "reference": "x"}, {"input": "%"}, {}])
    assert results[0]["reference"] == "x"
    assert results[2] == {"error": "missing input for HMAC", "reference": ""}
    text = results[0]["hmac"]
    _, verified = await transit.batch(
        "verify/k", [{"input": INPUT, "hmac": text}, {"input": "aGk=", "hmac": text}, {"input": INPUT, "hmac": "bad"}]
    )
    assert verified == [
        {"valid": True, "reference": ""},
        {"reference": ""},
        {"error": "invalid HMAC to verify: no prefix", "reference": ""},
    ]


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("hmac/k", {}, "missing input for HMAC"),
        ("hmac/k", {"input": "%"}, "unable to decode input as base64"),
        ("hmac/k/md5", {"input": INPUT}, 'unsupported algorithm "md5"'),
        ("hmac/k", {"input": INPUT, "algorithm": "none"}, 'unsupported algorithm "none"'),
        ("hmac/k", {"input": INPUT, "key_version": 2}, "key version does not exist; latest key version is 1"),
        ("hmac/k", {"input": INPUT, "key_version": -1}, "key version does not exist (cannot be negative)"),
        ("verify/k/md5", {"input": INPUT, "hmac": "vault:v1:AAAA"}, 'invalid hash algorithm "md5"'),
        ("verify/k/none", {"input": INPUT, "hmac": "vault:v1:AAAA"}, 'unsupported algorithm "none"'),
    ],
)
async def test_invalid_hmac_request_is_rejected(transit, path, fields, message):
    await transit.key()
    assert message in await transit.expect_error("update", path, **fields)


async def test_signature_context_is_rejected_instead_of_ignored(transit):
    await transit.key(type="ed25519")
    item = {"input": "AA==", "signature_context": "AA=="}
    assert "signature_context" in await transit.expect_error("update", "sign/k", **item)
    _, (result,) = await transit.batch("sign/k", [item])
    assert "signature_context is not supported" in result["error"]
