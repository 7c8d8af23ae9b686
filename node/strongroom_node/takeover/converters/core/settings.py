"""The cluster's settings: its name and ID, CORS, headers, key rotation and autopilot."""

import shlex
from collections.abc import Callable
from typing import Any, Final

from strongroom_cluster.autopilot import AutopilotConfig
from strongroom_node.core.ceremonies.access import CeremonyFamily
from strongroom_node.ha.autopilot import put_autopilot_config
from strongroom_node.system.config import CORS_HEADERS, validate_ui_header
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.errors import Obsolete, Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.records import Outcome
from strongroom_storage.barrier.keyring import OPERATIONS_MAX_DEFAULT, RotationConfig

_UNAUTHENTICATED_REASON: Final = "needs no token, unlike on the source, because enable_unauthenticated_access lists it"
_AUTHENTICATED_REASON: Final = "needs a token, unlike on the source, unless enable_unauthenticated_access lists it"


def convert_settings(namespace: SourceNamespace) -> None:
    """Convert the settings, which only the root namespace has."""
    if not namespace.namespace.is_root:
        return
    for key, path, name, read in _SETTINGS:
        if record := namespace.get(key):
            with namespace.item(path) as item:
                namespace.components.settings.put_in_transaction(item.tx, name, read(item.read_json(record)))
    if record := namespace.get("sys/uiconfig_plaintext"):  # an unencrypted copy, for a sealed server
        namespace.store.set_outcome(record.number, Outcome.OBSOLETE)
    if namespace.get("sys/counters/activity/config"):
        namespace.report_change("sys/internal/counters/config", "client counting and its settings are not supported")
    for name, problem in namespace.conversion.source_settings.differences:
        namespace.report_change(f"config:{name}", problem)
    _report_ceremony_access(namespace)
    _convert_rotation(namespace)
    _convert_autopilot(namespace)


def _report_ceremony_access(namespace: SourceNamespace) -> None:
    """Report each ceremony that needs a token on only one of the two servers."""
    conversion = namespace.conversion
    source_families = conversion.source_settings.list_open_ceremonies(conversion.source)
    for family in (CeremonyFamily.REKEY, CeremonyFamily.GENERATE_ROOT):
        is_open = family in conversion.config.enable_unauthenticated_access
        if is_open != (family in source_families):
            namespace.report_change(f"sys/{family}", _UNAUTHENTICATED_REASON if is_open else _AUTHENTICATED_REASON)


def _read_cluster(fields: JSONFields) -> dict[str, Any]:
    cluster = {"name": fields.text("name"), "id": fields.text("id")}
    if not all(cluster.values()):
        raise Obsolete  # the first unseal generates a name and an ID
    return cluster


def _read_cors(fields: JSONFields) -> dict[str, Any]:
    settings = {
        "enabled": True,
        "allowed_origins": list(fields.texts("allowed_origins")),
        "allowed_headers": list(dict.fromkeys((*fields.texts("allowed_headers"), *CORS_HEADERS))),
        "allow_credentials": fields.boolean("allow_credentials"),
    }
    return settings if fields.integer("enabled") else {}


def _read_audited_headers(fields: JSONFields) -> dict[str, Any]:
    return {name.lower(): {"hmac": fields.object(name).boolean("hmac")} for name in fields.list_names()}


def _read_ui_headers(fields: JSONFields) -> dict[str, Any]:
    source_headers = fields.object("headers")
    headers = {name: list(source_headers.texts(name)) for name in source_headers.list_names()}
    for name, values in headers.items():
        command = shlex.join(("vault", "write", f"sys/config/ui/headers/{name}", "values=VALUE"))
        with omit_on_error(f"its header {name} is not valid here; correct it with: {command}"):
            validate_ui_header(name, values)
    return headers


_SETTINGS: Final[tuple[tuple[str, str, str, Callable[[JSONFields], dict[str, Any]]], ...]] = (
    ("core/cluster/local/info", "sys/health", "cluster", _read_cluster),
    ("sys/config/cors", "sys/config/cors", "cors", _read_cors),
    ("sys/audited-headers-config/audited-headers", "sys/config/auditing", "audited-headers", _read_audited_headers),
    ("sys/uiconfig", "sys/config/ui/headers", "ui-headers", _read_ui_headers),
)
"""For each setting: its storage key in the source, its API path, its name in `ClusterSettings`, and its reader."""


def _convert_rotation(namespace: SourceNamespace) -> None:
    with namespace.item("sys/rotate/config") as item:
        fields = item.track(JSONFields(namespace.store.keyring.rotation_config))
        with omit_on_error("its limits are invalid"):
            config = RotationConfig(
                operations_max=min(fields.integer("MaxOperations") or OPERATIONS_MAX_DEFAULT, OPERATIONS_MAX_DEFAULT),
                interval_seconds=int(fields.seconds("Interval")),
                is_enabled=not fields.boolean("Disabled"),
            ).validate()
    if item.is_converted:
        namespace.conversion.run(namespace.components.barrier.keyring.set_rotation(config))


def _convert_autopilot(namespace: SourceNamespace) -> None:
    record = namespace.get("core/raft/autopilot/configuration")
    storage = namespace.conversion.config.storage
    if record is None or storage is None or storage.type != "raft":
        return
    with namespace.item("sys/storage/raft/autopilot/configuration") as item:
        fields = item.read_json(record)
        fields.ignore("disable_upgrade_migration", "redundancy_zone_tag", "upgrade_version_tag")  # Enterprise only
        defaults = AutopilotConfig()
        is_cleanup_set = fields.integer("cleanup_dead_servers_value") == 1  # 0: unset, 1: true, 2: false
        config = AutopilotConfig(  # Vault stores only what the operator has set
            cleanup_dead_servers=fields.boolean("cleanup_dead_servers") or is_cleanup_set,
            last_contact_seconds_max=fields.seconds("last_contact_threshold") or defaults.last_contact_seconds_max,
            dead_server_seconds=fields.seconds("dead_server_last_contact_threshold") or defaults.dead_server_seconds,
            stabilization_seconds=fields.seconds("server_stabilization_time") or defaults.stabilization_seconds,
            min_quorum=fields.integer("min_quorum"),
            trailing_entries_max=fields.integer("max_trailing_logs") or defaults.trailing_entries_max,
        )
        if reason := config.find_validation_error():
            raise Omitted(reason)
        put_autopilot_config(item.tx, namespace.components.barrier, config)
