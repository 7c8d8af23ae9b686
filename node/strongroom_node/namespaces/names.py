"""The rules for namespace names, and the namespace ID suffix of tokens and lease IDs. No I/O."""

import re
from typing import Final

from strongroom_node.sdk.errors import BadRequest

ID_CHARACTERS: Final = 6
"""Length of a namespace ID, as in Vault. An ID is not secret, and a new one is generated on a collision."""

NAME_CHARACTERS_MAX: Final = 64

DEPTH_MAX: Final = 8
"""Maximum nesting depth. Each write updates all ancestors' usage, and each request may evaluate their policies."""

PATH_CHARACTERS_MAX: Final = DEPTH_MAX * (NAME_CHARACTERS_MAX + 1)

RESERVED_NAMES: Final = frozenset({".", "..", "root", "sys", "audit", "auth", "cubbyhole", "identity", "api-lock"})

# Printable ASCII, because a name appears in a header. `+` and `*` are wildcards in policies, and the other excluded
# characters would end or escape the path of a URL.
_NAME_PATTERN: Final = re.compile(r"(?:(?![/+*?#%\\])[!-~])+")


def is_valid_name(name: str) -> bool:
    """Return whether a namespace can have this name."""
    return len(name) <= NAME_CHARACTERS_MAX and name not in RESERVED_NAMES and _NAME_PATTERN.fullmatch(name) is not None


def validate_name(name: str) -> None:
    """Raise BadRequest with the rule that a name breaks."""
    if len(name) > NAME_CHARACTERS_MAX:
        raise BadRequest(f"a namespace name must not exceed {NAME_CHARACTERS_MAX} characters")
    if name in RESERVED_NAMES:
        raise BadRequest(f'"{name}" is a reserved path and cannot be used as a namespace name')
    if "/" in name:
        raise BadRequest('a namespace name must not contain "/": send the request to the parent namespace')
    if not is_valid_name(name):
        raise BadRequest(
            "a namespace name must consist of printable ASCII characters other than space + * ? # % and \\"
        )


def parse_namespace_suffix(text: str) -> str:
    """Return the namespace ID that a token, accessor or lease ID ends in, or "" if it has no suffix."""
    if text[-ID_CHARACTERS - 1 : -ID_CHARACTERS] != ".":
        return ""
    suffix = text[-ID_CHARACTERS:]
    return suffix if suffix.isascii() and suffix.isalnum() else ""


def normalize_namespace_path(text: str) -> str:
    """Return a namespace's path without empty segments, or "" for root. Some tools send `team//child`."""
    path = "/".join(filter(None, text.split("/")))
    return "" if path == "root" else path
