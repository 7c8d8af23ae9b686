"""The Kubernetes engine."""

from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.kubernetes import config, credentials, roles
from strongroom_node.engines.kubernetes.engine import CONFIG, ROLES, Role
from strongroom_node.engines.kubernetes.objects import (
    is_valid_namespace_name,
    is_valid_object_name,
    parse_rules,
    plan_objects,
)
from strongroom_node.sdk.reservations import Reservation
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.engines.external.wal import omit_wal_entries
from strongroom_node.takeover.converters.requests import build_request
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_CONFIG_STRING_FIELDS: Final = ("kubernetes_host", "kubernetes_ca_cert", "service_account_jwt")
_ROLE_STRING_FIELDS: Final = (
    *("allowed_kubernetes_namespace_selector", "service_account_name", "name_template"),
    *("kubernetes_role_name", "kubernetes_role_type", "generated_role_rules"),
)


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the roles."""
    if record := mount.get("config"):
        with mount.item("config", is_essential=True) as item:
            fields = item.read_json(record)
            data: dict[str, Any] = {name: fields.text(name) or None for name in _CONFIG_STRING_FIELDS}
            data["disable_local_ca_jwt"] = fields.boolean("disable_local_ca_jwt")
            build = partial(config.update_config, None)
            CONFIG.put(item.tx, "", None, Corrections(mount, item).apply_request(config.PATHS, "config", data, build))
    for record in mount.scan("roles/"):
        with mount.item(f"roles/{record.name}", "roles") as item:
            role = _read_role(Corrections(mount, item), item.read_json(record), mount.conversion.now)
            request = build_request(roles.PATHS, "roles/{name}", {"name": record.name})
            ROLES.put(item.tx, ROLES.key(request), None, replace(role, name=request.get("name")))
    omit_wal_entries(mount, "Name")


def _read_role(corrections: Corrections, fields: JSONFields, now: float) -> Role:
    fields.ignore("name")
    data: dict[str, Any] = {
        **{name: fields.text(name) for name in _ROLE_STRING_FIELDS},
        **{name: fields.texts(name) for name in ("allowed_kubernetes_namespaces", "token_default_audiences")},
        **{name: fields.seconds(name) for name in ("token_default_ttl", "token_max_ttl")},
        **{name: fields.text_map(name) for name in ("extra_labels", "extra_annotations")},
    }
    namespaces = data["allowed_kubernetes_namespaces"]
    valid_namespaces = tuple(name for name in namespaces if name == "*" or is_valid_namespace_name(name.lower()))
    if valid_namespaces != namespaces:  # Vault compares whole names, so a pattern such as `team-*` matched nothing
        corrections.item.report_change("its allowed_kubernetes_namespaces that no namespace can match are dropped")
        data["allowed_kubernetes_namespaces"] = valid_namespaces
    build = partial(roles.update_role, None, now=now)
    role = corrections.apply_request(roles.PATHS, "roles/{name}", data, build, tolerated=("name_template",))
    with corrections.omit_on_error("generated_role_rules"):
        return replace(role, rules=parse_rules(role.generated_role_rules) if role.generated_role_rules else ())


def convert_lease(mount: SourceMount, item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of a token, and reserve the names of its objects. Vault does not store their UIDs."""
    reservation = Reservation(lease.id, _list_object_paths(lease.internal))
    with omit_on_error("another lease has objects of the same name"):
        reservation.acquire(mount.engine, item.tx.for_view(mount.view))
    return ConvertedLease(credentials.TOKEN.name, {"uids": {}, **reservation.encode()})


def _list_object_paths(internal: JSONFields) -> list[str]:
    """Return the URL paths of the objects that Vault created for a lease. They all have the same name."""
    internal.ignore("role")
    namespace = internal.text("service_account_namespace")
    name = internal.text("created_service_account")
    created_role = internal.text("created_role")
    role = Role(
        kubernetes_role_type=internal.text("created_role_type"),
        kubernetes_role_name="" if created_role else "existing",
    )
    is_cluster_wide = internal.boolean("cluster_role_binding")
    if internal.text("created_role_binding") != name or created_role not in {"", name}:
        raise Omitted("its Kubernetes objects have different names")
    if not name:
        return []
    if not (
        is_valid_namespace_name(namespace)
        and is_valid_object_name(name)
        and role.kubernetes_role_type in {"Role", "ClusterRole"}
    ):
        raise Omitted("it references an invalid Kubernetes object")
    return [manifest.path for manifest in plan_objects(role, namespace, name, is_cluster_wide=is_cluster_wide)]


CONVERTER: Final = MountConverter(convert, convert_lease)
