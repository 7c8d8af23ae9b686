"""The names that shell completion offers for mounts, policies, plugins, entities and namespaces."""

from collections.abc import Mapping
from typing import Final

from strongroom_client.errors import ClientError
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.flags import Completion

# The CLI imports no server code, so a test compares these with the server's registries.
AUDIT_TYPES: Final = ("file", "http", "socket", "syslog")
AUTH_TYPES: Final = (
    "approle", "aws", "azure", "cert", "gcp", "github", "jwt", "kubernetes", "ldap", "oidc", "okta", "radius",
    "userpass",
)  # fmt: skip
ENGINE_TYPES: Final = (
    "aws", "azure", "consul", "database", "gcp", "kubernetes", "kv", "kv-v1", "kv-v2", "ldap", "nomad", "pki",
    "pki-external-ca", "rabbitmq", "ssh", "totp", "transit",
)  # fmt: skip
PLUGIN_TYPES: Final = ("auth", "database", "secret")

_TYPES: Final[Mapping[Completion, tuple[str, ...]]] = {
    "audit-types": AUDIT_TYPES,
    "auth-types": AUTH_TYPES,
    "engine-types": ENGINE_TYPES,
    "plugin-types": PLUGIN_TYPES,
}
_LIST_PATHS: Final[Mapping[Completion, str]] = {
    "entities": "identity/entity/name",
    "namespaces": "sys/namespaces",
    "policies": "sys/policies/acl",
}


def list_names(context: Context, completion: Completion) -> list[str]:
    """List the names of one kind, or none if the server is unreachable or denies the request."""
    try:
        return list(_TYPES.get(completion) or _fetch_names(context, completion))
    except CommandFailed, ClientError:
        return []


def _fetch_names(context: Context, completion: Completion) -> list[str]:
    if completion == "audit-devices":
        return _extract_names(context.call("", "GET", "sys/audit").data())
    if completion == "plugins":
        catalog = context.call("", "GET", "sys/plugins/catalog").data()
        types = [name for name in PLUGIN_TYPES if name in context.arguments] or PLUGIN_TYPES
        return [name for plugin_type in types for name in _extract_names(catalog.get(plugin_type))]
    if (path := _LIST_PATHS.get(completion)) is not None:
        return _extract_names(context.call("", "GET", path, query={"list": "true"}).data().get("keys"))
    mounts = context.call("", "GET", "sys/internal/ui/mounts").data()
    names = _extract_names(mounts.get("secret" if completion == "engines" else "auth"))
    return [f"auth/{name}" for name in names] if completion == "auth-paths" else names


def _extract_names(collection: object) -> list[str]:
    """Return the names that are safe to print to a terminal."""
    names = map(str, collection) if isinstance(collection, (dict, list)) else ()
    return [name for name in names if name.isprintable()]
