"""Rate limit quotas and their configuration."""

from strongroom_node.differences import limits
from strongroom_node.quotas.bucket import GROUPINGS, RateLimit
from strongroom_node.quotas.store import EXEMPT_PATHS, QuotaConfig
from strongroom_node.system.quotas import QUOTAS_MAX, normalize_quota_path, resolve_secondary_rate, supports_role_quotas
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item


def convert_quotas(namespace: SourceNamespace) -> None:
    """Convert all quotas, which are stored in the root namespace.

    Call this after the mounts that the takeover omits have been removed.
    """
    if not namespace.namespace.is_root:
        return
    quotas = namespace.components.quotas
    if record := namespace.get("sys/quotas/config"):
        with namespace.item("sys/quotas/config") as item:
            config = _read_config(item, item.read_json(record))
            if paths := list_exact_exemptions(config):
                namespace.conversion.report_difference(limits.EXEMPT_PREFIX, item, paths=", ".join(paths))
        if item.is_converted:
            namespace.conversion.run(quotas.configure(config))
    namespace.discard("sys/quotas/default_rate_limit_exempt_paths_toggle")
    for record in namespace.scan("sys/quotas/rate-limit/"):
        with namespace.item(record.key, "quotas") as item:
            rule = _read_rule(namespace, item, record.name, item.read_json(record))
            if namespace.report.items["quotas"] >= QUOTAS_MAX:
                raise Omitted(f"there are more than {QUOTAS_MAX} quotas")
        if item.is_converted:
            namespace.conversion.run(quotas.put(rule))


def list_exact_exemptions(config: QuotaConfig) -> list[str]:
    """List the exempt paths, other than the defaults, that we match exactly and Vault matches as prefixes."""
    paths = (*config.rate_limit_exempt_paths, *config.absolute_rate_limit_exempt_paths)
    return [path for path in paths if path and not path.endswith(("/", "*")) and not path.startswith(EXEMPT_PATHS)]


def _read_config(item: Item, fields: JSONFields) -> QuotaConfig:
    exempt_paths = _read_exempt_paths(item, fields, "rate_limit_exempt_paths")
    absolute_paths = _read_exempt_paths(item, fields, "absolute_rate_limit_exempt_paths")
    return QuotaConfig(
        enable_rate_limit_audit_logging=fields.boolean("enable_rate_limit_audit_logging"),
        enable_rate_limit_response_headers=fields.boolean("enable_rate_limit_response_headers"),
        rate_limit_exempt_paths=exempt_paths if fields.has("rate_limit_exempt_paths") else EXEMPT_PATHS,
        absolute_rate_limit_exempt_paths=absolute_paths,
    )


def _read_exempt_paths(item: Item, fields: JSONFields, name: str) -> tuple[str, ...]:
    """Read exempt paths. Exceptions (`!`) are not supported, so a path that overlaps one is no longer exempt."""
    paths = fields.texts(name)
    exceptions = tuple(path[1:].rstrip("*") for path in paths if path.startswith("!"))
    if exceptions:
        item.report_change(f"the exceptions (!) in its {name} are dropped, with the paths that they overlap")
    return tuple(
        path
        for path in paths
        if not path.startswith(("!", *exceptions)) and not any(text.startswith(path.rstrip("*")) for text in exceptions)
    )


def _read_rule(namespace: SourceNamespace, item: Item, name: str, fields: JSONFields) -> RateLimit:
    corrections = Corrections(namespace, item, "replace")
    fields.ignore("id", "name", "type")
    namespace_path = fields.text("namespace_path")
    prefix = "" if namespace_path == "root" else namespace_path
    with corrections.omit_on_error("path", "is not in a mount that is carried"):
        path = normalize_quota_path(
            namespace.components, prefix + fields.text("mount_path") + fields.text("path_suffix")
        )
    if fields.text("role") and not supports_role_quotas(namespace.components, path):
        raise corrections.build_omission("role", "is not supported for this auth method", "")
    if fields.number("rate") <= 0:
        raise corrections.build_omission("rate")
    if fields.text("path_suffix") and not path.endswith(("*", "/login")):
        corrections.report_difference(limits.EXACT_QUOTA_LISTING)
    is_inheritable = fields.boolean("inheritable")
    group_by = fields.text("group_by") or "ip"
    with corrections.omit_on_error("secondary_rate" if group_by in GROUPINGS else "group_by"):
        secondary_rate = resolve_secondary_rate(group_by, fields.number("rate"), fields.number("secondary_rate"))
    return RateLimit(
        name=name,
        rate=fields.number("rate"),
        path=path,
        role=fields.text("role"),
        interval=fields.seconds("interval") or 1.0,
        block_interval=fields.seconds("block_interval"),
        inheritable=is_inheritable if fields.has("inheritable") else not path,
        group_by=group_by,
        secondary_rate=secondary_rate,
    )
