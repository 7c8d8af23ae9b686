"""Signing, and verifying signatures and HMACs."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import cache, partial
from typing import Final, cast

from msgspec.structs import replace

from strongroom_node.engines.transit import record, responses
from strongroom_node.engines.transit.batch import (
    BATCH_FIELDS,
    BatchItem,
    Job,
    Result,
    build_batch_response,
    build_error_result,
    is_batch,
    parse_items,
    run_batch,
    run_external_batch,
    run_job,
    run_single_job,
)
from strongroom_node.engines.transit.crypto.asymmetric import SigningVersion, format_public_key
from strongroom_node.engines.transit.crypto.external import ExternalVersion
from strongroom_node.engines.transit.crypto.signature_options import (
    HASH_DEFAULT,
    MU_HASH,
    MU_REQUIREMENTS_ERROR,
    SignatureOptions,
    parse_signature_options,
)
from strongroom_node.engines.transit.decrypt import VERSION_TOO_OLD
from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.engines.transit.ignored_fields import warn_of_ignored_context
from strongroom_node.engines.transit.key_types import KeyFamily
from strongroom_node.engines.transit.mac import INPUT_ERROR_PREFIX, parse_mac_algorithm, prepare_verify_mac
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.engines.transit.wire_format import decode_base64_field, join_versioned, split_versioned
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, Bool, Field, Ignored, Int, Text, Unsupported
from strongroom_node.sdk.parsing.encoding import (
    Base64Invalid,
    decode_base64,
    decode_base64url,
    encode_base64,
    encode_base64url,
)
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

CONTEXT_ERROR_PREFIX: Final = "failed to base64-decode context: "
_ONLY_PURE_ED25519: Final = "Only pure Ed25519 signatures are supported; make the context part of the input."


class SignItem(BatchItem, frozen=True, kw_only=True, gc=False):
    """One input to sign."""

    input: str | None = None
    context: str | None = None
    signature_context: str | None = None


class VerifyItem(BatchItem, frozen=True, kw_only=True, gc=False):
    """One input with the signature or HMAC to verify."""

    input: str | None = None
    context: str | None = None
    signature: str | None = None
    hmac: str | None = None
    signature_context: str | None = None


def _decode_item(item: SignItem | VerifyItem) -> tuple[bytes, bytes]:
    """Return an item's input and derivation context. Raises BadRequest."""
    if item.signature_context:
        raise BadRequest(f"signature_context is not supported: {_ONLY_PURE_ED25519}")
    return decode_base64_field(item.input, INPUT_ERROR_PREFIX), decode_base64_field(item.context, CONTEXT_ERROR_PREFIX)


def _sign_item(
    key: TransitKey, version: SigningVersion, version_number: int, options: SignatureOptions, item: SignItem
) -> Result:
    data, context = _decode_item(item)
    signer = version.derive_for_context(key, context)
    signature = signer.sign(data, options)
    encode = encode_base64url if options.is_jws else encode_base64
    result: Result = {"signature": join_versioned(version_number, encode(signature)), "key_version": version_number}
    if key.derived:
        result["public_key"] = format_public_key(signer.stored)
    return result


def _verify_item(
    key: TransitKey, version: SigningVersion, body: str, options: SignatureOptions, item: VerifyItem
) -> Result:
    data, context = _decode_item(item)
    try:
        signature = decode_base64url(body) if options.is_jws else decode_base64(body)
    except Base64Invalid:
        raise BadRequest("invalid base64 signature value") from None
    return {"valid": version.derive_for_context(key, context).verify(data, signature, options)}


@warn_of_ignored_context
async def sign(engine: TransitEngine, request: Request) -> Response | None:
    """Sign one input or a batch."""
    options = parse_signature_options(request)
    key = engine.require_usable_key(request.fields["name"], "signing key not found")
    key_type = key.key_type
    if not key_type.signs:
        raise BadRequest(f"key type {key.type} does not support signing")
    # `is_mu` means that the input is ML-DSA's precomputed message representative, mu (FIPS 204).
    if options.is_mu and key_type.family is not KeyFamily.MLDSA:
        raise BadRequest(MU_REQUIREMENTS_ERROR)
    version_number = record.select_signing_version(key, request.fields.get("key_version", 0))
    if key_type.is_external:
        return await _sign_externally(
            request, engine.open_external_version(key, version_number), version_number, options
        )
    version = cast("SigningVersion", engine.get_version(key, version_number))
    is_slow = key_type.is_slow or key_type.is_rsa
    if not is_batch(request):
        item = SignItem(input=request.fields.get("input"), context=request.fields.get("context"))
        job = partial(_sign_item, key, version, version_number, options, item)
        return Response(data=await run_single_job(engine, request, job, is_slow=is_slow))

    def prepare(item: SignItem) -> Job:
        if item.input is None:
            raise BadRequest("missing input")
        return partial(_sign_item, key, version, version_number, options, item)

    items = parse_items(request, SignItem)
    results, _ = await run_batch(
        engine,
        request,
        items,
        prepare,
        run_job,
        _build_sign_error,
        is_slow=is_slow,
    )
    for result in results:
        if "public_key" in result:
            result["publickey"] = result.pop("public_key")  # Vault uses this name in batches only
    return build_batch_response(request, SignItem, results)


async def _sign_externally(
    request: Request, version: ExternalVersion, version_number: int, options: SignatureOptions
) -> Response:
    encode = encode_base64url if options.is_jws else encode_base64

    async def sign_item(item: SignItem) -> Result:
        if item.input is None:
            raise BadRequest("missing input")
        signature = await version.sign(_decode_item(item)[0], options)
        return {"signature": join_versioned(version_number, encode(signature)), "key_version": version_number}

    if not is_batch(request):
        return Response(data=await sign_item(SignItem(input=request.fields.get("input", ""))))
    results, _ = await run_external_batch(parse_items(request, SignItem), sign_item, _build_sign_error)
    return build_batch_response(request, SignItem, results)


def _build_sign_error(message: str) -> Result:
    return {"key_version": 0, "error": message}


def _build_verify_error(message: str) -> Result:
    return {"valid": False, "error": message}


def _parse_signature(key: TransitKey, item: VerifyItem) -> tuple[int, str]:
    """Return the version and the body of a signature that the key may verify. Raises BadRequest."""
    if not key.key_type.signs:
        raise BadRequest(f"key type {key.type} does not support verification")
    version_number, body = split_versioned(item.signature or "", "signature")
    if version_number > key.latest_version:
        raise BadRequest("invalid signature: version is too new")
    if not record.may_decrypt_or_verify(key, version_number):
        raise BadRequest(VERSION_TOO_OLD)
    return version_number, body


def _prepare_verify(engine: TransitEngine, key: TransitKey, options: SignatureOptions, item: VerifyItem) -> Job:
    version_number, body = _parse_signature(key, item)
    return partial(
        _verify_item, key, cast("SigningVersion", engine.get_version(key, version_number)), body, options, item
    )


def _create_external_verifier(
    engine: TransitEngine, key: TransitKey, options: SignatureOptions
) -> Callable[[VerifyItem], Awaitable[Result]]:
    """Return a function that verifies an item with the public key of an external key."""
    open_version = cache(partial(engine.open_external_version, key))

    async def verify_item(item: VerifyItem) -> Result:
        if item.input is None:
            raise BadRequest("missing input")
        version_number, body = _parse_signature(key, item)
        verifier = await open_version(version_number).load_verifier()
        job = partial(_verify_item, key, verifier, body, options, item)
        result = await engine.system.run_blocking(job)
        if (
            options.is_jws
            and not result["valid"]
            and verifier.key_type.curve
            and not open_version(version_number).is_pinned  # no stored public key, so OpenBao created this version
        ):
            with suppress(BadRequest):  # with an external key, OpenBao signs in DER even if JWS is requested
                der = encode_base64(decode_base64url(body))
                job = partial(_verify_item, key, verifier, der, replace(options, is_jws=False), item)
                result = await engine.system.run_blocking(job)
        return result

    return verify_item


@warn_of_ignored_context
async def verify(engine: TransitEngine, request: Request) -> Response | None:
    """Verify signatures or HMACs. A mismatch is a normal result, not an error."""
    options = parse_signature_options(request)
    if options.is_mu:
        raise BadRequest(f"hash_algorithm={MU_HASH} does not support verification")
    if is_batch(request):
        return await _verify_batch(engine, request, options)
    fields = request.fields
    item = VerifyItem(**{name: fields[name] for name in ("input", "context", "signature", "hmac") if name in fields})
    if item.signature is None and item.hmac is None:
        raise BadRequest("neither a 'signature' nor an 'hmac' were given to verify")
    key = engine.require_usable_key(fields["name"], "signature verification key not found")
    if item.signature is not None and key.key_type.is_external:
        verify_item = _create_external_verifier(engine, key, options)
        return Response(data=await verify_item(replace(item, input=item.input or "")))
    if item.signature is not None:
        job = _prepare_verify(engine, key, options, item)
        return Response(data=await run_single_job(engine, request, job, is_slow=key.key_type.is_slow))
    job = prepare_verify_mac(engine, key, parse_mac_algorithm(request, "hash_algorithm"), item.input, item.hmac or "")
    return Response(data=await run_single_job(engine, request, job, is_slow=False))


async def _verify_batch(engine: TransitEngine, request: Request, options: SignatureOptions) -> Response:
    items = parse_items(request, VerifyItem)
    has_signatures = _is_signature_batch(items)
    key = engine.require_usable_key(request.fields["name"], "signature verification key not found")
    if has_signatures and not key.key_type.signs:
        raise BadRequest(f"key type {key.type} does not support verification")
    algorithm = "" if has_signatures else parse_mac_algorithm(request, "hash_algorithm")

    def prepare(item: VerifyItem) -> Job:
        if item.input is None:
            raise BadRequest("missing input")
        if has_signatures:
            return _prepare_verify(engine, key, options, item)
        return prepare_verify_mac(engine, key, algorithm, item.input, item.hmac or "")

    if has_signatures and key.key_type.is_external:
        verify_item = _create_external_verifier(engine, key, options)
        results, _ = await run_external_batch(items, verify_item, _build_verify_error)
        return build_batch_response(request, VerifyItem, results)
    if has_signatures:
        results, _ = await run_batch(
            engine,
            request,
            items,
            prepare,
            run_job,
            _build_verify_error,
            is_slow=key.key_type.is_slow,
        )
        return build_batch_response(request, VerifyItem, results)
    results, _ = await run_batch(engine, request, items, prepare, run_job, build_error_result, is_slow=False)
    for result in results:
        if result.get("valid") is False:
            del result["valid"]  # Vault omits it, and clients treat a missing field as false
    return build_batch_response(request, VerifyItem, results)


def _is_signature_batch(items: list[VerifyItem]) -> bool:
    """Return True if the items have signatures, or False if they have HMACs. Raise BadRequest for a mixture."""
    signatures = sum(item.signature is not None for item in items)
    macs = sum(item.signature is None and item.hmac is not None for item in items)
    if not signatures and not macs:
        raise BadRequest("no batch_input elements have 'signature' or 'hmac'")
    if signatures and macs:
        raise BadRequest("elements of batch_input must all provide 'signature' or all provide 'hmac'")
    if signatures + macs < len(items):
        raise BadRequest(f"some elements of batch_input are missing '{'signature' if signatures else 'hmac'}'")
    return signatures > 0


_FIELDS: Final[dict[str, Field]] = {
    **BATCH_FIELDS,
    "name": Text("Name of the key.", values_from="keys"),
    "input": Text("The input data, in base64.", max_length=BULK_LENGTH_MAX, base64=True, common=True),
    "context": Text("Context of a derived key, in base64."),
    "hash_algorithm": Text(
        "Hash algorithm: sha1, sha2-224 to sha2-512, sha3-224 to sha3-512, mldsa-mu or none.", default=HASH_DEFAULT
    ),
    "algorithm": Text("Former name of hash_algorithm.", deprecated=True),
    "prehashed": Bool("Whether the input is already hashed."),
    "signature_algorithm": Text("RSA signature scheme: pss or pkcs1v15.", default="pss", options=("pss", "pkcs1v15")),
    "marshaling_algorithm": Text(
        "Signature encoding: asn1, or jws for base64url and concatenated r and s.",
        default="asn1",
        options=("asn1", "jws"),
    ),
    "salt_length": Text("Salt length for RSA-PSS: auto, hash or a number of bytes.", default="auto"),
    "signature_context": Unsupported(_ONLY_PURE_ED25519),
}
_SIGN_FIELDS: Final[dict[str, Field]] = {**_FIELDS, "key_version": Int("Key version to use; 0 for the latest.")}
_VERIFY_FIELDS: Final[dict[str, Field]] = {
    **_FIELDS,
    "signature": Text("The signature to verify.", common=True),
    "hmac": Text("The HMAC to verify.", common=True),
    "cmac": Unsupported("CMAC keys are not supported; use an HMAC."),
    "mac_length": Ignored("CMAC keys are not supported."),
}
_URL_ALGORITHM_FIELD: Final = Text("Hash algorithm; overrides the one in the body.")

PATHS = (
    Path(
        "sign/{name}",
        fields=_SIGN_FIELDS,
        update=sign,
        where=Where.ANY_NODE,
        response_fields=responses.SIGNATURE,
        help="Sign data.",
        title="Sign",
        ui_shown_if=({"supports_signing": True, "soft_deleted": False},),
    ),
    Path(
        "sign/{name}/{urlalgorithm}",
        fields={**_SIGN_FIELDS, "urlalgorithm": _URL_ALGORITHM_FIELD},
        update=sign,
        where=Where.ANY_NODE,
        response_fields=responses.SIGNATURE,
        help="Sign data.",
    ),
    Path(
        "verify/{name}",
        fields=_VERIFY_FIELDS,
        update=verify,
        where=Where.ANY_NODE,
        response_fields=responses.VERIFICATION,
        write_exposure=Exposure.NOTHING,
        help="Verify a signature or an HMAC.",
        title="Verify",
        ui_shown_if=({"soft_deleted": False},),
    ),
    Path(
        "verify/{name}/{urlalgorithm}",
        fields={**_VERIFY_FIELDS, "urlalgorithm": _URL_ALGORITHM_FIELD},
        update=verify,
        where=Where.ANY_NODE,
        response_fields=responses.VERIFICATION,
        write_exposure=Exposure.NOTHING,
        help="Verify a signature or an HMAC.",
    ),
)
