"""Validate and convert a plugin's responses. No I/O."""

import base64
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

import msgspec

from strongroom_node.plugin_host.backend import messages
from strongroom_node.plugin_host.backend.messages import NANOSECONDS_PER_SECOND
from strongroom_node.plugin_host.backend.paths import SECRET_KIND
from strongroom_node.plugin_host.backend.requests import RESPONSE_DATA_KEY
from strongroom_node.plugin_host.errors import PluginFailed, sanitize_text
from strongroom_node.sdk import errors
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.parsing.cidr import parse_cidrs
from strongroom_node.sdk.response import EncodedResponse, Response, Secret
from strongroom_node.sdk.token_fields import TokenParams

WARNINGS_MAX: Final = 100

_ERROR_TYPE_CODED: Final = 3
_STATUS_BY_ERROR_TYPE: Final = {4: 400, 5: 405, 6: 404, 7: 400, 8: 403}
_STATUS_BY_ERROR_TEXT: Final = {
    "invalid request": 400,
    "invalid credentials": 400,
    "permission denied": 403,
    "unsupported path": 404,
    "unsupported operation": 405,
    "upstream rate limited": 502,
}
"""The statuses of the standard errors, which Vault recognizes by their text as well as by their type."""

_ERROR_BY_STATUS: Final[dict[int, type[errors.RequestError]]] = {
    400: errors.BadRequest,
    403: errors.PermissionDenied,
    404: errors.NotFound,
    405: errors.UnsupportedOperation,
    500: errors.Internal,
}
_TOKEN_TYPES: Final = {0: "default", 1: "service", 2: "batch", 3: "default-service", 4: "default-batch"}
_RAW_HEADERS: Final = {
    "http_raw_cache_control": "Cache-Control",
    "http_raw_pragma": "Pragma",
    "http_www_authenticate": "WWW-Authenticate",
}
_HEADER_VALUE: Final = re.compile(r"[ -~]{0,16384}")

_decode_object: Final = msgspec.json.Decoder(dict[str, Any] | None).decode


def decode_object(plugin_name: str, text: str) -> dict[str, Any] | None:
    """Decode a JSON object or null from the named plugin. Raises PluginFailed."""
    try:
        decoded: dict[str, Any] | None = _decode_object(text or "null")
    except msgspec.MsgspecError, RecursionError:
        raise PluginFailed(plugin_name, "the returned data is not a JSON object") from None
    return decoded


def build_error(error: messages.ProtoError, status: int, text: str) -> errors.RequestError:
    """Convert a Go error to a RequestError with the status that Vault uses for it. `status` is the fallback."""
    if error.type == _ERROR_TYPE_CODED and 400 <= error.code <= 599:
        status = error.code
    else:
        status = _STATUS_BY_ERROR_TYPE.get(error.type) or _STATUS_BY_ERROR_TEXT.get(error.text, status)
    error_type = _ERROR_BY_STATUS.get(status)
    return errors.CodedError(status, text) if error_type is None else error_type(text)


def decode_data(plugin_name: str, reply: messages.RequestReply, *, is_login: bool = False) -> dict[str, Any] | None:
    """Return the data of a reply. Raises the RequestError that the reply reports, or PluginFailed."""
    data = None if reply.response is None else decode_object(plugin_name, reply.response.data)
    if data and data.get("error") is not None and data.keys() <= {"error", "data"}:
        text = sanitize_text(str(data["error"]))
        failure: errors.RequestError = errors.BadRequest(text)
        if reply.error is not None and reply.error.type != _ERROR_TYPE_CODED:
            failure = build_error(reply.error, 400, text)
        failure.data = data["data"] if isinstance(data.get("data"), dict) else None
        raise failure
    if reply.error is not None:
        text = sanitize_text(reply.error.text)
        status = 500 if reply.response is None else 400
        raise build_error(reply.error, status, text if is_login else errors.format_multierror(text))
    return data


def build_response(
    plugin_name: str, message: messages.PluginResponse, data: dict[str, Any] | None, *, wrap_ttl: float = 0.0
) -> Response:
    """Convert a response, except for its `secret` and `auth`. The pipeline removes disallowed headers.

    `wrap_ttl` is the client's wrapping TTL, which the plugin may shorten.
    A raw body that must be wrapped stays in the data, because the pipeline would return it unwrapped.
    """
    response = Response(data=data, warnings=[sanitize_text(text) for text in message.warnings[:WARNINGS_MAX]])
    response.headers = _join_headers(message)
    plugin_wrap_ttl = 0.0 if message.wrap_info is None else _to_seconds(message.wrap_info.ttl)
    response.wrap_ttl = min(filter(None, (wrap_ttl, plugin_wrap_ttl)), default=0.0)
    if message.redirect:
        response.raw = EncodedResponse(307, content_type="")
        response.headers["Location"] = message.redirect
    elif data and "http_status_code" in data and not response.wrap_ttl:
        response.raw = _build_raw_response(plugin_name, data)
        response.headers |= {header: str(data[key]) for key, header in _RAW_HEADERS.items() if key in data}
    if not all(map(_HEADER_VALUE.fullmatch, response.headers.values())):
        raise PluginFailed(plugin_name, "the response has an invalid header")
    return response


def _join_headers(message: messages.PluginResponse) -> dict[str, str]:
    return {header: ", ".join(values.values) for header, values in message.headers.items()}


def select_error_headers(message: messages.PluginResponse, allowed_names: Iterable[str]) -> dict[str, str]:
    """Return the allowed and valid headers of a response that accompanies an error."""
    allowed = {name.lower() for name in allowed_names}
    headers = _join_headers(message).items()
    return {name: value for name, value in headers if name.lower() in allowed and _HEADER_VALUE.fullmatch(value)}


def _build_raw_response(plugin_name: str, data: dict[str, Any]) -> EncodedResponse:
    status = data["http_status_code"]
    content_type = data.get("http_content_type", "")
    text = data.get("http_raw_body")
    if not isinstance(status, int) or not 200 <= status <= 599:
        raise PluginFailed(plugin_name, "the response has an invalid http_status_code")
    if not isinstance(content_type, str) or not _HEADER_VALUE.fullmatch(content_type):
        raise PluginFailed(plugin_name, "the response has an invalid http_content_type")
    if text is None or status in {204, 304}:
        return EncodedResponse(status, content_type=content_type)
    if not isinstance(text, str):
        raise PluginFailed(plugin_name, "the response has an invalid http_raw_body")
    if "http_raw_body_already_json_decoded" not in data:
        with suppress(ValueError):  # Go encodes bytes in base64, and a string as it is
            return EncodedResponse(status, base64.b64decode(text, validate=True), content_type)
    return EncodedResponse(status, text.encode(), content_type)


def require_key_list(plugin_name: str, data: dict[str, Any] | None) -> None:
    """Raise PluginFailed unless the data of a list response has valid `keys` and `key_info`, for pagination."""
    keys = (data or {}).get("keys") or []
    key_info = (data or {}).get("key_info") or {}
    if not (isinstance(keys, list) and isinstance(key_info, dict) and all(isinstance(key, str) for key in keys)):
        raise PluginFailed(plugin_name, "the keys in the list response are not a list of strings")


def build_secret(plugin_name: str, secret: messages.PluginSecret, response_data: str) -> Secret:
    """Convert a secret. The core limits its TTLs."""
    options = secret.lease or messages.LeaseOptions()
    internal = {**(decode_object(plugin_name, secret.internal_data) or {}), RESPONSE_DATA_KEY: response_data or "{}"}
    return Secret(SECRET_KIND, _to_seconds(options.ttl), _to_seconds(options.max_ttl), options.renewable, internal)


def build_token_params(plugin_name: str, auth: messages.PluginAuth) -> TokenParams:
    """Convert the parameters of a token. The core limits its TTLs, and rejects the root policy."""
    options = auth.lease or messages.LeaseOptions()
    if auth.num_uses < 0 or auth.token_type not in _TOKEN_TYPES:
        raise PluginFailed(plugin_name, "the auth response has an invalid num_uses or token_type")
    return TokenParams(
        bound_cidrs=parse_cidrs(auth.bound_cidrs),
        explicit_max_ttl=_to_seconds(auth.explicit_max_ttl),
        max_ttl=_to_seconds(options.max_ttl),
        no_default_policy=auth.no_default_policy,
        num_uses=auth.num_uses,
        period=_to_seconds(auth.period),
        policies=tuple(auth.policies),
        ttl=_to_seconds(options.ttl),
        type=_TOKEN_TYPES[auth.token_type],
        alias_custom_metadata=(auth.alias.custom_metadata or None) if auth.alias is not None else None,
    )


def list_group_names(auth: messages.PluginAuth) -> list[str]:
    """Return the names of the caller's groups."""
    return [alias.name for alias in auth.group_aliases if alias.name]


def build_login(plugin_name: str, auth: messages.PluginAuth) -> Login:
    """Convert a login. Only the alias determines the entity; an entity ID that the plugin sets is ignored."""
    if auth.alias is not None and not auth.alias.name:
        raise PluginFailed(plugin_name, "missing name in alias")
    alias = auth.alias or messages.PluginAlias()
    groups = list_group_names(auth)
    internal = {"alias": alias.name, "alias_metadata": alias.metadata, "groups": groups}
    return Login(
        records=(),
        token=build_token_params(plugin_name, auth),
        groups=groups,
        alias=alias.name,
        alias_metadata=alias.metadata,
        display_name=auth.display_name,
        metadata=auth.metadata,
        internal={**internal, "plugin": decode_object(plugin_name, auth.internal_data)},
        is_renewable=auth.lease is not None and auth.lease.renewable,
    )


def _to_seconds(nanoseconds: int) -> float:
    return max(nanoseconds, 0) / NANOSECONDS_PER_SECOND
