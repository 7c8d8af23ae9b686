"""The `policy explain` command that is suggested after a 403."""

import re
import shlex
from typing import Final
from urllib.parse import parse_qs, unquote, urlsplit

_OPERATIONS: Final = {"LIST": "list", "PATCH": "patch", "DELETE": "delete", "PUT": "write", "POST": "write"}
_PREFLIGHT_PREFIX: Final = "sys/internal/ui/mounts/"
"""The prefix of the mount lookup that `kv` commands send first. On a 403, explain the path after the prefix."""
_NESTED_DENIAL: Final = re.compile(r'permission denied: (?:the token lacks "(\w+)" on (.+))?')
"""Matches the error when an endpoint such as `sys/move` is allowed, but a path that it accesses is denied."""
_NAMESPACE_TOKEN: Final = re.compile(r"hv[sb]\.[^.]+\.[A-Za-z0-9]+")
"""Matches a token of a namespace other than root, which ends in the namespace's ID."""


def is_namespace_missing(token: str, cause: BaseException | None) -> bool:
    """Return whether a denied request used a token from a non-root namespace, but no namespace header."""
    return _NAMESPACE_TOKEN.fullmatch(token) is not None and not getattr(cause, "namespace", "").strip("/")


def find_listing_operation(url: str) -> str:
    """Return `list` or `scan` if the query of a URL selects that operation, or else an empty string."""
    query = parse_qs(urlsplit(url).query)
    return next((operation for operation in ("list", "scan") if query.get(operation) == ["true"]), "")


def format_explain_hint(program: str, cause: BaseException | None) -> str:
    """Return a newline and the hint for a denied request, or an empty string if `policy explain` cannot help."""
    url = urlsplit(getattr(cause, "url", ""))
    path = unquote(url.path).partition("/v1/")[2].removeprefix(_PREFLIGHT_PREFIX)
    is_token_invalid = any("invalid token" in message for message in getattr(cause, "errors", ()))
    if not path or not path.isprintable() or path == "sys/explain" or is_token_invalid:
        return ""
    operation = find_listing_operation(url.geturl()) or _OPERATIONS.get(getattr(cause, "method", ""), "read")
    if denial := next(filter(None, map(_NESTED_DENIAL.match, getattr(cause, "errors", ()))), None):
        operation, path = denial.groups("")
        if not path or not path.isprintable():
            return ""
    namespace = getattr(cause, "namespace", "").strip("/")
    option = f"-namespace={shlex.quote(namespace)} " if namespace else ""
    return f"\nTo see why: {program} policy explain {option}{operation} {shlex.quote(path)}"
