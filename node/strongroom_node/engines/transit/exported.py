"""Rebuild a key from the responses of another server's `keys` and `export` paths, by way of Vault's backup format."""

import json
from typing import Any, Final

import msgspec
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from strongroom_node.engines.transit import gojson
from strongroom_node.engines.transit.backup import store_restored_key
from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.engines.transit.key_types import HMAC_KEY_BYTES_MIN, KEY_TYPES, KeyFamily, KeyType
from strongroom_node.engines.transit.record import COUNTER_KDF, HKDF
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS
from strongroom_node.sdk.errors import BadRequest

_CONVERGENT_VERSION: Final = 3


class ExportedVersion(msgspec.Struct, frozen=True):
    """One version: its creation time in seconds, its key in base64 or PEM, and its HMAC key."""

    created: int
    key: str
    hmac_key: str

    def __repr__(self) -> str:
        """Omit the keys."""
        return f"<ExportedVersion {self.created}>"


class ExportedKey(msgspec.Struct, frozen=True):
    """A key's settings as a read returns them, and its versions from `min_decryption_version` on."""

    type: str
    versions: list[ExportedVersion]
    min_decryption_version: int = 1
    min_encryption_version: int = 0
    deletion_allowed: bool = False
    derived: bool = False
    kdf: str = HKDF
    convergent_encryption: bool = False
    exportable: bool = False
    allow_plaintext_backup: bool = False
    imported_key: bool = False
    imported_key_allow_rotation: bool = False


def _convert_material(key_type: KeyType, exported: str) -> dict[str, Any]:
    if key_type.family not in {KeyFamily.RSA, KeyFamily.ECDSA}:
        return {"key": exported}
    try:
        key = load_pem_private_key(exported.encode(), None, unsafe_skip_rsa_key_validation=True)  # `gojson` validates
    except PARSE_ERRORS:
        key = None
    if isinstance(key, ec.EllipticCurvePrivateKey):
        point = key.public_key().public_numbers()
        return {"ec_x": point.x, "ec_y": point.y, "ec_d": key.private_numbers().private_value}
    if isinstance(key, rsa.RSAPrivateKey):
        numbers = key.private_numbers()
        public = numbers.public_numbers
        return {"rsa_key": {"N": public.n, "E": public.e, "D": numbers.d, "Primes": [numbers.p, numbers.q]}}
    raise BadRequest(f"a version is not a private key of type {key_type.name}")


def encode_as_backup(document: dict[str, Any]) -> bytes:
    """Convert the fields of an `ExportedKey` to a backup. Raises BadRequest."""
    try:
        key = msgspec.convert(document, ExportedKey)
    except msgspec.ValidationError as error:
        raise BadRequest(f"invalid key: {error}") from error
    if key.type not in KEY_TYPES or KEY_TYPES[key.type].is_external or key.kdf not in {COUNTER_KDF, HKDF}:
        raise BadRequest("the key's type or key derivation function is not supported")
    first_version = key.min_decryption_version
    entries = {
        str(number): _convert_material(KEY_TYPES[key.type], version.key)
        | {"hmac_key": version.hmac_key, "creation_time": version.created, "convergent_version": _CONVERGENT_VERSION}
        for number, version in enumerate(key.versions, first_version)
    }
    policy = msgspec.structs.asdict(key) | {
        "versions": None,
        "keys": entries,
        "type": gojson.TYPE_NUMBERS[key.type],
        "key_size": HMAC_KEY_BYTES_MIN if key.type == "hmac" else 0,  # any size but 0 identifies an HMAC key
        "kdf": int(key.kdf == HKDF),
        "latest_version": first_version + len(entries) - 1,
        "min_available_version": first_version if first_version > 1 else 0,
        "Imported": key.imported_key,
        "AllowImportedKeyRotation": key.imported_key_allow_rotation,
    }
    return json.dumps({"policy": policy, "archived_keys": {"keys": []}}).encode()


async def restore_exported_key(engine: TransitEngine, name: str, document: dict[str, Any], *, force: bool) -> None:
    """Store an exported key. An existing key is replaced only with `force`. Raises BadRequest."""
    _, key, versions = await engine.system.run_blocking(lambda: gojson.decode_backup(encode_as_backup(document)))
    await store_restored_key(engine, name, key, versions, force=force)
