"""Rate limit quotas and their configuration."""

from typing import Final

from strongroom_node.handback.context import Handback, HandbackNamespace
from strongroom_node.handback.converters.identity.references import qualify_ids
from strongroom_node.handback.layout import Layout
from strongroom_node.quotas.bucket import RateLimit
from strongroom_node.quotas.store import QuotaConfig
from strongroom_node.takeover.errors import Obsolete
from strongroom_storage.crypto.entropy import random_uuid

_CONFIG: Final = Layout(
    QuotaConfig,
    copied="enable_rate_limit_audit_logging enable_rate_limit_response_headers rate_limit_exempt_paths "
    "absolute_rate_limit_exempt_paths",
)
_RULE: Final = Layout(
    RateLimit, copied="name rate role inheritable", durations="interval block_interval", custom="path"
)


def convert_quotas(namespace: HandbackNamespace) -> None:
    """Convert all quotas, which only the root namespace stores."""
    if record := namespace.get("sys/quota/config"):
        with namespace.item("sys/quotas/config") as item:
            item.put("sys/quotas/config", _CONFIG.encode(item.decode(record, _CONFIG)))
            # Without this record, the target replaces the exempt paths with its defaults.
            item.put("sys/quotas/default_rate_limit_exempt_paths_toggle", b"true")
    for record in namespace.scan("sys/quota/rate-limit/"):
        path = f"sys/quotas/rate-limit/{record.name}"
        with namespace.item(path, "quotas") as item:
            rule = item.decode(record, _RULE)
            location = _split_path(namespace.handback, rule.path)
            item.put(path, _RULE.encode(rule) | location | {"id": random_uuid(), "type": "rate-limit"})
    namespace.discard("sys/quota/changes")


def _split_path(handback: Handback, path: str) -> dict[str, str]:
    """Split a path into namespace, mount and suffix. Raises Obsolete if no mount that returns serves it."""
    namespaces = (namespace for namespace in handback.namespaces.values() if path.startswith(namespace.path))
    namespace = max(namespaces, key=lambda candidate: len(candidate.path))
    location = {"namespace_path": namespace.path or "root"}
    if path == namespace.path:
        return location
    for mount in namespace.mounts.values():
        if path.startswith(mount.path) and not mount.omission:
            suffix = path.removeprefix(mount.path)
            suffix = qualify_ids(namespace, suffix) if mount.entry.path == "identity/" else suffix
            return location | {"mount_path": mount.entry.path, "path_suffix": suffix}
    raise Obsolete
