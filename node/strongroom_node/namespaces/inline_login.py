"""Builds the login that a request's inline authentication headers describe. All input is untrusted. No I/O."""

from typing import Any, Final

import msgspec
from multidict import CIMultiDict, CIMultiDictProxy, istr

from strongroom_client.common import inline_auth
from strongroom_node.namespaces.names import normalize_namespace_path
from strongroom_node.namespaces.router import CHROOT_HEADER
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url
from strongroom_node.sdk.request import Operation, Request

PATH_HEADER: Final = istr(inline_auth.PATH_HEADER)
"""The header that marks an inline login.

It is an `istr`, which is lowercased only once, because every request is checked for this header.
"""

PATH_CHARACTERS_MAX: Final = 1024
"""Length limit of the login path: enough for namespaces, a mount and a username."""

BRACKETS_MAX: Final = 64
"""Maximum number of `[` and `{` in a parameter's JSON, which limits its nesting depth.

Login parameters are usually strings, and rarely a list or a map of strings.
"""

_OPERATIONS: Final = {"update": Operation.UPDATE, "create": Operation.UPDATE, "read": Operation.READ}
"""The operations allowed for a login.

Internal operations, such as renewal, are excluded because they check no credential.
"""

_PREFIX: Final = inline_auth.HEADER_PREFIX.lower()
_PARAMETER_PREFIX: Final = inline_auth.PARAMETER_PREFIX.lower()


class _Parameter(msgspec.Struct, forbid_unknown_fields=True):
    key: str
    value: Any


_decode_parameter: Final = msgspec.json.Decoder(_Parameter).decode


def build_inline_login(request: Request, login_id: str) -> Request:
    """Build the login request that a request's inline authentication headers describe. Raises BadRequest.

    The login inherits the request's client address, certificates and remaining headers.
    """
    if request.token:
        raise BadRequest("cannot layer inline authentication with token authentication")
    inline_headers: dict[str, str] = {}
    other_headers: CIMultiDict[str] = CIMultiDict()
    for name, value in request.headers.items():
        lowercase_name = name.lower()
        if not lowercase_name.startswith(_PREFIX):
            other_headers.add(name, value)
        elif lowercase_name in inline_headers:
            raise BadRequest("expected exactly one value for each inline authentication header")
        else:
            inline_headers[lowercase_name] = value
    operation = _OPERATIONS.get(inline_headers.get(inline_auth.OPERATION_HEADER.lower(), "update"))
    if operation is None:
        raise BadRequest(f"expected a valid login operation in {inline_auth.OPERATION_HEADER}")
    # Use the header, because a forwarding node may have moved a prefix of the path into `request.namespace`.
    namespace = inline_headers.get(inline_auth.NAMESPACE_HEADER.lower(), other_headers.get("X-Vault-Namespace", ""))
    return Request(
        operation,
        _parse_path(inline_headers[inline_auth.PATH_HEADER.lower()]),
        _parse_parameters([value for name, value in inline_headers.items() if name.startswith(_PARAMETER_PREFIX)]),
        id=login_id,
        remote_address=request.remote_address,
        remote_port=request.remote_port,
        headers=CIMultiDictProxy(other_headers),
        namespace=f"{other_headers.get(CHROOT_HEADER, '')}/{normalize_namespace_path(namespace)}".strip("/"),
        client_certificate=request.client_certificate,
        client_chain=request.client_chain,
        is_inline_login=True,
    )


def is_clean_path(path: str) -> bool:
    """Return whether a path that did not come from a URL is printable, and has no empty or relative segment."""
    return len(path) <= PATH_CHARACTERS_MAX and path.isprintable() and not {"", ".", ".."} & set(path.split("/"))


def _parse_path(text: str) -> str:
    path = text.removeprefix("/")
    if not is_clean_path(path):
        raise BadRequest(f"{inline_auth.PATH_HEADER} is not a valid path")
    return path


def _parse_parameters(values: list[str]) -> dict[str, Any]:
    """Decode the parameter headers into the login's fields. No error quotes them, because they are credentials."""
    fields: dict[str, Any] = {}
    for value in values:
        try:
            encoded = decode_base64url(value)
            parameter = _decode_parameter(encoded)
        except Base64Invalid, ValueError, msgspec.MsgspecError, RecursionError:
            raise BadRequest(
                f'{inline_auth.PARAMETER_PREFIX}* must be {{"key": NAME, "value": VALUE}} in base64url without padding'
            ) from None
        if not isinstance(parameter.value, str) and encoded.count(b"[") + encoded.count(b"{") > BRACKETS_MAX:
            raise BadRequest(f"an inline authentication parameter has more than {BRACKETS_MAX} lists and objects")
        if parameter.key in fields:
            raise BadRequest("two inline authentication parameters have the same key")
        fields[parameter.key] = parameter.value
    return fields
