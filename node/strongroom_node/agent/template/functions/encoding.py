"""Base64, hashes and data formats. The modules of the rarer formats are imported on first use."""

import base64
import hashlib
import hmac
import re
import zlib
from contextlib import suppress
from typing import Any, Final

from strongroom_node.agent.template.formats.json import encode_json, parse_json
from strongroom_node.agent.template.functions.text import SPACES
from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.formatting import sprintf
from strongroom_node.gotemplate.values import from_bytes, to_bytes


def _encode_base64(text: str) -> str:
    return base64.b64encode(to_bytes(text)).decode()


def _encode_base64_url(text: str) -> str:
    return base64.urlsafe_b64encode(to_bytes(text)).decode()


def _find_base64_error(text: str, altchars: str) -> int | None:
    """Return the offset at which Go's decoder fails, if it does. It skips line breaks and requires padding."""
    invalid = re.search(rf"[^A-Za-z0-9\r\n{re.escape(altchars)}]", text)
    end = invalid.start() if invalid else len(text)
    remainder = (end - text.count("\r", 0, end) - text.count("\n", 0, end)) % 4
    if not invalid:
        return end - remainder if remainder else None
    if invalid[0] != "=" or remainder < 2:
        return end
    trailing_text = text[end + 1 :].lstrip("\r\n")
    if remainder == 2:
        if not trailing_text.startswith("="):
            return len(text) - len(trailing_text) - bool(trailing_text)
        trailing_text = trailing_text[1:].lstrip("\r\n")
    return len(text) - len(trailing_text) if trailing_text else None


def _decode(text: str, altchars: str, error_prefix: str) -> str:
    if (offset := _find_base64_error(text, altchars)) is not None:
        raise FunctionError(f"{error_prefix}illegal base64 data at input byte {offset}")
    return from_bytes(base64.b64decode(text.replace("\r", "").replace("\n", ""), altchars))


def decode_base64(text: str) -> str:
    """Decode standard Base64 with padding. Raises FunctionError."""
    return _decode(text, "+/", "base64Decode: ")


def _decode_base64_url(text: str) -> str:
    return _decode(text, "-_", "base64URLDecode: ")


def _decode_base64_or_error_text(text: str) -> str:
    """Decode Base64. As in Sprig, return the error message as the result if the text is invalid."""
    try:
        return _decode(text, "+/", "")
    except FunctionError as error:
        return str(error)


def _encode_base32(text: str) -> str:
    return base64.b32encode(to_bytes(text)).decode()


def _decode_base32_or_error_text(text: str) -> str:
    text = text.replace("\r", "").replace("\n", "")
    with suppress(ValueError):
        return from_bytes(base64.b32decode(text))
    invalid = re.search("[^A-Z2-7]", text)
    offset = invalid.start() if invalid else len(text) - len(text) % 8
    lacks_padding = text[offset:].startswith("=") and offset % 8 >= 2 and len(text) < offset - offset % 8 + 8
    return f"illegal base32 data at input byte {len(text) if lacks_padding else offset}"


def _compute_adler32(text: str) -> str:
    return str(zlib.adler32(to_bytes(text)))


def _build_hash(algorithm: str) -> Function:
    def compute_hash(text: str) -> str:
        return hashlib.new(algorithm, to_bytes(text), usedforsecurity=False).hexdigest()

    return compute_hash


def _compute_hmac(message: str, key: str) -> str:
    return hmac.digest(to_bytes(key), to_bytes(message), "sha256").hex()


def _build_json_encoder(name: str, *, indent: str = "", escape_html: bool = True) -> Function:
    def encode(value: Any) -> str:
        try:
            return encode_json(value, indent, escape_html=escape_html)
        except TypeError as error:
            raise FunctionError(f"{name}: {error}") from None

    return encode


def _build_lenient_json_encoder(indent: str) -> Function:
    """Build one of Sprig's encoders, whose result is "" for a value that JSON cannot represent."""

    def encode(value: Any) -> str:
        with suppress(TypeError):
            return encode_json(value, indent, escape_html=True)
        return ""

    return encode


def _parse_json(text: str) -> Any:
    return parse_json(text) if text else {}


def _parse_json_or_nil(text: str) -> Any:
    with suppress(FunctionError):
        return parse_json(text)
    return None


def _encode_yaml(value: Any) -> str:
    from strongroom_node.agent.template.formats.yaml import encode_yaml  # noqa: PLC0415 - PyYAML is large

    return encode_yaml(value).strip(SPACES)


def _parse_yaml(text: str) -> Any:
    from strongroom_node.agent.template.formats.yaml import parse_yaml  # noqa: PLC0415 - PyYAML is large

    return parse_yaml(text) if text else {}


def _encode_toml(value: Any) -> str:
    from strongroom_node.agent.template.formats.toml import encode_toml  # noqa: PLC0415 - few templates need it

    return encode_toml(value).strip(SPACES)


def _dump(*values: Any) -> str:
    from strongroom_node.agent.template.formats.spew import dump_value  # noqa: PLC0415 - few templates need it

    return "".join(dump_value(value) + "\n" for value in values)


def _discard(*_values: Any) -> str:
    """Print nothing. Vault's agent prints the values to standard output, which would leak them to a container's log."""
    return ""


ENCODING_FUNCTIONS: Final[dict[str, Function]] = {
    "base64Decode": decode_base64,
    "base64Encode": _encode_base64,
    "base64URLDecode": _decode_base64_url,
    "base64URLEncode": _encode_base64_url,
    "hmacSHA256Hex": _compute_hmac,
    "md5sum": _build_hash("md5"),
    "sha256Hex": _build_hash("sha256"),
    "parseJSON": _parse_json,
    "parseYAML": _parse_yaml,
    "toJSON": _build_json_encoder("toJSON"),
    "toJSONPretty": _build_json_encoder("toJSONPretty", indent="  "),
    "toUnescapedJSON": _build_json_encoder("toUnescapedJSON", escape_html=False),
    "toUnescapedJSONPretty": _build_json_encoder("toUnescapedJSONPretty", indent="  ", escape_html=False),
    "toTOML": _encode_toml,
    "toYAML": _encode_yaml,
    "spew_dump": _discard,
    "spew_printf": _discard,
    "spew_sdump": _dump,
    "spew_sprintf": sprintf,
    "sprig_adler32sum": _compute_adler32,
    "sprig_b32dec": _decode_base32_or_error_text,
    "sprig_b32enc": _encode_base32,
    "sprig_b64dec": _decode_base64_or_error_text,
    "sprig_b64enc": _encode_base64,
    "sprig_fromJson": _parse_json_or_nil,
    "sprig_sha1sum": _build_hash("sha1"),
    "sprig_sha256sum": _build_hash("sha256"),
    "sprig_sha512sum": _build_hash("sha512"),
    "sprig_mustFromJson": parse_json,
    "sprig_mustToJson": _build_json_encoder("mustToJson"),
    "sprig_mustToPrettyJson": _build_json_encoder("mustToPrettyJson", indent="  "),
    **dict.fromkeys(("sprig_toRawJson", "sprig_mustToRawJson"), _build_json_encoder("toRawJson", escape_html=False)),
    "sprig_toJson": _build_lenient_json_encoder(""),
    "sprig_toPrettyJson": _build_lenient_json_encoder("  "),
}
