"""HMAC generation and verification. Every version of every key has an HMAC key."""

import hmac
from functools import partial
from typing import Final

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
    run_job,
    run_single_job,
)
from strongroom_node.engines.transit.crypto.material import KeyVersion
from strongroom_node.engines.transit.crypto.signature_options import HASH_DEFAULT, HASHES
from strongroom_node.engines.transit.encrypt import KEY_NOT_FOUND
from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.engines.transit.wire_format import decode_base64_field, join_versioned, split_versioned
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, Field, Int, Text
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

INPUT_ERROR_PREFIX: Final = "unable to decode input as base64: "
_MISSING_INPUT: Final = "missing input for HMAC"


class HMACItem(BatchItem, frozen=True, kw_only=True, gc=False):
    """One input to compute an HMAC for."""

    input: str | None = None


def parse_mac_algorithm(request: Request, *extra_fields: str) -> str:
    """Return the request's hash algorithm, by default SHA-256. Raises BadRequest.

    The URL takes precedence, then the fields in `extra_fields`, then the `algorithm` field.
    """
    candidates = (request.fields.get(name) for name in ("urlalgorithm", *extra_fields, "algorithm"))
    name = next((text for text in candidates if text), HASH_DEFAULT)
    if name not in HASHES:
        raise BadRequest(f'unsupported algorithm "{name[:32]}"')
    return str(name)


def _generate_mac(version: KeyVersion, version_number: int, algorithm: str, text: str) -> Result:
    return {
        "hmac": join_versioned(
            version_number,
            encode_base64(version.compute_hmac(algorithm, decode_base64_field(text, INPUT_ERROR_PREFIX))),
        )
    }


def _verify_mac(version: KeyVersion, algorithm: str, text: str | None, encoded_mac: str) -> Result:
    provided_mac = decode_base64_field(encoded_mac, "unable to decode verification HMAC as base64: ")
    return {
        "valid": hmac.compare_digest(
            version.compute_hmac(algorithm, decode_base64_field(text, INPUT_ERROR_PREFIX)), provided_mac
        )
    }


def prepare_verify_mac(engine: TransitEngine, key: TransitKey, algorithm: str, text: str | None, hmac_text: str) -> Job:
    """Return a job that verifies an HMAC against the input in constant time. Raises BadRequest."""
    if not hmac_text.startswith("vault:v"):
        raise BadRequest("invalid HMAC to verify: no prefix")
    version_number, encoded_mac = split_versioned(hmac_text, "HMAC")
    if version_number > key.latest_version:
        raise BadRequest("invalid HMAC: version is too new")
    if not record.may_decrypt_or_verify(key, version_number):
        raise BadRequest("cannot verify HMAC: version is too old (disallowed by policy)")
    return partial(_verify_mac, engine.get_version(key, version_number), algorithm, text, encoded_mac)


async def generate_hmac(engine: TransitEngine, request: Request) -> Response | None:
    """Generate the HMAC of one input or a batch."""
    algorithm = parse_mac_algorithm(request)
    key = engine.require_usable_key(request.fields["name"], KEY_NOT_FOUND)
    version_number = record.select_hmac_version(key, int(request.get("key_version", 0)))
    version = engine.get_version(key, version_number)

    def prepare(text: str | None) -> Job:
        if text is None:
            raise BadRequest(_MISSING_INPUT)
        return partial(_generate_mac, version, version_number, algorithm, text)

    if not is_batch(request):
        job = prepare(request.fields.get("input"))
        return Response(data=await run_single_job(engine, request, job, is_slow=False))
    items = parse_items(request, HMACItem)
    results, _ = await run_batch(
        engine, request, items, lambda item: prepare(item.input), run_job, build_error_result, is_slow=False
    )
    return build_batch_response(request, HMACItem, results)


_FIELDS: Final[dict[str, Field]] = {
    **BATCH_FIELDS,
    "name": Text("Name of the key.", values_from="keys"),
    "input": Text("The input data, in base64.", max_length=BULK_LENGTH_MAX, base64=True, common=True),
    "algorithm": Text("Hash algorithm: sha1, sha2-224 to sha2-512, or sha3-224 to sha3-512.", default=HASH_DEFAULT),
    "key_version": Int("Key version to use; 0 for the latest."),
}

PATHS = (
    Path(
        "hmac/{name}",
        fields=_FIELDS,
        update=generate_hmac,
        where=Where.ANY_NODE,
        response_fields=responses.HMAC,
        help="Generate the HMAC of data.",
        title="Generate an HMAC",
        ui_shown_if=({"soft_deleted": False},),
    ),
    Path(
        "hmac/{name}/{urlalgorithm}",
        fields={**_FIELDS, "urlalgorithm": Text("Hash algorithm; overrides the one in the body.")},
        update=generate_hmac,
        where=Where.ANY_NODE,
        response_fields=responses.HMAC,
        help="Generate the HMAC of data.",
    ),
)
