"""The request headers that carry a caller's credentials."""

from typing import Final

from strongroom_client.common.inline_auth import HEADER_PREFIX

_NAMES: Final = frozenset(
    {
        "cookie",
        "proxy-authorization",
        "x-vault-dr-operation-token",
        "x-vault-mfa",
        "x-vault-token",
        "x-vault-unlock-key",
    }
)


def is_credential_header(name: str) -> bool:
    """Return whether a header authenticates its sender to this server or to a proxy, so that no mount may receive it.

    A tenant chooses its mounts' passthrough headers, and callers from ancestor namespaces use these mounts too.
    `Authorization` depends on its scheme: `Bearer` carries a token, but `Basic` and `Negotiate` are for the mount.
    """
    name = name.lower()
    return name in _NAMES or name.startswith(HEADER_PREFIX.lower())


def is_bearer_authorization(name: str, value: str) -> bool:
    """Return whether a header is `Authorization` with a bearer token."""
    return name.lower() == "authorization" and value.lstrip().lower().startswith("bearer")
