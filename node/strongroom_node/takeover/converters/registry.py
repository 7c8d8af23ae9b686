"""The converters that a takeover (an offline migration from Vault) runs.

A mount whose type is not listed here is not migrated. Module names are relative to this package.
"""

from importlib import import_module
from typing import Any, Final

ENGINES: Final[dict[str, str]] = {
    "aws": "engines.external.aws",
    "azure": "engines.external.azure",
    "consul": "engines.external.consul",
    "database": "engines.external.database",
    "gcp": "engines.external.gcp",
    "identity": "identity.oidc",
    "kubernetes": "engines.external.kubernetes",
    "kv": "engines.kv",
    "ldap": "engines.external.ldap",
    "nomad": "engines.external.nomad",
    "pki": "engines.pki",
    "rabbitmq": "engines.external.rabbitmq",
    "ssh": "engines.ssh",
    "totp": "engines.totp",
    "transit": "engines.transit",
}
"""The module with the `CONVERTER` of each secrets engine, by Strongroom's name for the engine type."""

AUTH_METHODS: Final[dict[str, str]] = {
    "approle": "auth.approle",
    "aws": "auth.aws",
    "azure": "auth.azure",
    "cert": "auth.cert",
    "gcp": "auth.gcp",
    "github": "auth.github",
    "jwt": "auth.jwt",
    "kubernetes": "auth.kubernetes",
    "ldap": "auth.ldap",
    "oidc": "auth.jwt",
    "okta": "auth.okta",
    "radius": "auth.radius",
    "userpass": "auth.userpass",
}

STEPS: Final = (
    "core.plugins:convert_catalog",
    "core.mounts:convert_mount_tables",
    "core.policies:convert_policies",
    "core.policies:convert_password_policies",
    "core.settings:convert_settings",
    "core.key_backups:convert_key_backups",
    "core.audit:convert_audit_devices",
    "identity.mfa:convert_mfa",
    "identity.entities:convert_entities",
    "identity.groups:convert_groups",
    "identity.groups:convert_memberships",
    "identity.entities:require_exact_aliases",
    "identity.mfa:discard_unused_seeds",
    "core.mounts:convert_mounts",
    "auth.approle:check_policy_templates",
    "core.external_keys:convert_external_keys",
    "core.quotas:convert_quotas",
    "core.lockouts:convert_lockouts",
    "tokens.step:convert_tokens",
    "core.leftovers:omit_unsupported_features",
    "core.leftovers:discard_node_state",
)
"""The conversion steps, which are functions that take a `SourceNamespace`.

Each step runs for all namespaces, parents first, before the next step starts.
"""


def load_attribute(name: str) -> Any:
    """Import and return the object named by `module:attribute`."""
    module, _, attribute = name.partition(":")
    return getattr(import_module(f"{__package__}.{module}"), attribute)
