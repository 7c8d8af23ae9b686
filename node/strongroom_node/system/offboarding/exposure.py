"""Classify the requests after which a person still knows a secret, or holds a credential without a lease. No I/O."""

import re
from typing import Final

STATIC_SECRET: Final = "static secret"

_READS: Final = frozenset({"read"})
_WRITES: Final = frozenset({"create", "update", "patch"})
_ISSUER: Final = r"(issuer/[^/]+/|root/)?"

_RULES: Final = (
    ("database aws azure", _READS, r"static-creds/.+", STATIC_SECRET),
    ("ldap openldap", _READS, r"static-cred/.+", STATIC_SECRET),
    ("transit", _READS, r"(export/(?!public-key/|certificate-chain/)|backup/).+", STATIC_SECRET),
    ("totp", _WRITES, r"keys/.+", STATIC_SECRET),
    ("pki", _WRITES, _ISSUER + r"((issue|sign)/.+|sign-verbatim(/.+)?|sign-intermediate)", "certificate"),
    ("pki", _WRITES, r"(.+/)?generate/(.+/)?exported", "CA key"),
    ("ssh", _WRITES, r"(issue|sign)/.+", "SSH certificate"),
    ("auth:approle", _WRITES, r"role/[^/]+/(custom-)?secret-id", "secret ID"),
    ("auth:userpass", _WRITES, r"users/[^/]+(/password)?", "password"),
    ("auth:token", _WRITES, r"create-orphan|create/.+", "token"),
    ("identity", _READS, r"oidc/token/.+", "identity token"),
    ("identity", _READS, r"oidc/client/.+", STATIC_SECRET),
)
"""Mount types, operations, the path below the mount, and the kind of what the request leaves with the person."""


def classify_request(mount_type: str, operation: str, relative_path: str) -> str:
    """Return `STATIC_SECRET`, a kind of credential, or "". The type of an auth method has the prefix `auth:`."""
    for mount_types, operations, pattern, kind in _RULES:
        if mount_type in mount_types.split() and operation in operations and re.fullmatch(pattern, relative_path):
            return kind
    return ""


def reveals_value(operation: str) -> bool:
    """Return whether a request to a KV secret shows that its caller knows the value. The author does, too."""
    return operation in _READS or operation in _WRITES
