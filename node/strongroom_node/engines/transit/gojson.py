"""Vault's backup format: Go's JSON, with key components as JSON numbers. No other module knows the format.

A backup is untrusted input. Every value is validated before use, and the `cryptography` library rebuilds every key
from its components and rejects inconsistent ones.

As in Vault's `keysutil` package, a *policy* is a transit key's settings and versions, not an ACL policy.
"""

import json
from datetime import UTC, datetime
from typing import Any, Final, cast

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from msgspec.structs import replace

from strongroom_node.engines.transit import record, versions
from strongroom_node.engines.transit.certificates import CHAIN_LENGTH_MAX, ENCODED_BYTES_MAX
from strongroom_node.engines.transit.crypto.asymmetric import (
    SEED_BYTES,
    encode_private_der,
    encode_public_der,
    format_public_key,
    get_raw_secret,
    load_private_key,
    load_public_key,
)
from strongroom_node.engines.transit.crypto.external import build_verifier
from strongroom_node.engines.transit.crypto.material import VersionRecord
from strongroom_node.engines.transit.key_types import (
    HMAC_KEY_BYTES_MAX,
    HMAC_KEY_BYTES_MIN,
    KEY_TYPES,
    KeyFamily,
    KeyType,
)
from strongroom_node.engines.transit.record import (
    COUNTER_KDF,
    HKDF,
    VERSION_NUMBER_MAX,
    VERSIONS_MAX,
    BackupInfo,
    TransitKey,
)
from strongroom_node.engines.transit.wrapping import check_key_type
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS
from strongroom_node.sdk.crypto.keys import check_key_algorithm, check_rsa_numbers
from strongroom_node.sdk.crypto.mldsa import PRIVATE_KEY_CLASSES, PUBLIC_KEY_CLASSES
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.validation import is_name
from strongroom_node.sdk.parsing.encoding import decode_base64, encode_base64
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, format_micros

_NANOSECONDS_PER_SECOND: Final = 1_000_000_000
_KDFS: Final = (COUNTER_KDF, HKDF)
"""The KDF names, indexed by their numbers in a backup."""

TYPE_NUMBERS: Final = {
    "aes256-gcm96": 0,
    "ecdsa-p256": 1,
    "ed25519": 2,
    "rsa-2048": 3,
    "rsa-4096": 4,
    "chacha20-poly1305": 5,
    "ecdsa-p384": 6,
    "ecdsa-p521": 7,
    "aes128-gcm96": 8,
    "rsa-3072": 9,
    "hmac": 10,
    "xchacha20-poly1305": 11,
    "mldsa-44": 12,
    "mldsa-65": 13,
    "mldsa-87": 14,
    "external-key": 10000,
}
"""OpenBao's key type numbers.

Vault uses the same numbers for types 0 to 9. In Vault, 10 is a managed key, 11 is HMAC, and 12 and 13 are CMAC.
"""
_TYPES_BY_NUMBER: Final = {number: KEY_TYPES[name] for name, number in TYPE_NUMBERS.items()}
_VAULT_HMAC_NUMBER: Final = 11

_ZERO_TIME: Final = "0001-01-01T00:00:00Z"
_KEY_COMPONENT_FIELDS: Final = ("ec_x", "ec_y", "ec_d", "rsa_key", "rsa_public_key")
_EMPTY_VERSION: Final[dict[str, Any]] = {
    "key": None,
    "hmac_key": None,
    "time": _ZERO_TIME,
    **dict.fromkeys(_KEY_COMPONENT_FIELDS),
    "public_key": "",
    "convergent_version": 0,
    "creation_time": 0,
    "certificate_chain": None,
}
VERSION_FIELDS: Final = frozenset({*_EMPTY_VERSION, "external_key_ref"})
POLICY_FIELDS: Final = frozenset(
    {"name", "type", "key_size", "keys", "derived", "kdf", "convergent_encryption", "convergent_version"}
    | {"latest_version", "min_decryption_version", "min_encryption_version", "min_available_version"}
    | {"archive_version", "archive_min_version", "auto_rotate_period", "Imported", "AllowImportedKeyRotation"}
    | {"exportable", "allow_plaintext_backup", "deletion_allowed", "soft_deleted", "backup_info", "restore_info"}
)
"""The fields of a version and of a policy that `parse_policy` accounts for."""
_DECODE_ERRORS: Final = (*PARSE_ERRORS, LookupError, AttributeError, ArithmeticError, RecursionError)
"""Errors raised by a malformed document or by invalid key components."""

_CONVERGENT_VERSION: Final = 3
"""The only supported convergent encryption version. Each key version stores it, and the policy stores -1."""


# --- writing


def encode_backup(
    name: str, key: TransitKey, version_records: list[VersionRecord], *, for_openbao: bool = False
) -> bytes:
    """Serialize a key and all its versions, oldest first, as a backup for Vault or for OpenBao."""
    entries = [
        _encode_version(key, key.first_version + index, version) for index, version in enumerate(version_records)
    ]
    decryptable_versions = range(max(key.first_version, key.min_decryption_version), key.latest_version + 1)
    policy: dict[str, Any] = {
        "name": name,
        **({"key_size": key.key_size} if key.key_size else {}),
        "keys": {
            str(version_number): entries[version_number - key.first_version] for version_number in decryptable_versions
        },
        "derived": key.derived,
        "kdf": _KDFS.index(key.kdf) if key.derived else 0,
        "convergent_encryption": key.convergent,
        "exportable": key.exportable,
        "min_decryption_version": key.min_decryption_version,
        "min_encryption_version": key.min_encryption_version,
        "latest_version": key.latest_version,
        "archive_version": key.latest_version,
        "archive_min_version": key.min_available_version,
        "min_available_version": key.min_available_version,
        "deletion_allowed": key.deletion_allowed,
        "convergent_version": -1 if key.convergent else 0,
        **_encode_type(key.key_type, for_openbao=for_openbao),
        "backup_info": _encode_backup_info(key.backup_info),
        "restore_info": _encode_backup_info(key.restore_info),
        "allow_plaintext_backup": key.plaintext_backup,
        "version_template": "",
        "storage_prefix": "",
        "auto_rotate_period": key.auto_rotate_period * _NANOSECONDS_PER_SECOND,
        "Imported": key.imported,
        "AllowImportedKeyRotation": key.allow_rotation,
        "soft_deleted": key.soft_deleted,
        **({} if for_openbao else _encode_vault_overrides(key)),
    }
    # The archive is indexed by version number and starts at 0 until the first trim.
    archive = entries if key.min_available_version else [_EMPTY_VERSION, *entries]
    return json.dumps({"policy": policy, "archived_keys": {"keys": archive}}).encode()


def protect_kdf_from_vault(key: TransitKey) -> TransitKey:
    """Return a key as Vault must receive it to keep its KDF: the argument itself, unless that needs a change.

    When Vault 2.0 loads an imported key from its storage, it switches the key to HKDF, and no existing ciphertext
    decrypts any more. A key with the counter KDF therefore must not count as imported there.
    """
    if not (key.imported and key.derived and key.kdf == COUNTER_KDF):
        return key
    return replace(key, imported=False, auto_rotate_period=key.auto_rotate_period if key.allow_rotation else 0)


def _encode_vault_overrides(key: TransitKey) -> dict[str, Any]:
    """Return fields that replace earlier ones in Vault, and that we ignore, like `Type` in `_encode_type`."""
    protected = protect_kdf_from_vault(key)
    if protected is key:
        return {}
    period = protected.auto_rotate_period * _NANOSECONDS_PER_SECOND
    return {"imported": protected.imported, "Auto_rotate_period": period}


def _encode_type(key_type: KeyType, *, for_openbao: bool) -> dict[str, int]:
    """Return the fields that identify a key type.

    Our earlier releases would interpret Vault's type number for HMAC as a cipher, so `type` holds OpenBao's number
    and `Type` holds Vault's. Those releases read only `type`. Vault uses `Type`, because Go matches JSON field names
    case-insensitively and keeps the last value.
    """
    fields = {"type": TYPE_NUMBERS[key_type.name]}
    if key_type.family is KeyFamily.HMAC and not for_openbao:
        fields["Type"] = _VAULT_HMAC_NUMBER
    return fields


def _encode_backup_info(info: BackupInfo | None) -> dict[str, Any] | None:
    return None if info is None else {"time": format_micros(info.time), "version": info.version}


def _encode_version(key: TransitKey, version_number: int, version_record: VersionRecord) -> dict[str, Any]:
    created = key.get_creation_time(version_number)
    entry = {
        **_EMPTY_VERSION,
        "hmac_key": encode_base64(version_record.hmac_key),
        "time": format_micros(created),
        "creation_time": created // MICROSECONDS,
        "convergent_version": _CONVERGENT_VERSION if key.convergent else 0,
        "public_key": format_public_key(version_record),
        "certificate_chain": [encode_base64(der) for der in version_record.chain] or None,
    }
    family = key.key_type.family
    if family is KeyFamily.EXTERNAL:
        # The pin identifies the external key, by its public key or by a ciphertext that only it decrypts. OpenBao
        # ignores these fields.
        pin = {
            "pinned_public_key": encode_base64(version_record.public),
            "key_check": encode_base64(version_record.key_check),
        }
        return entry | pin | {"public_key": "", "external_key_ref": version_record.external_key_ref}
    if family is KeyFamily.ECDSA:
        return entry | _encode_ec_numbers(version_record)
    if family is KeyFamily.RSA:
        return entry | _encode_rsa_numbers(version_record)
    return entry | {"key": encode_base64(get_raw_secret(version_record)) if version_record.secret else None}


def _encode_ec_numbers(version_record: VersionRecord) -> dict[str, Any]:
    public = cast("ec.EllipticCurvePublicKey", load_public_key(version_record.public)).public_numbers()
    private = (
        cast("ec.EllipticCurvePrivateKey", load_private_key(version_record.secret)) if version_record.secret else None
    )
    return {
        "ec_x": public.x,
        "ec_y": public.y,
        "ec_d": None if private is None else private.private_numbers().private_value,
    }


def _encode_rsa_numbers(version_record: VersionRecord) -> dict[str, Any]:
    public = cast("rsa.RSAPublicKey", load_public_key(version_record.public)).public_numbers()
    if not version_record.secret:
        return {"rsa_public_key": {"N": public.n, "E": public.e}, "public_key": ""}
    private = cast("rsa.RSAPrivateKey", load_private_key(version_record.secret)).private_numbers()
    numbers = {
        "N": public.n,
        "E": public.e,
        "D": private.d,
        "Primes": [private.p, private.q],
        "Precomputed": {"Dp": private.dmp1, "Dq": private.dmq1, "Qinv": private.iqmp, "CRTValues": []},
    }
    return {"rsa_key": numbers, "public_key": ""}


# --- reading


def decode_backup(text: bytes) -> tuple[str, TransitKey, list[VersionRecord]]:
    """Parse a backup into its name, key record (with an empty ID) and versions. Raise BadRequest if it is invalid."""
    try:
        document = json.loads(text)
        return parse_policy(document["policy"], document["archived_keys"]["keys"])
    except BadRequest:
        raise
    except _DECODE_ERRORS as error:
        # The error's message could contain key material.
        raise BadRequest(f"the backup cannot be read: {type(error).__name__}") from None


def parse_policy(policy: dict[str, Any], archive: list[dict[str, Any]]) -> tuple[str, TransitKey, list[VersionRecord]]:
    """Parse a key's policy and archive, from a backup or from Vault's storage. May raise any of `_DECODE_ERRORS`."""
    key_type = _read_type(policy)
    latest, min_available_version = (
        _require_int(policy["latest_version"]),
        _require_int(policy.get("min_available_version", 0)),
    )
    first = min_available_version or 1
    if not 0 <= min_available_version <= latest <= VERSION_NUMBER_MAX or not 0 < latest - first + 1 <= VERSIONS_MAX:
        raise BadRequest("the backup's version numbers are inconsistent")
    archive_min_version = _require_int(policy.get("archive_min_version", 0))
    entries = [
        _find_entry(policy, archive, archive_min_version, version_number) for version_number in range(first, latest + 1)
    ]
    derived, convergent = _read_bool(policy, "derived"), _read_bool(policy, "convergent_encryption")
    _check_derivation(policy, key_type, entries, derived=derived, convergent=convergent)
    if policy.get("version_template"):
        raise BadRequest("backups with a version template are not supported")
    version_records = [_read_version(key_type, entry) for entry in entries]
    if derived and not all(version.secret for version in version_records):
        raise BadRequest("the backup has a derived key without its private key")
    key = TransitKey(
        id="",
        type=key_type.name,
        creation_times=tuple(_read_creation_time(entry) for entry in entries),
        min_available_version=min_available_version,
        derived=derived,
        convergent=convergent,
        kdf=_KDFS[_require_int(policy.get("kdf", 0))] if derived else HKDF,
        deletion_allowed=_read_bool(policy, "deletion_allowed"),
        soft_deleted=_read_bool(policy, "soft_deleted"),
        imported=_read_bool(policy, "Imported"),
        allow_rotation=_read_bool(policy, "AllowImportedKeyRotation"),
        auto_rotate_period=record.validate_rotation_period(
            _require_int(policy.get("auto_rotate_period", 0)) / _NANOSECONDS_PER_SECOND
        ),
        key_size=len(version_records[-1].secret) if key_type.family is KeyFamily.HMAC else 0,
        backup_info=_parse_backup_info(policy.get("backup_info")),
        restore_info=_parse_backup_info(policy.get("restore_info")),
    )
    settings = {
        "min_decryption_version": _require_int(policy.get("min_decryption_version", 1)),
        "min_encryption_version": _require_int(policy.get("min_encryption_version", 0)),
        "exportable": _read_bool(policy, "exportable"),
        "plaintext_backup": _read_bool(policy, "allow_plaintext_backup"),
    }
    if settings["min_decryption_version"] < 1:
        raise BadRequest("the backup's minimum decryption version is less than 1")
    name = policy.get("name")
    return name if isinstance(name, str) else "", record.apply_settings(key, settings), version_records


def _read_type(policy: dict[str, Any]) -> KeyType:
    """Return the key type. Vault and OpenBao disagree on types 10 and 11, but only an HMAC key has a `key_size`."""
    type_number = _require_int(policy["type"])
    has_size = bool(policy.get("key_size"))
    if type_number == _VAULT_HMAC_NUMBER and has_size:
        return KEY_TYPES["hmac"]
    key_type = _TYPES_BY_NUMBER.get(type_number)
    if key_type is None or (key_type.family is KeyFamily.HMAC and not has_size):
        raise BadRequest("the backup has an unsupported key type")
    return key_type


def _find_entry(
    policy: dict[str, Any], archive: list[dict[str, Any]], archive_min_version: int, version_number: int
) -> dict[str, Any]:
    """Return a version's entry from the policy's `keys`, or else from the archive, which has all versions."""
    index = version_number - archive_min_version
    entry = archive[index] if 0 <= index < len(archive) else None
    resolved = policy["keys"].get(str(version_number)) or entry
    if not isinstance(resolved, dict):
        raise BadRequest(f"the backup is missing version {version_number}")
    return resolved


def _check_derivation(
    policy: dict[str, Any], key_type: KeyType, entries: list[dict[str, Any]], *, derived: bool, convergent: bool
) -> None:
    if derived and not key_type.supports_derivation:
        raise BadRequest(f"key derivation not supported for keys of type {key_type.name}")
    if derived and not 0 <= _require_int(policy.get("kdf", 0)) < len(_KDFS):
        raise BadRequest("the backup's key derivation function is unknown")
    if not convergent:
        return
    if not derived or key_type.family is not KeyFamily.AEAD:
        raise BadRequest("the backup enables convergent encryption for a key that does not support it")
    if _KDFS[_require_int(policy.get("kdf", 0))] != HKDF:
        raise BadRequest("the backup enables convergent encryption, which requires the HKDF key derivation function")
    if any(_require_int(entry.get("convergent_version", 0)) != _CONVERGENT_VERSION for entry in entries):
        raise BadRequest("the backup's convergent encryption is of an older version, which is not supported")


def _read_version(key_type: KeyType, entry: dict[str, Any]) -> VersionRecord:
    if bool(entry.get("external_key_ref")) != key_type.is_external:
        raise BadRequest("the backup's external_key_ref does not match its key type")
    material = _read_material(key_type, entry)
    hmac_key = material.secret if key_type.family is KeyFamily.HMAC else decode_base64(entry["hmac_key"] or "")
    if not HMAC_KEY_BYTES_MIN <= len(hmac_key) <= HMAC_KEY_BYTES_MAX:
        raise BadRequest("the backup has an HMAC key of the wrong length")
    chain = tuple(decode_base64(text) for text in entry.get("certificate_chain") or ())
    if len(chain) > CHAIN_LENGTH_MAX or sum(map(len, chain)) > ENCODED_BYTES_MAX:
        raise BadRequest("the backup has a certificate chain that is too long")
    return replace(material, hmac_key=hmac_key, chain=chain)


def _read_material(key_type: KeyType, entry: dict[str, Any]) -> VersionRecord:
    match key_type.family:
        case KeyFamily.ECDSA:
            return _read_ec_key(key_type, entry)
        case KeyFamily.RSA:
            return _read_rsa_key(key_type, entry)
        case KeyFamily.ED25519:
            return _read_ed25519_key(entry)
        case KeyFamily.EXTERNAL:
            return _read_external_key(key_type, entry)
        case KeyFamily.MLDSA:
            return _read_mldsa_key(key_type, entry)
        case KeyFamily.AEAD | KeyFamily.HMAC:
            secret = decode_base64(entry["key"])
            sizes = {key_type.key_bytes} if key_type.key_bytes else range(HMAC_KEY_BYTES_MIN, HMAC_KEY_BYTES_MAX + 1)
            if len(secret) not in sizes:
                raise BadRequest("the backup has a key of the wrong length")
            return VersionRecord(type=key_type.name, secret=secret)


def _read_ed25519_key(entry: dict[str, Any]) -> VersionRecord:
    if not entry["key"]:
        raw = decode_base64(entry["public_key"])
        return VersionRecord(type="ed25519", public=encode_public_der(ed25519.Ed25519PublicKey.from_public_bytes(raw)))
    secret = decode_base64(entry["key"])
    version_record = versions.build_ed25519_record_with_hmac_key(
        ed25519.Ed25519PrivateKey.from_private_bytes(secret[:SEED_BYTES])
    )
    if version_record.secret != secret:
        raise BadRequest("the backup has an Ed25519 key whose public and private parts do not match")
    return version_record


def _read_external_key(key_type: KeyType, entry: dict[str, Any]) -> VersionRecord:
    reference = entry["external_key_ref"]
    public, key_check = (decode_base64(entry.get(name, "")) for name in ("pinned_public_key", "key_check"))
    if not all(map(is_name, reference.partition(":")[::2])) or max(len(public), len(key_check)) > ENCODED_BYTES_MAX:
        raise BadRequest("the backup has an invalid external key")
    if public:
        check_key_algorithm(public)
        build_verifier(public)
    return VersionRecord(type=key_type.name, public=public, external_key_ref=reference, key_check=key_check)


def _read_mldsa_key(key_type: KeyType, entry: dict[str, Any]) -> VersionRecord:
    if entry.get("public_key") == "":  # Vault's CMAC keys have the same type numbers, and may have the size of a seed
        raise BadRequest("the backup has an unsupported key type")
    if not entry["key"]:
        public = PUBLIC_KEY_CLASSES[key_type.parameter_set].from_public_bytes(decode_base64(entry["public_key"]))
        return VersionRecord(type=key_type.name, public=encode_public_der(public))
    private = PRIVATE_KEY_CLASSES[key_type.parameter_set].from_seed_bytes(decode_base64(entry["key"]))
    version_record = versions.build_private_key_record(key_type, private)
    if "public_key" in entry and entry["public_key"] != format_public_key(version_record):
        raise BadRequest("the backup has an ML-DSA key whose public and private parts do not match")
    return version_record


def _read_ec_key(key_type: KeyType, entry: dict[str, Any]) -> VersionRecord:
    if key_type.curve is None:
        raise BadRequest("the backup has EC parameters for a key type that is not an EC key")
    numbers = ec.EllipticCurvePublicNumbers(_require_int(entry["ec_x"]), _require_int(entry["ec_y"]), key_type.curve)
    if entry.get("ec_d") is None:
        return VersionRecord(type=key_type.name, public=encode_public_der(numbers.public_key()))
    private = ec.EllipticCurvePrivateNumbers(_require_int(entry["ec_d"]), numbers).private_key()
    return VersionRecord(
        type=key_type.name, secret=encode_private_der(private), public=encode_public_der(private.public_key())
    )


def _read_rsa_key(key_type: KeyType, entry: dict[str, Any]) -> VersionRecord:
    if (numbers := entry.get("rsa_key")) is None:
        public_numbers = entry["rsa_public_key"]
        public = rsa.RSAPublicNumbers(_require_int(public_numbers["E"]), _require_int(public_numbers["N"])).public_key()
        check_key_type(key_type, public)
        return VersionRecord(type=key_type.name, public=encode_public_der(public))
    d, (p, q) = _require_int(numbers["D"]), (_require_int(prime) for prime in numbers["Primes"])
    if max(number.bit_length() for number in (d, p, q)) > key_type.bits:
        raise BadRequest(f"the backup has RSA parameters that are too large for a key of type {key_type.name}")
    private_key = rsa.RSAPrivateNumbers(
        p,
        q,
        d,
        rsa.rsa_crt_dmp1(d, p),
        rsa.rsa_crt_dmq1(d, q),
        rsa.rsa_crt_iqmp(p, q),
        rsa.RSAPublicNumbers(_require_int(numbers["E"]), _require_int(numbers["N"])),
    )
    try:
        # Check only the numbers, without a test signature, because a backup may have thousands of versions.
        check_rsa_numbers(private_key)
    except ValueError as error:
        raise BadRequest(f"error importing key: {error}") from None
    private = private_key.private_key(unsafe_skip_rsa_key_validation=True)
    check_key_type(key_type, private.public_key())
    return VersionRecord(
        type=key_type.name, secret=encode_private_der(private), public=encode_public_der(private.public_key())
    )


def _require_int(value: object) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise BadRequest("the backup has a non-numeric value where a number is expected")
    return value


def _read_bool(policy: dict[str, Any], name: str) -> bool:
    value = policy.get(name, False)
    if not isinstance(value, bool):
        raise BadRequest("the backup has a non-boolean value where a boolean is expected")
    return value


def _read_creation_time(entry: dict[str, Any]) -> int:
    """Return a version's creation time in microseconds, at full precision if the entry has it."""
    seconds = _require_int(entry.get("creation_time", 0))
    created = _read_time(str(entry.get("time", "")))
    return created if created // MICROSECONDS == seconds else max(0, min(seconds, 1 << 40)) * MICROSECONDS


def _read_time(text: str) -> int:
    """Parse an RFC 3339 time into microseconds, or 0 if it is invalid. Go writes nine fractional digits."""
    try:
        parsed = datetime.fromisoformat(text)
    except ValueError:
        return 0
    seconds = parsed.replace(microsecond=0, tzinfo=parsed.tzinfo or UTC).timestamp()
    return max(0, int(seconds) * MICROSECONDS + parsed.microsecond)


def _parse_backup_info(value: object) -> BackupInfo | None:
    if not isinstance(value, dict):
        return None
    return BackupInfo(_read_time(str(value["time"])), max(0, min(_require_int(value["version"]), VERSION_NUMBER_MAX)))


__all__ = ["POLICY_FIELDS", "TYPE_NUMBERS", "VERSION_FIELDS", "decode_backup", "encode_backup", "parse_policy"]
