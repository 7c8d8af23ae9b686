"""Import of key material (BYOK) or public keys, and key derivation by ECDH key agreement."""

from functools import partial
from typing import Any, Final, cast

import msgspec
from cryptography.hazmat.primitives.asymmetric import ec

from strongroom_node.engines.transit import record, versions
from strongroom_node.engines.transit.crypto.asymmetric import ECDSAVersion
from strongroom_node.engines.transit.crypto.derivation import derive_key_bytes
from strongroom_node.engines.transit.crypto.material import VersionRecord
from strongroom_node.engines.transit.engine import (
    KEYS,
    TransitEngine,
    generate_key_id,
    load_version_record,
    put_new_version,
    put_version,
)
from strongroom_node.engines.transit.key_types import KEY_TYPE_DEFAULT, VAULT_MLDSA_TYPE, KeyFamily, KeyType
from strongroom_node.engines.transit.keys import (
    PARAMETER_SET_FIELD,
    TYPE_NAMES,
    list_type_warnings,
    parse_key_type,
    parse_requested_type,
)
from strongroom_node.engines.transit.record import COUNTER_KDF, HKDF, TransitKey
from strongroom_node.engines.transit.wire_format import decode_base64_field
from strongroom_node.engines.transit.wrapping import (
    PUBLIC_KEY_PEM_BYTES_MAX,
    get_wrapping_key,
    parse_key_material,
    parse_oaep_hash,
    parse_public_key,
    unwrap_key,
)
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, load_public_key
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, Text
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.names.validation import is_name, validate_name
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response

_BASE_KEY_NOT_FOUND: Final = "specified base key not found"
_NOT_IMPORTED: Final = "the import_version endpoint can only be used with an imported key"


async def _read_imported_version(engine: TransitEngine, request: Request, key_type: KeyType) -> VersionRecord:
    """Read the key version from a request, given as a wrapped key or a public key. Raises BadRequest."""
    if key_type.is_external:
        raise BadRequest("unable to import keys to a policy of type external key")
    public_key_pem = request.get("public_key", "")
    if not request.has("ciphertext"):
        return parse_public_key(key_type, public_key_pem)
    algorithm = parse_oaep_hash(request.get("hash_function"))
    wrapped_key = decode_base64_field(request.get("ciphertext"), "could not decode the ciphertext: ")
    wrapping_key = get_wrapping_key(engine)
    if wrapping_key is None:
        raise BadRequest("this mount has no wrapping key yet; read wrapping_key first")
    version_record = await engine.system.run_blocking(
        lambda: parse_key_material(key_type, unwrap_key(wrapping_key, wrapped_key, algorithm))
    )
    if public_key_pem and parse_public_key(key_type, public_key_pem).public != version_record.public:
        raise BadRequest("public_key does not match the key in ciphertext")
    return version_record


async def import_key(engine: TransitEngine, request: Request) -> Response | None:
    """Create a key from imported key material."""
    name = validate_name(request.fields["name"])
    key_type = parse_requested_type(request)
    derived = request.get("derived", False)
    if derived and not key_type.supports_derivation:
        raise BadRequest(f"key derivation not supported for keys of type {key_type.name}")
    kdf = _select_kdf(request.get("kdf", ""), key_type, derived=derived)
    auto_rotate_period = record.validate_rotation_period(request.get("auto_rotate_period", 0.0))
    allow_rotation = request.get("allow_rotation", False)
    if auto_rotate_period and not allow_rotation:
        raise BadRequest("allow_rotation must be set to true if auto-rotation is enabled")
    if engine.get_key(name) is not None:
        raise BadRequest(
            "the import path cannot be used with an existing key; use import-version to rotate an existing imported key"
        )
    version_record = await _read_imported_version(engine, request, key_type)
    if derived and not version_record.secret:
        raise BadRequest("a derived key cannot be imported as a public key only")
    key = TransitKey(
        id=generate_key_id(),
        type=key_type.name,
        creation_times=(engine.now(),),
        derived=derived,
        kdf=kdf,
        exportable=request.get("exportable", False),
        plaintext_backup=request.get("allow_plaintext_backup", False),
        imported=True,
        allow_rotation=allow_rotation,
        auto_rotate_period=auto_rotate_period,
        key_size=len(version_record.secret) if key_type.family is KeyFamily.HMAC else 0,
        has_vault_type_name=request.get("type") == VAULT_MLDSA_TYPE,
    )
    await _store_new_key(engine, name, key, version_record)
    warnings = list_type_warnings(request, key_type)
    return Response(warnings=warnings) if warnings else None


def _select_kdf(requested: str, key_type: KeyType, *, derived: bool) -> str:
    """Return an imported key's KDF. The default decrypts what OpenBao and Vault 1.19 encrypt with the same material."""
    default = COUNTER_KDF if derived and key_type.family is KeyFamily.AEAD else HKDF
    if requested and not derived:
        raise BadRequest("kdf requires derived to be true")
    if requested not in {"", HKDF, default}:
        raise BadRequest(f"kdf {requested} is not supported for keys of type {key_type.name}")
    return requested or default


async def _store_new_key(engine: TransitEngine, name: str, key: TransitKey, version_record: VersionRecord) -> None:
    with engine.view.transaction() as tx:
        if KEYS.get(tx, name) is not None:
            raise BadRequest(f"a key named {name} was created concurrently")
        put_new_version(tx, name, None, key, version_record)
    await tx.commit()


async def import_version(engine: TransitEngine, request: Request) -> Response | None:
    """Import a new key version, or the private key of a version that has only a public key."""
    name = validate_name(request.fields["name"])
    key = engine.get_key(name)
    if key is None:
        raise BadRequest(f"no key found with name {name}; to import a new key, use the import/ endpoint")
    if not key.imported:
        raise BadRequest(_NOT_IMPORTED)
    version_record = await _read_imported_version(engine, request, key.key_type)
    if key.derived and not version_record.secret:
        raise BadRequest("a derived key cannot be imported as a public key only")
    if "version" in request.fields:
        await _add_private_key(engine, name, key, int(request.fields["version"]), version_record)
    else:
        await _add_version(engine, name, key, version_record)
    return None


async def _add_version(engine: TransitEngine, name: str, key: TransitKey, version_record: VersionRecord) -> None:
    """Add a version to an imported key, unless the key has been replaced since it was read.

    If the latest version has only the matching public key, the private key is added to that version instead.
    """
    with engine.view.transaction() as tx:
        before = KEYS.get(tx, name)
        if before is None or before.id != key.id or not before.imported:
            raise BadRequest(_NOT_IMPORTED)
        latest = load_version_record(tx, before, before.latest_version)
        if version_record.secret and not latest.secret and version_record.public == latest.public:
            put_version(
                tx, before, before.latest_version, msgspec.structs.replace(latest, secret=version_record.secret)
            )
        else:
            changes: dict[str, Any] = {"key_size": len(version_record.secret)} if before.key_size else {}
            after = msgspec.structs.replace(record.append_version(before, engine.now()), **changes)
            put_new_version(tx, name, before, after, version_record)
    await tx.commit()


async def _add_private_key(
    engine: TransitEngine, name: str, key: TransitKey, version_number: int, imported_version: VersionRecord
) -> None:
    """Add the private key to a public-only version, keeping its HMAC key and certificates."""
    with engine.view.transaction() as tx:
        before = KEYS.get(tx, name)
        if before is None or before.id != key.id or not before.first_version <= version_number <= before.latest_version:
            raise BadRequest("no such key version")
        version_record = load_version_record(tx, before, version_number)
        if version_record.secret:
            raise BadRequest("private key imported, key version cannot be updated")
        if not imported_version.secret or imported_version.public != version_record.public:
            raise BadRequest("the private key does not match the public key of this version")
        put_version(tx, before, version_number, msgspec.structs.replace(version_record, secret=imported_version.secret))
    await tx.commit()


async def derive_ecdh_key(engine: TransitEngine, request: Request) -> Response | None:
    """Derive a symmetric key by ECDH between a key of this mount and a peer's public key.

    The peer can derive the same key.
    """
    name, fields = validate_name(request.fields["name"]), request.fields
    if not (peer_text := fields.get("peer_public_key", "")):
        raise BadRequest("peer public key not provided")
    if (algorithm := request.get("key_derivation_algorithm", "ecdh")) != "ecdh":
        raise BadRequest(f"key derivation algorithm {algorithm[:32]} not supported")
    key_type = parse_key_type(request.get("derived_key_type", KEY_TYPE_DEFAULT))
    if key_type.family is not KeyFamily.AEAD:
        raise BadRequest(f"unknown key type {key_type.name}")
    base_name = fields.get("base_key_name", "")
    if not is_name(base_name):
        raise BadRequest(_BASE_KEY_NOT_FOUND)
    base = engine.require_usable_key(base_name, _BASE_KEY_NOT_FOUND)
    if base.key_type.family is not KeyFamily.ECDSA:
        raise BadRequest(f"base key type {base.type} does not support key agreement")
    version_number = record.select_signing_version(base, int(fields.get("base_key_version", 0)))
    version = cast("ECDSAVersion", engine.get_version(base, version_number))
    peer = _read_peer_key(peer_text, base.key_type)
    shared_secret = await engine.system.run_blocking(partial(version.compute_shared_secret, peer))
    version_record = versions.build_symmetric_record(
        key_type, derive_key_bytes(HKDF, shared_secret, b"", key_type.key_bytes)
    )
    key = engine.get_key(name)
    if key is None:
        new_key = TransitKey(id=generate_key_id(), type=key_type.name, creation_times=(engine.now(),), imported=True)
        await _store_new_key(engine, name, new_key, version_record)
    elif key.type != key_type.name:
        raise BadRequest(f"key {name} is of type {key.type}, not {key_type.name}")
    else:
        await _add_version(engine, name, key, version_record)
    return None


def _read_peer_key(text: str, key_type: KeyType) -> ec.EllipticCurvePublicKey:
    if len(text) > PUBLIC_KEY_PEM_BYTES_MAX:
        raise BadRequest(f"the peer public key is larger than {PUBLIC_KEY_PEM_BYTES_MAX} bytes")
    try:
        peer = load_public_key(text)
    except PARSE_ERRORS:
        raise BadRequest("failed to parse supplied peer public key PEM") from None
    if (
        not isinstance(peer, ec.EllipticCurvePublicKey)
        or key_type.curve is None
        or peer.curve.name != key_type.curve.name
    ):
        raise BadRequest(f"base private key type {key_type.name} does not match peer public key curve")
    return peer


_KEY_MATERIAL_FIELDS: Final[dict[str, Field]] = {
    "name": Text("Name of the key."),
    "ciphertext": Text("The key, wrapped for the mount's wrapping key, in base64.", secret=True),
    "public_key": Text("Public key in PEM, to import without the private key.", syntax="file"),
    "hash_function": Text(
        "OAEP hash used for wrapping: SHA1, SHA224, SHA256, SHA384 or SHA512.",
        default="SHA256",
        options=("SHA1", "SHA224", "SHA256", "SHA384", "SHA512"),
    ),
}

PATHS = (
    Path(
        "keys/{name}/import",
        fields={
            **_KEY_MATERIAL_FIELDS,
            "type": Text("Type of the key.", default=KEY_TYPE_DEFAULT, choices=TYPE_NAMES),
            "parameter_set": PARAMETER_SET_FIELD,
            "derived": Bool("Whether to enable key derivation, which requires a context in every operation."),
            "kdf": Text(
                f"Key derivation function. Symmetric keys default to `{COUNTER_KDF}`; Vault 2.0 uses `{HKDF}`.",
                choices=(COUNTER_KDF, HKDF),
            ),
            "exportable": Bool("Whether the key may be exported. Cannot be undone."),
            "allow_plaintext_backup": Bool("Whether the key may be backed up in plaintext. Cannot be undone."),
            "allow_rotation": Bool("Whether the imported key may be rotated, which generates new versions."),
            "auto_rotate_period": Duration("Time between automatic rotations; requires `allow_rotation`."),
            "context": Text("Not used.", deprecated=True),
        },
        update=import_key,
        help="Import an externally generated key (BYOK).",
        ui_shown_if=({"type": False},),
    ),
    Path(
        "keys/{name}/import_version",
        fields={
            **_KEY_MATERIAL_FIELDS,
            "version": Int(
                "Version to add the private key to. Default: the latest if it lacks one, else a new version."
            ),
        },
        update=import_version,
        help="Import a new version of an imported key.",
        title="Import a version",
        ui_shown_if=({"imported_key": True, "soft_deleted": False},),
    ),
    Path(
        "derive-key/{name}",
        fields={
            "name": Text("Name of the key to create, or to add a version to."),
            "base_key_name": Text("Name of this mount's ECDSA key for the key agreement.", values_from="keys"),
            "base_key_version": Int("Version of the base key; 0 for the latest."),
            "peer_public_key": Text("The peer's public key in PEM.", syntax="file"),
            "derived_key_type": Text("Type of the key to create.", default=KEY_TYPE_DEFAULT),
            "key_derivation_algorithm": Text("Key agreement algorithm; only ecdh is supported.", default="ecdh"),
        },
        update=derive_ecdh_key,
        reaches=(
            Equivalent(Operation.UPDATE, "keys/{name}"),
            Equivalent(Operation.UPDATE, "keys/{name}/rotate"),
            Equivalent(Operation.UPDATE, "keys/{base_key_name}"),
            Equivalent(Operation.UPDATE, "sign/{base_key_name}"),
        ),
        help="Derive a symmetric key by ECDH key agreement.",
        title="Derive a key",
    ),
)
