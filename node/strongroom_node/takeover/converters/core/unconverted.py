"""The tables that have no converter. Each is one omission, which says what is lost."""

from typing import Final

from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.errors import Obsolete, Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.formats.compression import decompress

_TABLES: Final = (
    ("sys/locked-users", "lockouts are not carried", "core/login/"),
    ("sys/policies/password/", "password policies are not carried", "sys/password_policy/"),
    ("sys/quotas/", "quotas are not carried", "sys/quotas/"),
    ("sys/config/", "CORS and header settings are not carried", "sys/config/", "sys/audited-headers-config/"),
    ("sys/health", "the cluster gets a new ID, and the configured or a new name", "core/cluster/local/info"),
)
_MOUNTS: Final = {
}


def omit_unconverted_tables(namespace: SourceNamespace) -> None:
    """Omit these tables, so that the report has one entry for each and not one for every token."""
    for path, reason, *keys in _TABLES:
        namespace.omit(path, reason, *keys)
    for path, reason in _MOUNTS.items():
        namespace.mounts[path].omit("", reason, "")
    for record in filter(None, map(namespace.get, ("core/audit", "core/local-audit"))):
        with namespace.item("sys/audit") as item:
            if JSONFields.decode(decompress(item.read(record))).raw("entries"):
                raise Omitted("audit devices are not carried: no request is audited until you enable one")
            raise Obsolete
    namespace.omit("sys/audit", "the salts of audit devices are not carried", "audit/")
