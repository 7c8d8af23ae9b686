"""Key management: generate, import, read, list and delete."""

import hmac
import re
from base64 import b32decode
from typing import Any, Final
from urllib.parse import parse_qsl, unquote, urlsplit

import msgspec

from strongroom_node.engines.totp.engine import KEYS, StoredTOTPKey, TOTPEngine
from strongroom_node.sdk.crypto import qr
from strongroom_node.sdk.crypto.totp import ALGORITHMS, SECRET_BYTES_MAX, TOTP
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Int, Text
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.path import Exposure
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.crypto.entropy import random_bytes

LABEL_CHARACTERS_MAX: Final = 256
"""Maximum length of an issuer and of an account name."""

_NUMBER: Final = re.compile(r"[0-9]{1,9}")


async def write(engine: TOTPEngine, request: Request) -> Response | None:
    """Generate or import a key."""
    is_generated = bool(request.get("generate", False))
    key = _generate_key(request) if is_generated else _import_key(request)
    if max(len(key.issuer), len(key.account)) > LABEL_CHARACTERS_MAX:
        raise BadRequest(f"issuer and account_name must have at most {LABEL_CHARACTERS_MAX} characters")
    enrollment = (
        await _build_url_and_qr_code(engine, key, request) if is_generated and request.get("exported") else None
    )

    def replace_key(before: StoredTOTPKey | None, _request: Request) -> StoredTOTPKey:
        if before is None or not _produces_same_codes(before.totp, key.totp):
            return key
        return msgspec.structs.replace(key, used_time_steps=before.used_time_steps)

    await KEYS.update_from_request(engine, request, replace_key)
    return enrollment


def _produces_same_codes(old: TOTP, new: TOTP) -> bool:
    """Return whether a rewritten key produces the same codes, so that used codes must stay marked as used."""
    return old.period == new.period and hmac.compare_digest(old.secret, new.secret)


def _generate_key(request: Request) -> StoredTOTPKey:
    """Build a key with a new random secret. Raises BadRequest."""
    for name in ("key", "url"):
        if request.get(name, ""):
            raise BadRequest(f"a {name} should not be passed if generate is true")
    size, issuer, account = int(request.get("key_size")), request.get("issuer", ""), request.get("account_name", "")
    if size <= 0:
        raise BadRequest("the key_size value must be greater than zero")
    if size > SECRET_BYTES_MAX:
        raise BadRequest(f"the key_size value must be at most {SECRET_BYTES_MAX}")
    if request.get("qr_size") < 0:
        raise BadRequest("the qr_size value must be greater than or equal to zero")
    if not account:
        raise BadRequest("the account_name value is required for generated keys")
    if not issuer:
        raise BadRequest("the issuer value is required for generated keys")
    return StoredTOTPKey(totp=_build_totp(request, random_bytes(size)), issuer=issuer, account=account)


async def _build_url_and_qr_code(engine: TOTPEngine, key: StoredTOTPKey, request: Request) -> Response:
    """Return a new key's otpauth URL and its QR code. The secret is never returned again."""
    url, pixels = key.totp.url(key.issuer, key.account), request.get("qr_size")
    if not pixels:
        return Response(data={"url": url})
    try:
        png = await engine.system.run_blocking(qr.render_png, url, pixels)
    except qr.QRCapacityExceeded as error:
        raise BadRequest(f"failed to generate QR code image: {error}; set qr_size=0 to omit it") from None
    return Response(data={"barcode": encode_base64(png), "url": url})


def _import_key(request: Request) -> StoredTOTPKey:
    """Build a key from an imported secret or URL. The URL takes precedence over other fields. Raises BadRequest."""
    issuer, account = request.get("issuer", ""), request.get("account_name", "")
    if not (url := request.get("url", "")):
        return StoredTOTPKey(
            totp=_build_totp(request, decode_secret(request.get("key", ""))), issuer=issuer, account=account
        )
    try:
        url_parts = urlsplit(url)
        query_parameters = dict(reversed(parse_qsl(url_parts.query)))
    except ValueError:
        raise BadRequest("an error occurred while parsing url string") from None
    if (url_parts.scheme, url_parts.netloc.lower()) != ("otpauth", "totp"):
        raise BadRequest("the url must begin with otpauth://totp/")
    label_prefix, colon, label_suffix = unquote(url_parts.path).removeprefix("/").partition(":")
    issuer, account = (label_prefix, label_suffix) if colon else (issuer, label_prefix)
    totp = _build_totp(
        request,
        decode_secret(query_parameters.get("secret", "")),
        period=_parse_url_number(query_parameters, "period"),
        digits=_parse_url_number(query_parameters, "digits"),
        algorithm=query_parameters.get("algorithm", ""),
    )
    return StoredTOTPKey(totp=totp, issuer=query_parameters.get("issuer") or issuer, account=account)


def decode_secret(text: str) -> bytes:
    """Decode a base32 secret in either case, with or without padding. Raises BadRequest."""
    if not text:
        raise BadRequest("the key value is required")
    if len(text) > 2 * SECRET_BYTES_MAX:  # base32 encodes five bytes as eight characters
        raise BadRequest(f"the secret must have between 1 and {SECRET_BYTES_MAX} bytes")
    try:
        return b32decode(text + "=" * (-len(text) % 8), casefold=True)
    except ValueError:
        raise BadRequest("invalid key value: illegal base32 data") from None


def _parse_url_number(query_parameters: dict[str, str], name: str) -> int | None:
    text = query_parameters.get(name)
    if not text:
        return None
    if _NUMBER.fullmatch(text) is None:
        raise BadRequest(f"an error occurred while parsing {name} value in url")
    return int(text)


def _build_totp(
    request: Request, secret: bytes, period: int | None = None, digits: int | None = None, algorithm: str = ""
) -> TOTP:
    """Build the TOTP settings from the request. Arguments parsed from a URL take precedence. Raises BadRequest."""
    return TOTP(
        secret=secret,
        period=int(request.get("period")) if period is None else period,
        algorithm=algorithm or request.get("algorithm"),
        digits=request.get("digits") if digits is None else digits,
        skew=request.get("skew"),
    ).validate()


def _describe_key(key: StoredTOTPKey) -> dict[str, Any]:
    """Return a key's settings, without its secret."""
    return {
        "issuer": key.issuer,
        "account_name": key.account,
        "period": key.totp.period,
        "algorithm": key.totp.algorithm,
        "digits": key.totp.digits,
    }


PATHS = KEYS.paths(
    "keys/{name}",
    fields={
        "name": Text("Name of the key."),
        "generate": Bool("Whether to generate a secret; otherwise provide `key` or `url`.", common=True),
        "exported": Bool(
            "Whether to return the URL and QR code of a generated key. They cannot be read later.", default=True
        ),
        "key_size": Int("Size of a generated secret in bytes.", default=20),
        "key": Text("The secret in base32.", secret=True),
        "issuer": Text("Name of the issuing organization.", common=True),
        "account_name": Text("Name of the account that the key belongs to.", common=True),
        "period": Duration("How long a code is valid.", default=30),
        "algorithm": Text("Hash algorithm of the codes.", default="SHA1", choices=tuple(ALGORITHMS)),
        "digits": Int("Number of digits in a code: 6 or 8.", default=6, choices=(6, 8)),
        "skew": Int("Number of periods of clock skew that validation allows: 0 or 1.", default=1, choices=(0, 1)),
        "qr_size": Int("Size of the QR code in pixels; 0 for none.", default=200),
        "url": Text(
            "An otpauth:// URL with the secret and settings, which override the other fields.", secret=True, common=True
        ),
    },
    describe=_describe_key,
    write=write,
    setting=False,
    write_exposure=Exposure.STATIC_SECRET,
    help="Create, read and delete keys.",
    list_help="List the names of keys.",
    columns=("issuer", "account_name"),
    shown_once=True,
)
