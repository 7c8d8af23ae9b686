"""Key import (BYOK), wrapped export and key agreement."""

import base64
import json
import os
from functools import cache

import pytest
from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import dsa, ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from support.harness.transit import b64

from strongroom_node.engines.transit import key_import, versions, wrapping
from strongroom_node.engines.transit.key_types import KEY_TYPES
from strongroom_storage.crypto.entropy import random_bytes

RSA = rsa.generate_private_key(65537, 2048)


def to_der(key):
    return key.private_bytes(
        serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def to_public_pem(key):
    return (
        key.public_key()
        .public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
        .decode()
    )


class Wrapper:
    """Wraps keys with a mount's wrapping key, as a client does."""

    def __init__(self, text):
        self.public = serialization.load_pem_public_key(text.encode())

    def __call__(self, secret, algorithm=None, ephemeral_bytes=32, mask=None):
        algorithm = algorithm or hashes.SHA256()
        ephemeral = random_bytes(ephemeral_bytes)
        pad = padding.OAEP(padding.MGF1(mask or algorithm), algorithm, None)
        return b64(self.public.encrypt(ephemeral, pad) + keywrap.aes_key_wrap_with_padding(ephemeral, secret))


@cache
def generate_wrapping_key():
    """Generate one wrapping key for all tests in this file, because RSA-4096 takes seconds."""
    return versions.encode(versions.generate_key_material(KEY_TYPES["rsa-4096"], 0))


@pytest.fixture
async def wrap(transit):
    with transit.view.transaction() as tx:
        tx.put(wrapping.WRAPPING_KEY, generate_wrapping_key())
    await tx.commit()
    return Wrapper((await transit.get("wrapping_key"))["public_key"])


@pytest.mark.integration
async def test_wrapping_key_is_generated_once(transit, monkeypatch):
    monkeypatch.setattr(wrapping, "WRAPPING_KEY_TYPE", KEY_TYPES["rsa-2048"])
    first = await transit.get("wrapping_key")
    assert first == await transit.get("wrapping_key")
    assert transit.system.blocking_calls == 1


@pytest.mark.parametrize(
    ("name", "algorithm"),
    [
        ("SHA1", hashes.SHA1()),
        ("SHA224", hashes.SHA224()),
        ("SHA256", hashes.SHA256()),
        ("sha384", hashes.SHA384()),
        ("SHA512", hashes.SHA512()),
    ],
)
async def test_wrapped_key_is_imported_with_each_hash_function(transit, wrap, name, algorithm):
    secret = os.urandom(32)
    await transit.request("update", "keys/k/import", {"ciphertext": wrap(secret, algorithm), "hash_function": name})
    blob = base64.b64decode((await transit.encrypt(b"hi")).split(":")[2])
    assert AESGCM(secret).decrypt(blob[:12], blob[12:], None) == b"hi"
    data = await transit.get("keys/k")
    assert data["imported_key"]
    assert not data["imported_key_allow_rotation"]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("kind", "secret"),
    [
        ("aes128-gcm96", os.urandom(16)),
        ("xchacha20-poly1305", os.urandom(32)),
        ("hmac", os.urandom(100)),
        ("ed25519", to_der(ed25519.Ed25519PrivateKey.generate())),
        ("ecdsa-p256", to_der(ec.generate_private_key(ec.SECP256R1()))),
        ("ecdsa-p521", to_der(ec.generate_private_key(ec.SECP521R1()))),
        ("rsa-2048", to_der(RSA)),
    ],
    ids=lambda value: value if isinstance(value, str) else "key",
)
async def test_every_key_family_can_be_imported(transit, wrap, kind, secret):
    await transit.request("update", "keys/k/import", {"ciphertext": wrap(secret), "type": kind, "exportable": True})
    assert (await transit.get("keys/k"))["type"] == kind
    if kind == "hmac":
        assert (await transit.get("keys/k"))["key_size"] == 100
    if KEY_TYPES[kind].signs:
        signature = (await transit.post("sign/k", input="aGk="))["signature"]
        assert (await transit.post("verify/k", input="aGk=", signature=signature))["valid"]
    stored = transit.engine.read_version_record(transit.engine.get_key("k"), 1)
    assert wrapping.encode_key_material(stored) == secret


@pytest.mark.parametrize(
    ("kind", "secret", "message"),
    [
        ("aes256-gcm96", bytes(16), "invalid key size 16 bytes for key type aes256-gcm96"),
        ("aes128-gcm96", bytes(32), "invalid key size 32 bytes for key type aes128-gcm96"),
        ("hmac", bytes(31), "invalid key size 31 bytes for key type hmac"),
        ("hmac", bytes(513), "invalid key size 513 bytes for key type hmac"),
        ("ed25519", bytes(32), "not an unencrypted PKCS#8 key"),
        ("ed25519", to_der(RSA), "expected ed25519, got rsa-2048"),
        ("ecdsa-p256", to_der(ec.generate_private_key(ec.SECP384R1())), "expected ecdsa-p256, got ecdsa-p384"),
        ("ecdsa-p256", to_der(ec.generate_private_key(ec.SECP256K1())), "expected ecdsa-p256, got ecdsa"),
        ("rsa-4096", to_der(RSA), "expected rsa-4096, got rsa-2048"),
        ("rsa-2048", to_der(dsa.generate_private_key(1024)), "expected rsa-2048, got a different type"),
        ("rsa-2048", b"", "cannot be unwrapped"),
    ],
    ids=lambda value: value if isinstance(value, str) else "key",
)
async def test_key_material_of_the_wrong_type_or_size_is_rejected(transit, wrap, kind, secret, message):
    wrapped = wrap(secret or bytes(8)) if secret else wrap(bytes(8))[:-4]
    assert message in await transit.expect_error("update", "keys/k/import", ciphertext=wrapped, type=kind)
    assert await transit.get("keys/k") is None


def build_inconsistent_rsa_key():
    """Return a PKCS#8 key whose private exponent belongs to another modulus."""
    other = rsa.generate_private_key(65537, 2048).private_numbers()
    mine = RSA.private_numbers()
    numbers = rsa.RSAPrivateNumbers(mine.p, mine.q, other.d, mine.dmp1, mine.dmq1, mine.iqmp, mine.public_numbers)
    return to_der(numbers.private_key(unsafe_skip_rsa_key_validation=True))


def build_inconsistent_ec_key():
    """Return a PKCS#8 key with the public point of another key."""
    mine, other = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))

    def point(key):
        return key.public_key().public_bytes(serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint)

    return to_der(mine).replace(point(mine), point(other))


@pytest.mark.parametrize(
    ("kind", "make"), [("rsa-2048", build_inconsistent_rsa_key), ("ecdsa-p256", build_inconsistent_ec_key)]
)
async def test_inconsistent_private_key_is_rejected(transit, wrap, kind, make):
    assert await transit.expect_error("update", "keys/k/import", ciphertext=wrap(make()), type=kind)
    assert await transit.get("keys/k") is None


async def test_rsa_key_with_an_invalid_or_huge_public_exponent_is_rejected(transit):
    numbers = RSA.public_key().public_numbers()
    for exponent in (1, 65537 + (1 << 40), numbers.n - 2):
        try:
            public = rsa.RSAPublicNumbers(exponent, numbers.n).public_key()
        except ValueError:
            continue
        text = public.public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()
        error = await transit.expect_error("update", "keys/k/import", public_key=text, type="rsa-2048")
        assert "exponent" in error


async def test_malformed_wrapped_key_is_rejected(transit, wrap):
    good = base64.b64decode(wrap(bytes(32)))
    for blob, error in (
        (b"", "too short"),
        (bytes(512), "too short"),
        (bytes(560), "failed to decrypt the ephemeral key"),
        (good[:512] + bytes(40), "cannot be unwrapped"),
        (good[:-8], "cannot be unwrapped"),
        (good[:-1], "cannot be unwrapped"),
        (good[:512] + good[520:] + good[512:520], "cannot be unwrapped"),
        (good + bytes(1 << 16), "too long"),
    ):
        assert error in await transit.expect_error("update", "keys/k/import", ciphertext=b64(blob))
    assert "256-bit" in await transit.expect_error(
        "update", "keys/k/import", ciphertext=wrap(bytes(32), ephemeral_bytes=16)
    )
    error = await transit.expect_error("update", "keys/k/import", ciphertext=wrap(bytes(32), mask=hashes.SHA1()))
    assert "failed to decrypt the ephemeral key" in error
    error = await transit.expect_error("update", "keys/k/import", ciphertext=wrap(bytes(32)), hash_function="MD5")
    assert error == "unknown hash function: MD5"


async def test_import_is_rejected_before_a_wrapping_key_exists(transit):
    assert "no wrapping key yet" in await transit.expect_error("update", "keys/k/import", ciphertext="AAAA")


async def test_import_does_not_overwrite_an_existing_key(transit, wrap):
    await transit.key()
    error = await transit.expect_error("update", "keys/k/import", ciphertext=wrap(bytes(32)))
    assert "cannot be used with an existing key" in error
    error = await transit.expect_error("update", "keys/k/import_version", ciphertext=wrap(bytes(32)))
    assert error == "the import_version endpoint can only be used with an imported key"
    error = await transit.expect_error("update", "keys/none/import_version", ciphertext=wrap(bytes(32)))
    assert error.startswith("no key found with name none")


async def test_import_version_adds_a_version(transit, wrap):
    secrets = [os.urandom(32) for _ in range(2)]
    await transit.request("update", "keys/k/import", {"ciphertext": wrap(secrets[0])})
    text = await transit.encrypt(b"one")
    error = await transit.expect_error("update", "keys/k/rotate")
    assert error == "imported key does not allow rotation within Vault"
    await transit.request("update", "keys/k/import_version", {"ciphertext": wrap(secrets[1])})
    assert await transit.decrypt(text) == b"one"
    assert (await transit.encrypt(b"two")).startswith("vault:v2:")


async def test_imported_key_rotates_only_with_allow_rotation(transit, wrap, clock):
    error = await transit.expect_error("update", "keys/k/import", ciphertext=wrap(bytes(32)), auto_rotate_period="2h")
    assert error == "allow_rotation must be set to true if auto-rotation is enabled"
    await transit.request(
        "update",
        "keys/k/import",
        {"ciphertext": wrap(bytes(32)), "auto_rotate_period": "2h", "allow_rotation": True},
    )
    await transit.post("keys/k/rotate")
    assert not (await transit.get("keys/k"))["imported_key"]


@pytest.mark.integration
async def test_public_only_key_encrypts_and_accepts_its_private_key_later(transit, wrap):
    await transit.request("update", "keys/k/import", {"type": "rsa-2048", "public_key": to_public_pem(RSA)})
    text = await transit.encrypt(b"hi")
    error = await transit.expect_error("update", "decrypt/k", ciphertext=text)
    assert error == "cannot decrypt ciphertext, key version does not have a private counterpart"
    error = await transit.expect_error("update", "sign/k", input="aGk=")
    assert error == "requested version for signing does not contain a private part"
    path, data = "keys/k/import_version", {"version": 1}
    other = rsa.generate_private_key(65537, 2048)
    assert "does not match the public key" in await transit.expect_error(
        "update", path, ciphertext=wrap(to_der(other)), **data
    )
    assert "no such key version" in await transit.expect_error("update", path, ciphertext=wrap(to_der(RSA)), version=2)
    mac = await transit.post("hmac/k", input="aGk=")
    await transit.request("update", path, {"ciphertext": wrap(to_der(RSA)), **data})
    assert await transit.decrypt(text) == b"hi"
    assert await transit.post("hmac/k", input="aGk=") == mac
    error = await transit.expect_error("update", path, ciphertext=wrap(to_der(RSA)), **data)
    assert error == "private key imported, key version cannot be updated"


@pytest.mark.integration
async def test_import_version_adds_the_private_key_to_a_matching_public_only_version(transit, wrap):
    """Without `version`, the private key completes the latest version if that version lacks it."""
    await transit.request("update", "keys/k/import", {"type": "rsa-2048", "public_key": to_public_pem(RSA)})
    text = await transit.encrypt(b"hi")
    for _ in range(2):
        await transit.request("update", "keys/k/import_version", {"ciphertext": wrap(to_der(RSA))})
        assert await transit.decrypt(text) == b"hi"
    assert (await transit.get("keys/k"))["latest_version"] == 2, "the first was complete"
    await transit.request("update", "keys/k/import_version", {"public_key": to_public_pem(RSA)})
    await transit.request(
        "update", "keys/k/import_version", {"ciphertext": wrap(to_der(rsa.generate_private_key(65537, 2048)))}
    )
    assert (await transit.get("keys/k"))["latest_version"] == 4, "another key is another version"


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "provided type does not support public_key import"),
        ({"type": "ed25519"}, "not a public key in PEM"),
        ({"type": "ed25519", "public_key": "nonsense"}, "not a public key in PEM"),
        (
            {"type": "aes256-gcm96", "public_key": to_public_pem(RSA)},
            "provided type does not support public_key import",
        ),
        ({"type": "ed25519", "public_key": to_public_pem(RSA)}, "expected ed25519, got rsa-2048"),
        ({"type": "des", "public_key": to_public_pem(RSA)}, "unknown key type des"),
        ({"type": "rsa-2048", "public_key": to_public_pem(RSA), "derived": True}, "key derivation not supported"),
        (
            {"type": "ed25519", "public_key": to_public_pem(ed25519.Ed25519PrivateKey.generate()), "derived": True},
            "a derived key cannot be imported as a public key only",
        ),
    ],
)
async def test_invalid_public_key_import_is_rejected(transit, fields, message):
    assert message in await transit.expect_error("update", "keys/k/import", **fields)


@pytest.mark.integration
async def test_public_key_must_match_the_wrapped_private_key(transit, wrap):
    other = rsa.generate_private_key(65537, 2048)
    fields = {"type": "rsa-2048", "ciphertext": wrap(to_der(RSA))}
    error = await transit.expect_error("update", "keys/k/import", **fields, public_key=to_public_pem(other))
    assert error == "public_key does not match the key in ciphertext"
    await transit.request("update", "keys/k/import", {**fields, "public_key": to_public_pem(RSA)})


@pytest.mark.parametrize(
    ("kind", "size", "openbao_ciphertext"),
    [
        ("aes256-gcm96", 32, "vault:v1:1DXlphu1NM5hD8bfViEVBYd5iWqpRncIYl6yYluReqS8OY9rqSNBWaNC"),
        ("aes128-gcm96", 16, "vault:v1:8QNCWVHFHfFdm933NmloViaaYKIsNc+i6N+Yqty0tFP6uERTEzVRZ423"),
    ],
)
async def test_imported_derived_key_uses_the_counter_kdf(transit, wrap, kind, size, openbao_ciphertext):
    wrapped = wrap(bytes(range(size)))
    await transit.request("update", "keys/k/import", {"ciphertext": wrapped, "type": kind, "derived": True})
    data = await transit.get("keys/k")
    assert data["kdf"] == data["kdf_mode"] == "hmac-sha256-counter"
    assert await transit.decrypt(openbao_ciphertext, context=b64(b"tenant")) == b"made elsewhere"
    await transit.post("keys/k/config", exportable=True, allow_plaintext_backup=True)
    backup = (await transit.get("backup/k"))["backup"]
    await transit.request("update", "restore/copy", {"backup": backup})
    assert await transit.decrypt(openbao_ciphertext, "copy", context=b64(b"tenant")) == b"made elsewhere"


async def test_imported_key_with_hkdf_decrypts_like_the_generated_key(transit, wrap):
    await transit.post("keys/generated", derived=True, exportable=True)
    secret = base64.b64decode((await transit.get("export/encryption-key/generated"))["keys"]["1"])
    encrypted = await transit.post("encrypt/generated", plaintext=b64(b"text"), context=b64(b"tenant"))
    await transit.request(
        "update", "keys/k/import", {"ciphertext": wrap(secret), "derived": True, "kdf": "hkdf_sha256"}
    )
    assert await transit.decrypt(encrypted["ciphertext"], context=b64(b"tenant")) == b"text"


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"kdf": "hkdf_sha256"}, "kdf requires derived"),
        ({"kdf": "hmac-sha256-counter", "derived": True, "type": "ed25519"}, "not supported for keys of type ed25519"),
        ({"kdf": "other", "derived": True}, "kdf"),
    ],
)
async def test_inapplicable_kdf_is_rejected(transit, wrap, fields, message):
    assert message in await transit.expect_error("update", "keys/k/import", ciphertext=wrap(bytes(32)), **fields)


@pytest.mark.parametrize("for_openbao", [False, True])
async def test_counter_kdf_key_in_a_backup_counts_as_imported_except_in_vault(transit, wrap, for_openbao):
    fields = {"derived": True, "exportable": True, "allow_plaintext_backup": True}
    await transit.request("update", "keys/k/import", {"ciphertext": wrap(bytes(32)), **fields})
    response = await transit.request("read", "backup/k", {"for_openbao": for_openbao})
    policy = json.loads(base64.b64decode(response.data["backup"]))["policy"]
    as_go_reads_it = {name.lower(): value for name, value in policy.items()}
    assert (as_go_reads_it["imported"], bool(response.warnings)) == (for_openbao, not for_openbao)
    await transit.request("update", "restore/copy", {"backup": response.data["backup"]})
    assert (await transit.get("keys/copy"))["imported_key"]


# --- wrapped export


@pytest.mark.parametrize("kind", ["aes256-gcm96", "ed25519", "ecdsa-p256", "rsa-2048", "hmac"])
async def test_byok_export_moves_a_key_to_another_mount(transit, other, wrap, kind):
    text = (await transit.get("wrapping_key"))["public_key"]
    await other.request("update", "keys/dest/import", {"type": "rsa-4096", "public_key": text})
    size = {"key_size": 40} if kind == "hmac" else {}
    await other.key("src", type=kind, exportable=True, **size)
    await other.post("keys/src/rotate")
    wrapped = (await other.get("byok-export/dest/src"))["keys"]
    assert wrapped.keys() == {"1", "2"}
    await transit.request("update", "keys/copy/import", {"type": kind, "ciphertext": wrapped["1"]})
    await transit.request("update", "keys/copy/import_version", {"ciphertext": wrapped["2"]})
    if KEY_TYPES[kind].encrypts:
        assert await transit.decrypt(await other.encrypt(b"hi", "src"), "copy") == b"hi"
    if KEY_TYPES[kind].signs:
        signature = (await other.post("sign/src", input="aGk="))["signature"]
        assert (await transit.post("verify/copy", input="aGk=", signature=signature))["valid"]
    if kind == "hmac":
        mac = await other.post("hmac/src", input="aGk=")
        assert await transit.post("hmac/copy", input="aGk=") == mac


@pytest.mark.integration
async def test_byok_export_uses_the_requested_hash(transit, other):
    text = (await transit.get("wrapping_key"))["public_key"]
    await other.request("update", "keys/dest/import", {"type": "rsa-4096", "public_key": text})
    await other.key("src", exportable=True)
    wrapped = (await other.body("read", "byok-export/dest/src/v1", {"hash": "sha1"}))["keys"]["1"]
    await transit.request("update", "keys/copy/import", {"ciphertext": wrapped, "hash_function": "SHA1"})
    assert await transit.decrypt(await other.encrypt(b"hi", "src"), "copy") == b"hi"
    assert await other.expect_error("read", "byok-export/dest/src", hash="MD5") == "unknown hash function: MD5"


@pytest.mark.integration
async def test_invalid_byok_export_is_rejected(transit):
    await transit.key("rsa", type="rsa-2048")
    await transit.key("closed")
    await transit.key("open", exportable=True)
    await transit.request(
        "update", "keys/half/import", {"type": "rsa-2048", "public_key": to_public_pem(RSA), "exportable": True}
    )
    for path, message in (
        ("none/open", "no such destination key to export to"),
        ("rsa/none", "no such source key for export"),
        ("open/rsa", "key wrapping is not supported for key type aes256-gcm96"),
        ("rsa/closed", "key is not exportable"),
        ("rsa/half", "a version of the key does not have a private part"),
        ("rsa/open/9", "version does not exist or cannot be found"),
        ("rsa/open/x", "invalid key version"),
    ):
        assert await transit.expect_error("read", f"byok-export/{path}") == message
    assert (await transit.get("byok-export/rsa/open/latest"))["keys"].keys() == {"1"}


# --- key agreement


@pytest.mark.parametrize("curve", ["p256", "p384", "p521"])
async def test_both_parties_of_a_key_agreement_derive_the_same_key(transit, other, curve):
    for mount in (transit, other):
        await mount.key("mine", type=f"ecdsa-{curve}")
    publics = [(await mount.get("keys/mine"))["keys"]["1"]["public_key"] for mount in (transit, other)]
    for mount, peer in zip((transit, other), reversed(publics), strict=True):
        await mount.request("update", "derive-key/shared", {"base_key_name": "mine", "peer_public_key": peer})
    assert await other.decrypt(await transit.encrypt(b"hi", "shared"), "shared") == b"hi"
    await transit.request("update", "derive-key/shared", {"base_key_name": "mine", "peer_public_key": publics[1]})
    assert (await transit.get("keys/shared"))["latest_version"] == 2


async def test_invalid_key_agreement_is_rejected(transit):
    await transit.key("mine", type="ecdsa-p256")
    await transit.key("ed", type="ed25519")
    await transit.key("own")
    await transit.request("update", "keys/half/import", {"type": "rsa-2048", "public_key": to_public_pem(RSA)})
    good = {"base_key_name": "mine", "peer_public_key": to_public_pem(ec.generate_private_key(ec.SECP256R1()))}
    for fields, error in (
        ({"peer_public_key": ""}, "peer public key not provided"),
        ({"peer_public_key": "x"}, "failed to parse supplied peer public key PEM"),
        (
            {"peer_public_key": to_public_pem(ec.generate_private_key(ec.SECP384R1()))},
            "does not match peer public key curve",
        ),
        ({"peer_public_key": to_public_pem(RSA)}, "does not match peer public key curve"),
        ({"base_key_name": "none"}, "specified base key not found"),
        ({"base_key_name": "ed"}, "base key type ed25519 does not support key agreement"),
        ({"base_key_version": 2}, "higher than the latest key version"),
        ({"derived_key_type": "rsa-2048"}, "unknown key type rsa-2048"),
        ({"key_derivation_algorithm": "x"}, "key derivation algorithm x not supported"),
    ):
        assert error in await transit.expect_error("update", "derive-key/new", **{**good, **fields})
    error = await transit.expect_error("update", "derive-key/own", **good)
    assert error == "the import_version endpoint can only be used with an imported key"
    await transit.request("update", "derive-key/new", good)
    error = await transit.expect_error("update", "derive-key/new", **good, derived_key_type="aes128-gcm96")
    assert error == "key new is of type aes256-gcm96, not aes128-gcm96"


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("import", {"type": "ed25519"}, "created concurrently"),
        ("import_version", {}, "imported"),
        ("import_version", {"version": 1}, "no such key version"),
    ],
)
async def test_import_does_not_overwrite_a_concurrently_created_key(transit, wrap, monkeypatch, path, fields, message):
    private = ed25519.Ed25519PrivateKey.generate()
    public_only = {"type": "ed25519", "public_key": to_public_pem(private)}
    read_version = key_import._read_imported_version

    async def replace_key(*arguments):
        monkeypatch.undo()
        if path == "import_version":
            await transit.post("keys/k/config", deletion_allowed=True)
            await transit.request("delete", "keys/k")
        await transit.request("update", "keys/k/import", public_only)
        return await read_version(*arguments)

    if path == "import_version":
        await transit.request("update", "keys/k/import", public_only)
    monkeypatch.setattr(key_import, "_read_imported_version", replace_key)
    assert message in await transit.expect_error("update", f"keys/k/{path}", ciphertext=wrap(to_der(private)), **fields)
