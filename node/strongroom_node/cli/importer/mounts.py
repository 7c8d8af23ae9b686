"""The mounts of secrets engines and auth methods, with their tuning."""

from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.importer.collection import Collection, ImportContext, NotImportable, RecordIntent, drop_empty
from strongroom_node.cli.importer.servers import ImportFailed, ItemFailed, ReadOnlyServer

BUILTIN_PATHS: Final = frozenset({"sys/", "identity/", "cubbyhole/", "agent-registry/"})
TOKEN_PATH: Final = "auth/token/"

_TUNING_DEFAULTS: Final[Body] = {
    "description": "",
    "default_lease_ttl": "system",
    "max_lease_ttl": "system",
    "audit_non_hmac_request_keys": [],
    "audit_non_hmac_response_keys": [],
    "passthrough_request_headers": [],
    "allowed_response_headers": [],
    "listing_visibility": "",
    "trim_request_trailing_slashes": False,
}
"""The settings of a tune request, each with the value that resets it."""

_LOCKOUT_REQUEST_FIELDS: Final = {
    "user_lockout_threshold": "lockout_threshold",
    "user_lockout_duration": "lockout_duration",
    "user_lockout_counter_reset_duration": "lockout_counter_reset_duration",
    "user_lockout_disable": "lockout_disable",
}
"""Maps the name of each lockout setting in a response to its name in a request."""

_UNSUPPORTED_SETTINGS: Final = ("allowed_managed_keys", "delegated_auth_accessors", "identity_token_key")


async def read_mount_table(server: ReadOnlyServer) -> dict[str, Body]:
    """Return all mounts by their full path. Raises ImportFailed."""
    try:
        engines = await server.read("sys/mounts") or {}
        methods = await server.read("sys/auth") or {}
    except ItemFailed as error:
        raise ImportFailed(f"cannot list the mounts: {error}") from error
    return {**engines, **{f"auth/{path}": entry for path, entry in methods.items()}}


def normalize_mount_type(entry: Body) -> str:
    """Return a mount's type, with the version for KV and with aliases such as `oidc` resolved."""
    name = str(entry["type"]).removeprefix("ns_")
    if name in {"kv", "generic"}:
        return "kv-v2" if (entry.get("options") or {}).get("version") == "2" else "kv-v1"
    return {"oidc": "jwt", "openldap": "ldap"}.get(name, name)


class Mounts(Collection):
    """All mounts. An item's name is its full path."""

    can_delete = False  # disabling a mount erases its data and revokes its leases

    def __init__(self, context: ImportContext, source_table: dict[str, Body], target_table: dict[str, Body]) -> None:
        super().__init__(context, "mounts", "", "mounts")
        self.location = "the mount table"
        self._source_table = source_table
        self.target_table = target_table

    async def list_names(self) -> list[str]:
        """Return the paths of the source's mounts."""
        return sorted(self._source_table.keys() - BUILTIN_PATHS)

    async def read(self, server: ReadOnlyServer, name: str) -> Body | None:
        """Return a mount's type and tuning."""
        is_source = server is self.context.source
        entry = (self._source_table if is_source else self.target_table).get(name)
        if entry is None:
            return None
        config = {**(entry.get("config") or {}), "description": entry.get("description")}
        if is_source and (unsupported_settings := [field for field in _UNSUPPORTED_SETTINGS if config.get(field)]):
            self.report_omission(name, f"settings that the target does not have: {', '.join(unsupported_settings)}")
        lockout = config.get("user_lockout_config") or {}
        return drop_empty(
            {field: config.get(field) for field in _TUNING_DEFAULTS}
            | {
                "type": normalize_mount_type(entry),
                "listing_visibility": config.get("listing_visibility") == "unauth" and "unauth",
                "token_type": name.startswith("auth/") and name != TOKEN_PATH and config.get("token_type"),
                "user_lockout_config": drop_empty(
                    {
                        request_field: lockout.get(response_field)
                        for response_field, request_field in _LOCKOUT_REQUEST_FIELDS.items()
                    }
                ),
            }
        )

    def check_importable(self, name: str, source: Body, target: Body | None) -> None:
        """Reject a type that the target does not have, and a path where the target has a mount of another type."""
        mount_type = self._source_table[name]["type"]
        supported_types = self.context.target_capabilities["auth_types" if name.startswith("auth/") else "secret_types"]
        if name != TOKEN_PATH and mount_type not in supported_types:
            raise NotImportable(f"the type {mount_type} is not supported")
        if target is not None and target["type"] != source["type"]:
            raise ItemFailed(
                f"the mount type is {source['type']} on the source but {target['type']} on the target;"
                " move one of the mounts"
            )

    def is_default(self, name: str, target: Body) -> bool:
        """Return whether this is the token auth method without tuning."""
        return name == TOKEN_PATH and target.keys() <= {"type", "description"}

    async def write(self, name: str, source: Body, target: Body | None, _record_intent: RecordIntent) -> None:
        """Enable or tune the mount."""
        server, entry = self.context.target, self._source_table[name]
        tuning = {field: value for field, value in source.items() if field != "type"}
        path = f"sys/{name}" if name.startswith("auth/") else f"sys/mounts/{name}"
        if target is not None:
            if "user_lockout_config" in target:  # a tune request merges lockout settings, so reset the unset ones
                tuning["user_lockout_config"] = dict.fromkeys(_LOCKOUT_REQUEST_FIELDS.values(), 0) | source.get(
                    "user_lockout_config", {}
                )
            await server.write(path + "tune", _TUNING_DEFAULTS | tuning)
        else:
            body = {field: entry.get(field) for field in ("type", "description", "options", "local", "seal_wrap")}
            body["config"] = {**tuning, "force_no_cache": (entry.get("config") or {}).get("force_no_cache", False)}
            if name.startswith("auth/"):
                path, body["accessor"] = f"sys/import/{name}", entry["accessor"]
            await server.write(path, drop_empty(body))
        self.target_table[name] = (
            await server.read(f"sys/{name}" if name.startswith("auth/") else f"sys/mounts/{name}") or {}
        )
