"""Encryption, which creates a missing key (upsert), and data key generation."""

from functools import cache, partial
from io import BytesIO
from itertools import chain
from typing import Final

import msgspec

from strongroom_node.engines.transit import record, responses
from strongroom_node.engines.transit.batch import (
    BATCH_FIELDS,
    STATUS_FIELDS,
    BatchItem,
    Result,
    build_batch_response_with_status,
    build_error_result,
    inherit_fields,
    is_batch,
    parse_items,
    reject_partial_contexts,
    run_batch,
    run_external_batch,
    run_single_job,
)
from strongroom_node.engines.transit.crypto.asymmetric import PADDING_SCHEMES
from strongroom_node.engines.transit.crypto.material import KeyVersion, RandomBytesFunction
from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.engines.transit.ignored_fields import warn_of_ignored_context
from strongroom_node.engines.transit.key_types import KEY_TYPE_DEFAULT, KEY_TYPES, KeyFamily, KeyType
from strongroom_node.engines.transit.keys import KeySettings, get_or_create_key
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.engines.transit.wire_format import build_json_prefix, decode_base64_field, encode_json_string
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, Bool, Field, Ignored, Int, Text
from strongroom_node.sdk.internal.misspelled_fields import reject_misspelled_restrictions
from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.crypto.entropy import random_bytes

KEY_NOT_FOUND: Final = "encryption key not found"
_DATA_KEY_BITS: Final = frozenset({128, 256, 512})
ASSOCIATED_DATA_ERROR_PREFIX: Final = "unable to get associated_data: "


class EncryptItem(BatchItem, frozen=True, kw_only=True, gc=False):
    """One plaintext to encrypt, as the caller sends it."""

    plaintext: str
    context: str | None = None
    associated_data: str | None = None
    key_version: int = 0
    padding_scheme: str | None = None


_ITEM_FIELD_NAMES: Final = frozenset(EncryptItem.__struct_fields__)


class EncryptionTarget(msgspec.Struct, frozen=True):
    """The key version that a request encrypts with, its number and ciphertext prefix, and the source of nonces."""

    key: TransitKey
    version: KeyVersion
    version_number: int = msgspec.field(name="number")
    prefix: bytes
    random: RandomBytesFunction

    def encrypt(self, plaintext: bytes, context: bytes, associated_data: bytes, padding: str | None) -> Result:
        """Encrypt a plaintext. Raises BadRequest for a key that cannot encrypt."""
        version = self.version.with_padding(padding) if padding else self.version
        blob = version.encrypt(self.key, plaintext, context, associated_data, self.random)
        return {"ciphertext": encode_json_string(self.prefix, blob), "key_version": self.version_number}


def resolve_encryption_version(
    engine: TransitEngine, key: TransitKey, requested_version: int, random: RandomBytesFunction = random_bytes
) -> EncryptionTarget:
    """Resolve the requested encryption version; 0 means the latest. Raises BadRequest."""
    version_number = record.select_encryption_version(key, requested_version)
    return EncryptionTarget(
        key, engine.get_version(key, version_number), version_number, build_json_prefix(version_number), random
    )


def encrypt_item(item: EncryptItem, target: EncryptionTarget) -> Result:
    """Encrypt one item and return its result. Raises BadRequest."""
    return target.encrypt(
        decode_base64_field(item.plaintext),
        decode_base64_field(item.context) if item.context else b"",
        decode_base64_field(item.associated_data, ASSOCIATED_DATA_ERROR_PREFIX) if item.associated_data else b"",
        item.padding_scheme,
    )


class ExternalEncryptor:
    """Encrypts with the versions of an external key, for one request."""

    def __init__(self, engine: TransitEngine, key: TransitKey) -> None:
        self._key = record.require_not_soft_deleted(key)
        self.open_version = cache(partial(engine.open_external_version, key))

    async def encrypt(
        self, requested_version: int, plaintext: bytes, associated_data: bytes, padding: str | None
    ) -> Result:
        """Encrypt with the requested version; 0 means the latest."""
        version_number = record.select_encryption_version(self._key, requested_version)
        blob = await self.open_version(version_number).encrypt(plaintext, associated_data, padding)
        return {
            "ciphertext": encode_json_string(build_json_prefix(version_number), blob),
            "key_version": version_number,
        }

    async def encrypt_item(self, item: EncryptItem) -> Result:
        """Encrypt one item and return its result."""
        associated_data = decode_base64_field(item.associated_data, ASSOCIATED_DATA_ERROR_PREFIX)
        return await self.encrypt(
            item.key_version, decode_base64_field(item.plaintext), associated_data, item.padding_scheme
        )


@warn_of_ignored_context
async def encrypt(engine: TransitEngine, request: Request) -> Response | None:
    """Encrypt one plaintext or a batch."""
    if is_batch(request):
        return await _encrypt_batch(engine, request)
    fields = request.fields
    if "plaintext" not in fields:
        raise BadRequest("missing plaintext to encrypt")
    item = EncryptItem(
        plaintext=fields["plaintext"],
        context=fields.get("context"),
        associated_data=fields.get("associated_data"),
        key_version=fields.get("key_version", 0),
        padding_scheme=fields.get("padding_scheme"),
    )
    key = engine.get_key(fields["name"])
    if key is None:
        decode_base64_field(item.plaintext)  # validate first, so that a failed request leaves no new key behind
        key = await _create_missing_key(engine, request, has_context=bool(item.context))
    if key.key_type.is_external:
        return Response(data=await ExternalEncryptor(engine, key).encrypt_item(item))
    target = resolve_encryption_version(engine, record.require_not_soft_deleted(key), item.key_version)
    return Response(data=await run_single_job(engine, request, partial(encrypt_item, item, target), is_slow=False))


async def _encrypt_batch(engine: TransitEngine, request: Request) -> Response:
    items = inherit_fields(request, parse_items(request, EncryptItem))
    reject_partial_contexts([item.context for item in items])
    _reject_lost_associated_data(request, items)
    key = engine.get_key(request.fields["name"])
    if key is None:
        if request.get("context") and not items[0].context:
            raise BadRequest("context beside batch_input would not make the new key derived: set it in each item")
        key = await _create_missing_key(engine, request, has_context=bool(items[0].context))
    if key.key_type.is_external:
        outcome = await run_external_batch(items, ExternalEncryptor(engine, key).encrypt_item, build_error_result)
        return build_batch_response_with_status(request, EncryptItem, *outcome)
    # Generate the nonces of the whole batch with one system call. `read` never returns the same bytes twice.
    random = BytesIO(random_bytes(len(items) * key.key_type.nonce_bytes)).read
    resolve_target = cache(
        partial(resolve_encryption_version, engine, record.require_not_soft_deleted(key), random=random)
    )
    results, failure_count = await run_batch(
        engine,
        request,
        items,
        lambda item: resolve_target(item.key_version),
        encrypt_item,
        build_error_result,
        is_slow=False,
    )
    return build_batch_response_with_status(request, EncryptItem, results, failure_count)


def _reject_lost_associated_data(request: Request, items: list[EncryptItem]) -> None:
    """Raise BadRequest if an item would be encrypted without the associated data that the caller has provided.

    Decryption only warns, so that such ciphertexts of earlier releases and of Vault still decrypt.
    """
    if request.fields.get("associated_data") and not all(item.associated_data for item in items):
        raise BadRequest(
            "associated_data has no effect beside batch_input: set it in each item, both to encrypt and to decrypt"
        )
    raw_items = request.fields["batch_input"]
    if not _ITEM_FIELD_NAMES.issuperset(chain.from_iterable(raw_items)):
        unbound_items = (item for item in raw_items if not item.get("associated_data"))
        values = {name: value for item in unbound_items for name, value in item.items() if value}
        reject_misspelled_restrictions(values, _ITEM_FIELD_NAMES)


async def _create_missing_key(engine: TransitEngine, request: Request, *, has_context: bool) -> TransitKey:
    """Create the missing key. Raise BadRequest if upsert is not allowed, or NotActive on a standby."""
    if engine.get_config().disable_upsert:
        raise BadRequest(KEY_NOT_FOUND)
    key_type = _parse_upsert_type(request.get("type", KEY_TYPE_DEFAULT))
    convergent = bool(request.get("convergent_encryption", False))
    if convergent and not has_context:
        raise BadRequest("convergent encryption requires derivation to be enabled, so context is required")
    settings = KeySettings(key_type, derived=has_context, convergent=convergent)
    return await get_or_create_key(engine, validate_name(request.fields["name"]), settings)


def _parse_upsert_type(name: str) -> KeyType:
    key_type = KEY_TYPES.get(name)
    if key_type is None:
        raise BadRequest(f"unknown key type {name[:32]}")
    if key_type.family is not KeyFamily.AEAD:
        raise BadRequest(f"key type {name} not supported for this operation")
    return key_type


def key_exists(engine: TransitEngine, request: Request) -> bool:
    """Return whether the key exists, which decides whether encrypting is an update or a create operation."""
    return engine.get_key(request.fields["name"]) is not None


@warn_of_ignored_context
async def generate_data_key(engine: TransitEngine, request: Request) -> Response | None:
    """Generate a data key and return it encrypted, and also in plaintext if the URL requests that."""
    output_type = request.fields["plaintext"]
    if output_type not in {"plaintext", "wrapped"}:
        raise BadRequest("Invalid path, must be 'plaintext' or 'wrapped'")
    context = decode_base64_field(request.get("context"), "failed to decode context: ")
    associated_data = decode_base64_field(request.get("associated_data"), ASSOCIATED_DATA_ERROR_PREFIX)
    bits = int(request.get("bits", 256))
    if bits not in _DATA_KEY_BITS:
        raise BadRequest("invalid bit length")
    key = engine.require_usable_key(request.fields["name"], KEY_NOT_FOUND)
    requested_version, padding = int(request.get("key_version", 0)), request.fields.get("padding_scheme")
    data_key = random_bytes(bits // 8)
    if key.key_type.is_external:
        data = await ExternalEncryptor(engine, key).encrypt(requested_version, data_key, associated_data, padding)
    else:
        data = resolve_encryption_version(engine, key, requested_version).encrypt(
            data_key, context, associated_data, padding
        )
    if output_type == "plaintext":
        data["plaintext"] = encode_base64(data_key)
    return Response(data=data)


ITEM_FIELDS: Final[dict[str, Field]] = {
    "context": Text("Context of a derived key, in base64."),
    "key_version": Int("Key version to use; 0 for the latest."),
    "nonce": Ignored(
        "Only convergent keys from Vault 0.6.1 use this parameter; "
        "the nonce is generated and included in the ciphertext."
    ),
}
PADDING_FIELD: Final = Text("Padding of an RSA key: oaep or pkcs1v15.", default="oaep", choices=PADDING_SCHEMES)
_ASSOCIATED_DATA_FIELD: Final = Text(
    "Associated data that is authenticated but not encrypted, in base64.", max_length=BULK_LENGTH_MAX
)

PATHS = (
    Path(
        "encrypt/{name}",
        fields={
            **ITEM_FIELDS,
            **BATCH_FIELDS,
            **STATUS_FIELDS,
            "name": Text("Name of the key.", values_from="keys"),
            "plaintext": Text(
                "Plaintext to encrypt, in base64.", secret=True, max_length=BULK_LENGTH_MAX, base64=True, common=True
            ),
            "associated_data": _ASSOCIATED_DATA_FIELD,
            "padding_scheme": PADDING_FIELD,
            "iv": Ignored("AES-CBC keys are not supported, and no other key type takes an IV."),
            "type": Text("Type of the key, if this request creates it.", default=KEY_TYPE_DEFAULT),
            "convergent_encryption": Bool("Whether a key that this request creates uses convergent encryption."),
        },
        update=encrypt,
        exists=key_exists,
        where=Where.ANY_NODE,
        predict_write=lambda engine, path_fields: engine.get_key(path_fields["name"]) is None,
        response_fields=responses.CIPHERTEXT,
        write_exposure=Exposure.NOTHING,
        help="Encrypt a plaintext or a batch of them.",
        title="Encrypt",
        ui_shown_if=({"supports_encryption": True, "soft_deleted": False},),
    ),
    Path(
        "datakey/{plaintext}/{name}",
        fields={
            **ITEM_FIELDS,
            "plaintext": Text(
                '"plaintext" to return the data key in plaintext too, or "wrapped" for only its ciphertext.',
                choices=("plaintext", "wrapped"),
                label="Output type",
            ),
            "name": Text("Name of the key.", values_from="keys"),
            "associated_data": _ASSOCIATED_DATA_FIELD,
            "padding_scheme": PADDING_FIELD,
            "bits": Int("Size of the data key in bits: 128, 256 or 512.", default=256),
        },
        update=generate_data_key,
        where=Where.ANY_NODE,
        response_fields=responses.DATA_KEY,
        write_exposure=Exposure.UNKNOWN,
        help="Generate a data key.",
        ui_shown_if=({"supports_encryption": True, "soft_deleted": False},),
        shown_once=True,
    ),
)
