"""Decryption, and rewrapping of ciphertexts with the latest key version."""

from collections.abc import Callable
from functools import cache, partial
from typing import Final

import msgspec

from strongroom_node.engines.transit import record, responses
from strongroom_node.engines.transit.batch import (
    BATCH_FIELDS,
    STATUS_FIELDS,
    BatchItem,
    Result,
    build_batch_response,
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
from strongroom_node.engines.transit.crypto.material import KeyVersion
from strongroom_node.engines.transit.encrypt import (
    ASSOCIATED_DATA_ERROR_PREFIX,
    ITEM_FIELDS,
    KEY_NOT_FOUND,
    PADDING_FIELD,
    EncryptionTarget,
    ExternalEncryptor,
    resolve_encryption_version,
)
from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.engines.transit.ignored_fields import warn_of_ignored_context
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.engines.transit.wire_format import decode_base64_field, encode_json_base64, split_versioned
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, Field, Text
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

VERSION_TOO_OLD: Final = "ciphertext or signature version is disallowed by policy (too old)"
_MISSING_CIPHERTEXT: Final = "missing ciphertext to decrypt"


class DecryptItem(BatchItem, frozen=True, kw_only=True, gc=False):
    """One ciphertext to decrypt. Only rewrapping uses `key_version` and the `*_padding_scheme` fields."""

    ciphertext: str = ""
    context: str | None = None
    associated_data: str | None = None
    key_version: int = 0
    padding_scheme: str | None = None
    decrypt_padding_scheme: str | None = None
    encrypt_padding_scheme: str | None = None


class ParsedCiphertext(msgspec.Struct, frozen=True):
    """The key version that produced a ciphertext, and the ciphertext's base64 body."""

    key: TransitKey
    version: KeyVersion
    body: str

    def decrypt(self, context: bytes, associated_data: bytes, padding: str | None) -> bytes:
        """Return the plaintext. Raises BadRequest."""
        blob = _decode_ciphertext(self.body)
        version = self.version.with_padding(padding) if padding else self.version
        return version.decrypt(self.key, blob, context, associated_data)


class ExternalDecryptor:
    """Decrypts and rewraps with the versions of an external key, for one request."""

    def __init__(self, engine: TransitEngine, key: TransitKey) -> None:
        self._key = key
        self._encryptor = ExternalEncryptor(engine, key)

    async def decrypt_item(self, item: DecryptItem) -> Result:
        """Decrypt one item and return its result."""
        plaintext, _ = await self._decrypt(item, item.padding_scheme)
        return {"plaintext": encode_json_base64(plaintext)}

    async def rewrap_item(self, item: DecryptItem) -> Result:
        """Rewrap one item and return its result."""
        plaintext, associated_data = await self._decrypt(item, item.decrypt_padding_scheme)
        return await self._encryptor.encrypt(item.key_version, plaintext, associated_data, item.encrypt_padding_scheme)

    async def _decrypt(self, item: DecryptItem, padding: str | None) -> tuple[bytes, bytes]:
        if not item.ciphertext:
            raise BadRequest(_MISSING_CIPHERTEXT)
        version_number, body = split_versioned(item.ciphertext, "ciphertext")
        _check_decryption_version(self._key, version_number)
        associated_data = decode_base64_field(item.associated_data, ASSOCIATED_DATA_ERROR_PREFIX)
        version = self._encryptor.open_version(version_number)
        return await version.decrypt(_decode_ciphertext(body), associated_data, padding), associated_data


def _decode_ciphertext(body: str) -> bytes:
    try:
        return decode_base64(body)
    except Base64Invalid:
        raise BadRequest("invalid ciphertext: could not decode base64") from None


def _check_decryption_version(key: TransitKey, version_number: int) -> None:
    if version_number > key.latest_version:
        raise BadRequest("invalid ciphertext: version is too new")
    if not record.may_decrypt_or_verify(key, version_number):
        raise BadRequest(VERSION_TOO_OLD)


def _get_decryption_version(engine: TransitEngine, key: TransitKey, version_number: int) -> KeyVersion:
    """Return a key version if it is allowed to decrypt. Raises BadRequest."""
    _check_decryption_version(key, version_number)
    return engine.get_version(key, version_number)


def _parse_ciphertext_and_find_version(
    get_version: Callable[[int], KeyVersion], key: TransitKey, item: DecryptItem
) -> ParsedCiphertext:
    """Parse a ciphertext and look up its key version with `get_version`. Raises BadRequest."""
    if not item.ciphertext:
        raise BadRequest(_MISSING_CIPHERTEXT)
    if not key.key_type.encrypts:
        raise BadRequest(f"message decryption not supported for key type {key.type}")
    version_number, body = split_versioned(item.ciphertext, "ciphertext")
    return ParsedCiphertext(key, get_version(version_number), body)


def _decrypt_item(item: DecryptItem, ciphertext: ParsedCiphertext) -> Result:
    context = decode_base64_field(item.context) if item.context else b""
    associated_data = (
        decode_base64_field(item.associated_data, ASSOCIATED_DATA_ERROR_PREFIX) if item.associated_data else b""
    )
    return {"plaintext": encode_json_base64(ciphertext.decrypt(context, associated_data, item.padding_scheme))}


def _build_decrypt_error(message: str) -> Result:
    return {"plaintext": "", "error": message}


def _parse_single_item(request: Request) -> DecryptItem:
    fields = request.fields
    return DecryptItem(
        ciphertext=fields.get("ciphertext", ""),
        context=fields.get("context"),
        associated_data=fields.get("associated_data"),
        key_version=fields.get("key_version", 0),
        padding_scheme=fields.get("padding_scheme"),
        decrypt_padding_scheme=fields.get("decrypt_padding_scheme"),
        encrypt_padding_scheme=fields.get("encrypt_padding_scheme"),
    )


@warn_of_ignored_context
async def decrypt(engine: TransitEngine, request: Request) -> Response | None:
    """Decrypt one ciphertext or a batch."""
    if is_batch(request):
        return await _decrypt_batch(engine, request)
    item = _parse_single_item(request)
    if not item.ciphertext:
        raise BadRequest(_MISSING_CIPHERTEXT)
    key = engine.require_usable_key(request.fields["name"], KEY_NOT_FOUND)
    if key.key_type.is_external:
        return Response(data=await ExternalDecryptor(engine, key).decrypt_item(item))
    job = partial(
        _decrypt_item,
        item,
        _parse_ciphertext_and_find_version(partial(_get_decryption_version, engine, key), key, item),
    )
    return Response(data=await run_single_job(engine, request, job, is_slow=key.key_type.is_rsa))


async def _decrypt_batch(engine: TransitEngine, request: Request) -> Response:
    items = inherit_fields(request, parse_items(request, DecryptItem))
    reject_partial_contexts([item.context for item in items])
    key = engine.require_usable_key(request.fields["name"], KEY_NOT_FOUND)
    if key.key_type.is_external:
        outcome = await run_external_batch(items, ExternalDecryptor(engine, key).decrypt_item, _build_decrypt_error)
        return build_batch_response_with_status(request, DecryptItem, *outcome)
    is_slow = key.key_type.is_rsa
    results, failure_count = await run_batch(
        engine,
        request,
        items,
        partial(_parse_ciphertext_and_find_version, cache(partial(_get_decryption_version, engine, key)), key),
        _decrypt_item,
        _build_decrypt_error,
        is_slow=is_slow,
    )
    return build_batch_response_with_status(request, DecryptItem, results, failure_count)


def _rewrap_item(item: DecryptItem, ciphertext_and_target: tuple[ParsedCiphertext, EncryptionTarget]) -> Result:
    ciphertext, target = ciphertext_and_target
    context, associated_data = (
        decode_base64_field(item.context),
        decode_base64_field(item.associated_data, ASSOCIATED_DATA_ERROR_PREFIX),
    )
    plaintext = ciphertext.decrypt(context, associated_data, item.decrypt_padding_scheme)
    return target.encrypt(plaintext, context, associated_data, item.encrypt_padding_scheme)


@warn_of_ignored_context
async def rewrap(engine: TransitEngine, request: Request) -> Response | None:
    """Re-encrypt ciphertexts without revealing the plaintexts to the caller."""
    items = parse_items(request, DecryptItem) if is_batch(request) else [_parse_single_item(request)]
    items = inherit_fields(request, items)
    if not is_batch(request) and not items[0].ciphertext:
        raise BadRequest(_MISSING_CIPHERTEXT)
    reject_partial_contexts([item.context for item in items])
    key = engine.require_usable_key(request.fields["name"], KEY_NOT_FOUND)
    if key.key_type.is_external:
        rewrap_item = ExternalDecryptor(engine, key).rewrap_item
        if not is_batch(request):
            return Response(data=await rewrap_item(items[0]))
        results, _ = await run_external_batch(items, rewrap_item, build_error_result)
        return build_batch_response(request, DecryptItem, results)
    is_slow = key.key_type.is_rsa
    get_version = cache(partial(_get_decryption_version, engine, key))

    def prepare(item: DecryptItem) -> tuple[ParsedCiphertext, EncryptionTarget]:
        return _parse_ciphertext_and_find_version(get_version, key, item), resolve_encryption_version(
            engine, key, item.key_version
        )

    if not is_batch(request):
        job = partial(_rewrap_item, items[0], prepare(items[0]))
        return Response(data=await run_single_job(engine, request, job, is_slow=is_slow))
    results, _ = await run_batch(engine, request, items, prepare, _rewrap_item, build_error_result, is_slow=is_slow)
    return build_batch_response(request, DecryptItem, results)


_FIELDS: Final[dict[str, Field]] = {
    **BATCH_FIELDS,
    "name": Text("Name of the key.", values_from="keys"),
    "ciphertext": Text("The ciphertext to decrypt.", max_length=BULK_LENGTH_MAX, common=True),
    "associated_data": Text("The associated data that was used for encryption, in base64.", max_length=BULK_LENGTH_MAX),
}

PATHS = (
    Path(
        "decrypt/{name}",
        fields={
            **_FIELDS,
            **STATUS_FIELDS,
            "context": ITEM_FIELDS["context"],
            "nonce": ITEM_FIELDS["nonce"],
            "padding_scheme": PADDING_FIELD,
        },
        update=decrypt,
        where=Where.ANY_NODE,
        response_fields=responses.PLAINTEXT,
        write_exposure=Exposure.UNKNOWN,
        help="Decrypt a ciphertext or a batch of them.",
        title="Decrypt",
        ui_shown_if=({"supports_decryption": True, "soft_deleted": False},),
    ),
    Path(
        "rewrap/{name}",
        fields={
            **_FIELDS,
            **ITEM_FIELDS,
            "decrypt_padding_scheme": PADDING_FIELD,
            "encrypt_padding_scheme": PADDING_FIELD,
        },
        update=rewrap,
        where=Where.ANY_NODE,
        response_fields=responses.CIPHERTEXT,
        write_exposure=Exposure.NOTHING,
        help="Re-encrypt ciphertexts with the latest version of their key.",
        title="Rewrap",
        ui_shown_if=({"supports_decryption": True, "soft_deleted": False},),
    ),
)
