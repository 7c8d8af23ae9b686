"""Key management: create, read, list, delete, soft-delete and restore."""

from dataclasses import dataclass
from typing import Any, Final

import msgspec

from strongroom_node.engines.transit import record, responses
from strongroom_node.engines.transit.certificates import format_chain
from strongroom_node.engines.transit.crypto.asymmetric import Ed25519Version, format_public_key
from strongroom_node.engines.transit.engine import KEYS, TransitEngine, generate_key_id, put_new_version
from strongroom_node.engines.transit.ignored_fields import warn_of_ignored_context
from strongroom_node.engines.transit.key_types import (
    HMAC_KEY_BYTES_MAX,
    HMAC_KEY_BYTES_MIN,
    KEY_TYPE_DEFAULT,
    KEY_TYPES,
    VAULT_MLDSA_TYPE,
    KeyFamily,
    KeyType,
)
from strongroom_node.engines.transit.record import HKDF, TransitKey
from strongroom_node.engines.transit.trash import remove_key
from strongroom_node.engines.transit.wire_format import decode_base64_field
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Ignored, Int, Text, Unsupported
from strongroom_node.sdk.internal.trash import describe_deletion, get_caller_name
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, format_micros
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_warning_response

CONTEXT_ERROR_PREFIX: Final = "failed to base64-decode context: "


@dataclass(frozen=True, slots=True)
class KeySettings:
    """The requested settings of a new key."""

    key_type: KeyType
    derived: bool = False
    convergent: bool = False
    exportable: bool = False
    plaintext_backup: bool = False
    auto_rotate_period: int = 0
    key_size: int = 0
    has_vault_type_name: bool = False
    """True if the type was requested as `ml-dsa`, Vault's name for all ML-DSA types."""
    external_key_ref: str = ""

    def validate(self) -> KeySettings:
        """Validate the settings and return them. Raise BadRequest if they conflict."""
        key_type = self.key_type
        if self.convergent and not self.derived:
            raise BadRequest("convergent encryption requires derivation to be enabled")
        if self.derived and not key_type.supports_derivation:
            raise BadRequest(f"key derivation and convergent encryption not supported for keys of type {key_type.name}")
        if self.convergent and key_type.family is not KeyFamily.AEAD:
            raise BadRequest(f"convergent encryption not supported for keys of type {key_type.name}")
        if key_type.is_external and self.auto_rotate_period:
            raise BadRequest("cannot enable auto-rotation with external keys")
        if key_type.family is KeyFamily.HMAC:
            if not HMAC_KEY_BYTES_MIN <= self.key_size <= HMAC_KEY_BYTES_MAX:
                raise BadRequest(f"invalid key_size {self.key_size}")
        elif self.key_size:
            raise BadRequest(f"key_size is not valid for algorithm {key_type.name}")
        return self

    def build_key(self, now: int) -> TransitKey:
        """Build the record of a new key with one version."""
        return TransitKey(
            id=generate_key_id(),
            type=self.key_type.name,
            creation_times=(now,),
            derived=self.derived,
            convergent=self.convergent,
            exportable=self.exportable,
            plaintext_backup=self.plaintext_backup,
            auto_rotate_period=self.auto_rotate_period,
            key_size=self.key_size,
            has_vault_type_name=self.has_vault_type_name,
        )


def parse_key_type(name: str) -> KeyType:
    """Return the key type with this name. Raises BadRequest."""
    key_type = KEY_TYPES.get(name)
    if key_type is None:
        raise BadRequest(f"unknown key type {name[:32]}")
    return key_type


def parse_requested_type(request: Request) -> KeyType:
    """Return the key type that a request selects with `type` and `parameter_set`. Raises BadRequest."""
    name = request.get("type", KEY_TYPE_DEFAULT)
    parameter_set = request.get("parameter_set", "")
    if name == VAULT_MLDSA_TYPE:
        name = f"mldsa-{parameter_set}"
        if name not in KEY_TYPES:
            raise BadRequest(f"parameter_set must be 44, 65 or 87 for key type {VAULT_MLDSA_TYPE}")
    key_type = parse_key_type(name)
    if parameter_set and key_type.parameter_set and parameter_set != str(key_type.parameter_set):
        raise BadRequest(f"parameter_set {parameter_set[:32]} contradicts key type {key_type.name}")
    return key_type


def list_type_warnings(request: Request, key_type: KeyType) -> list[str]:
    """Return a warning if the request has a `parameter_set` that does not apply to the key type."""
    is_ignored = request.get("parameter_set", "") and not key_type.parameter_set
    return [f"parameter_set is ignored: it does not apply to key type {key_type.name}"] if is_ignored else []


async def get_or_create_key(engine: TransitEngine, name: str, settings: KeySettings) -> TransitKey:
    """Create a key, or return the existing key of that name. On a standby, raise NotActive before generating it."""
    engine.require_active()
    version_record = await engine.generate_key_material(settings.key_type, settings.key_size, settings.external_key_ref)
    with engine.view.transaction() as tx:
        key = KEYS.get(tx, name)
        if key is None:
            key = settings.build_key(engine.now())
            put_new_version(tx, name, None, key, version_record)
        else:
            # A concurrent request created the key. Write it again, so that the commit waits until it is durable.
            KEYS.put(tx, name, key, key)
    await tx.commit()
    return key


def describe_key(engine: TransitEngine, name: str, key: TransitKey, context: bytes = b"") -> dict[str, Any]:
    """Describe a key for a response. For a derived key, show the public keys derived from `context`."""
    key_type = key.key_type
    data: dict[str, Any] = {
        "name": name,
        "type": key.type,
        "latest_version": key.latest_version,
        "min_available_version": key.min_available_version,
        "min_decryption_version": key.min_decryption_version,
        "min_encryption_version": key.min_encryption_version,
        "auto_rotate_period": key.auto_rotate_period,
        "deletion_allowed": key.deletion_allowed,
        "derived": key.derived,
        "exportable": key.exportable,
        "allow_plaintext_backup": key.plaintext_backup,
        "imported_key": key.imported,
        "soft_deleted": key.soft_deleted,
        "supports_encryption": key_type.encrypts,
        "supports_decryption": key_type.encrypts,
        "supports_signing": key_type.signs,
        "supports_derivation": key_type.supports_derivation,
    }
    if key.has_vault_type_name:
        data["type"] = VAULT_MLDSA_TYPE
        data["parameter_set"] = str(key_type.parameter_set)
    if key.imported:
        data["imported_key_allow_rotation"] = key.allow_rotation
    if key.derived:
        data["kdf"] = key.kdf
        if key.kdf != HKDF:
            data["kdf_mode"] = key.kdf
        data["convergent_encryption"] = key.convergent
        if key.convergent:
            data["convergent_encryption_version"] = -1
    for info, label in ((key.backup_info, "backup_info"), (key.restore_info, "restore_info")):
        if info is not None:
            data[label] = {"time": format_micros(info.time), "version": info.version}
    if key_type.family is KeyFamily.HMAC:
        data["key_size"] = key.key_size
    else:
        version_numbers = range(max(key.first_version, key.min_decryption_version), key.latest_version + 1)
        data["keys"] = {
            str(version_number): _describe_version(engine, key, version_number, context)
            for version_number in version_numbers
        }
    return data


def _describe_version(engine: TransitEngine, key: TransitKey, version_number: int, context: bytes) -> Any:
    if not key.key_type.signs:
        return key.get_creation_time(version_number) // MICROSECONDS
    version_record = engine.read_version_record(key, version_number)
    if key.key_type.is_external:
        return version_record.external_key_ref
    public_key = format_public_key(version_record)
    if key.derived:
        public_key = (
            format_public_key(Ed25519Version(version_record).derive_for_context(key, context).stored) if context else ""
        )
    return {
        "name": key.key_type.label,
        "public_key": public_key,
        "certificate_chain": format_chain(version_record.chain),
        "creation_time": format_micros(key.get_creation_time(version_number)),
    }


@warn_of_ignored_context
async def read(engine: TransitEngine, request: Request) -> Response | None:
    """Return the settings and versions of a key."""
    context = decode_base64_field(request.get("context"), CONTEXT_ERROR_PREFIX)
    name = request.fields["name"]
    key = engine.get_key(name)
    return None if key is None else Response(data=describe_key(engine, name, key, context))


@warn_of_ignored_context
async def create(engine: TransitEngine, request: Request) -> Response | None:
    """Create a key. An existing key is left unchanged, and described with a warning if it is of the requested kind."""
    name = validate_name(request.fields["name"])
    key = engine.get_key(name)
    key_type = parse_requested_type(request)
    is_key_size_optional = key is not None and key_type.family is KeyFamily.HMAC
    settings = KeySettings(
        key_type,
        derived=request.get("derived", False),
        convergent=request.get("convergent_encryption", False),
        exportable=request.get("exportable", False),
        plaintext_backup=request.get("allow_plaintext_backup", False),
        auto_rotate_period=record.validate_rotation_period(request.get("auto_rotate_period", 0.0)),
        key_size=request.get("key_size", 0) or (HMAC_KEY_BYTES_MIN if is_key_size_optional else 0),
        external_key_ref=request.get("external_key_ref", ""),
        has_vault_type_name=request.get("type") == VAULT_MLDSA_TYPE,
    ).validate()
    context = decode_base64_field(request.get("context"), CONTEXT_ERROR_PREFIX)
    warnings = list_type_warnings(request, key_type)
    if key is None:
        key = await get_or_create_key(engine, name, settings)
    else:
        warnings.append(f"key {name} already existed")
    _require_requested_kind(request, key, settings)  # a concurrent request may have created the key, too
    return Response(data=describe_key(engine, name, key, context), warnings=warnings)


def _require_requested_kind(request: Request, key: TransitKey, settings: KeySettings) -> None:
    """Raise BadRequest if a key lacks a requested property that cannot be changed later.

    False and 0 request nothing, because Terraform and typed clients send them for fields that are not set.
    """
    is_different = {
        "type": request.has("type") and key.type != settings.key_type.name,
        "derived": settings.derived and not key.derived,
        "convergent_encryption": settings.convergent and not key.convergent,
        "key_size": request.get("key_size") and key.key_size != settings.key_size,
    }
    if names := " and ".join(name for name, differs in is_different.items() if differs):
        raise BadRequest(
            f"this key already exists with the type {key.type}, and differs in {names}, which cannot be changed: "
            f"choose another name, or omit {names} to accept the existing key"
        )


async def delete(engine: TransitEngine, request: Request) -> Response | None:
    """Move a key to the trash, if its configuration allows it."""
    name = request.fields["name"]
    with engine.view.transaction() as tx:
        key = KEYS.get(tx, validate_name(name))
        if key is None:
            raise BadRequest(f"error deleting policy {name}: could not delete key; not found")
        if not key.deletion_allowed:
            raise BadRequest(f"error deleting policy {name}: deletion is not allowed for this key")
        remove_key(engine, tx, name, key, get_caller_name(request))
    await tx.commit()
    return build_warning_response(describe_deletion("the key", engine.system.undo_window(), "MOUNT/keys/NAME"))


async def soft_delete(engine: TransitEngine, request: Request) -> Response | None:
    """Soft-delete a key, which makes it unusable until it is restored."""
    return await _set_soft_deleted(engine, request, True, "key was already marked as soft deleted")


async def restore_soft_deleted(engine: TransitEngine, request: Request) -> Response | None:
    """Restore a soft-deleted key."""
    return await _set_soft_deleted(engine, request, False, "key was already restored")


async def _set_soft_deleted(
    engine: TransitEngine, request: Request, is_deleted: bool, unchanged_message: str
) -> Response | None:
    name = validate_name(request.fields["name"])
    with engine.view.transaction() as tx:
        before = KEYS.get(tx, name)
        if before is None:
            return None
        after = msgspec.structs.replace(before, soft_deleted=is_deleted)
        if after != before:
            KEYS.put(tx, name, before, after)
    await tx.commit()
    response = Response(data=describe_key(engine, name, after))
    if after == before:
        response.warn(unchanged_message)
    return response


_NAME_FIELD: Final = Text("Name of the key.")
MANAGED_KEY_FIELDS: Final = dict.fromkeys(
    ("managed_key_id", "managed_key_name"), Unsupported("use external_key_ref for a key in an HSM or KMS")
)
_HYBRID_FIELDS: Final = dict.fromkeys(
    ("hybrid_key_type_ec", "hybrid_key_type_pqc"), Ignored("Hybrid key types are not supported.")
)
EXTERNAL_KEY_FIELD: Final = Text(
    "For type external-key: the key in an HSM or KMS, as CONFIG:KEY (see sys/external-keys/configs).",
    alias_of=("managed_key_name", "managed_key_id"),
)
TYPE_NAMES: Final = (*KEY_TYPES, VAULT_MLDSA_TYPE)
PARAMETER_SET_FIELD: Final = Text("Parameter set of a key of type ml-dsa: 44, 65 or 87.")

PATHS = (
    *KEYS.paths(
        "keys/{name}",
        fields={
            "name": _NAME_FIELD,
            "type": Text("Type of the key.", default=KEY_TYPE_DEFAULT, choices=TYPE_NAMES, common=True),
            "parameter_set": PARAMETER_SET_FIELD,
            "derived": Bool("Whether to enable key derivation, which requires a context in every operation."),
            "convergent_encryption": Bool(
                "Whether to enable convergent encryption (the same plaintext and context produce the same ciphertext); "
                "requires `derived`."
            ),
            "exportable": Bool("Whether the key may be exported. Cannot be undone."),
            "allow_plaintext_backup": Bool("Whether the key may be backed up in plaintext. Cannot be undone."),
            "auto_rotate_period": Duration(
                "Time between automatic rotations: at least an hour, or 0 for never.", common=True
            ),
            "key_size": Int("Size in bytes of a key of type hmac."),
            "context": Text("Context for which to return the derived public key, in base64.", query=True),
            "external_key_ref": EXTERNAL_KEY_FIELD,
            **MANAGED_KEY_FIELDS,
            **_HYBRID_FIELDS,
        },
        read=read,
        write=create,
        delete=delete,
        response_fields=responses.KEY,
        help="Create, read and delete keys. A deleted key stays in the trash during the undo_window.",
        list_help="List the names of keys.",
        columns=("type", "latest_version", "auto_rotate_period"),
        ui_shown_if=({"deletion_allowed": True},),
    ),
    Path(
        "keys/{name}/soft-delete",
        fields={"name": _NAME_FIELD},
        delete=soft_delete,
        reaches=(
            Equivalent(Operation.DELETE, "keys/{name}"),
            Equivalent(Operation.UPDATE, "keys/{name}/config", applies_to=Operation.DELETE),
        ),
        help="Soft-delete a key, which makes it unusable until it is restored.",
        title="Soft-delete",
        ui_shown_if=({"soft_deleted": False},),
    ),
    Path(
        "keys/{name}/soft-delete-restore",
        fields={"name": _NAME_FIELD},
        update=restore_soft_deleted,
        reaches=(
            Equivalent(Operation.UPDATE, "keys/{name}"),
            Equivalent(Operation.UPDATE, "keys/{name}/config"),
        ),
        help="Restore a soft-deleted key.",
        title="Restore",
        ui_shown_if=({"soft_deleted": True},),
    ),
)
