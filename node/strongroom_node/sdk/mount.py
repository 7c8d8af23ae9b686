"""Mount table entries for secrets engines and auth methods."""

from typing import Any, Final

import msgspec

RUNNING_VERSION: Final = "v1.15.2+builtin.vault"
"""The version of all built-in types. It stays the same across releases, as operators may pin it in `plugin_version`."""


class MountConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings that `tune` changes. Durations are in seconds; 0 selects the system default."""

    default_lease_ttl: float = 0.0
    max_lease_ttl: float = 0.0
    listing_visibility: str = ""
    token_type: str = ""
    audit_non_hmac_request_keys: tuple[str, ...] = ()
    audit_non_hmac_response_keys: tuple[str, ...] = ()
    passthrough_request_headers: tuple[str, ...] = ()
    allowed_response_headers: tuple[str, ...] = ()
    user_lockout: dict[str, Any] = {}
    force_no_cache: bool = False
    trim_request_trailing_slashes: bool = False


class Mount(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One entry of the mount table.

    `path` ends with a slash and, for auth methods, begins with `auth/`. `uuid` determines the storage prefix.
    """

    uuid: str
    path: str
    type: str
    accessor: str
    is_auth: bool = False
    description: str = ""
    config: MountConfig = MountConfig()
    options: dict[str, str] | None = None
    local: bool = False
    seal_wrap: bool = False
    external_entropy_access: bool = False
    plugin_version: str = ""
    tainted: bool = False
    created: float = 0.0
    legacy_type: str = ""
    """The legacy name of `type`, if the operator used it.

    Reads return this name, because Terraform would otherwise see a changed type and replace the mount.
    """
    is_external: bool = False
    """Whether `type` names an external plugin. It is fixed, because built-in types store data differently."""
    backend_uuid: str = ""
    """For an external mount from a takeover: the UUID that its plugin knows, and may use in its storage keys."""

    @property
    def plugin_kind(self) -> str:
        """Return the kind under which the catalog lists the mount's type."""
        return "auth" if self.is_auth else "secret"

    @property
    def storage_prefix(self) -> str:
        """Return the prefix of the mount's data in storage."""
        return f"{'auth' if self.is_auth else 'logical'}/{self.uuid}/"
