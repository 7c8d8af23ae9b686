"""The converters that a handback runs. A mount whose type is not listed is omitted. Names are relative to here."""

from importlib import import_module
from typing import Any, Final

ENGINES: Final[dict[str, str]] = {
    "database": "engines.database",
    "identity": "identity.engine",
    "kv": "engines.kv",
    "pki": "engines.pki",
    "ssh": "engines.ssh",
    "totp": "engines.totp",
    "transit": "engines.transit",
}
"""The module with the `CONVERTER` of each secrets engine."""

AUTH_METHODS: Final[dict[str, str]] = {
    "approle": "auth.approle",
    "cert": "auth.cert",
    "jwt": "auth.jwt",
    "kubernetes": "auth.kubernetes",
    "ldap": "auth.ldap",
    "oidc": "auth.jwt",
    "userpass": "auth.userpass",
}
"""The module with the `CONVERTER` of each auth method."""

STEPS: Final = (
    "core.mounts:load_mounts",
    "core.plugins:convert_catalog",
    "core.settings:convert_settings",
    "core.audit:convert_audit_devices",
    "policies.store:convert_password_policies",
    "core.mounts:convert_mounts",
    "auth.token_roles:convert_roles",
    "core.mounts:write_mount_tables",
    "policies.store:convert_policies",
    "auth.secret_id_metadata:check_templates",
    "engines.pki.issuer_policies:check_policies",
    "core.quotas:convert_quotas",
    "core.lockouts:convert_lockouts",
    "core.leases:convert_leases",
    "core.leftovers:omit_unsupported_features",
    "core.leftovers:discard_cluster_state",
)
"""The conversion steps, which are functions that take a `HandbackNamespace`.

Each step runs for all namespaces, parents first, before the next step starts. A mount can be omitted until
`write_mount_tables`.
"""


def load_attribute(name: str) -> Any:
    """Import and return the object named by `module:attribute`."""
    module, _, attribute = name.partition(":")
    return getattr(import_module(f"{__package__}.{module}"), attribute)
