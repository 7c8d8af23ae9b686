"""Rate limit quotas and their configuration."""

import re
from typing import Final

from strongroom_node.differences import limits
from strongroom_node.handback.context import Handback, HandbackMount, HandbackNamespace
from strongroom_node.handback.converters.identity.references import qualify_ids
from strongroom_node.handback.converters.route_names import report_unroutable_name
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.quotas.bucket import RateLimit, RateLimits
from strongroom_node.quotas.store import QuotaConfig
from strongroom_node.takeover.converters.core.quotas import list_exact_exemptions
from strongroom_node.takeover.errors import Obsolete, Omitted
from strongroom_node.takeover.policy_comparison.routes import RouteIndex
from strongroom_storage.crypto.entropy import random_uuid

_CONFIG: Final = Layout(
    QuotaConfig,
    copied="enable_rate_limit_audit_logging enable_rate_limit_response_headers rate_limit_exempt_paths "
    "absolute_rate_limit_exempt_paths",
)
_RULE: Final = Layout(
    RateLimit,
    copied="name rate role inheritable",
    durations="interval block_interval",
    custom="path group_by secondary_rate",
)
_RULE_PREFIX: Final = "sys/quota/rate-limit/"
_CASE_INSENSITIVE_NAME: Final = re.compile(
    r"((approle|cert|jwt|kubernetes|ldap|oidc|userpass)/(certs|crls|groups|login|role|users)"
    r"|identity/(entity|group)/name|system/(policy|policies/acl))/[^*]"
)
"""Matches a mount's type and a path below it that contains part of a name whose case the target ignores."""


def convert_quotas(namespace: HandbackNamespace) -> None:
    """Convert all quotas, which only the root namespace stores."""
    if record := namespace.get("sys/quota/config"):
        with namespace.item("sys/quotas/config") as item:
            config = item.decode(record, _CONFIG)
            if paths := list_exact_exemptions(config):
                namespace.handback.report_difference(limits.EXEMPT_PREFIX, item, paths=", ".join(paths))
            item.put("sys/quotas/config", _CONFIG.encode(config))
            # Without this record, the target replaces the exempt paths with its defaults.
            item.put("sys/quotas/default_rate_limit_exempt_paths_toggle", b"true")
    all_rules = RateLimits(_RULE.decode(record.peek()) for record in namespace.scan(_RULE_PREFIX))
    for record in namespace.scan(_RULE_PREFIX):
        path = f"sys/quotas/rate-limit/{record.name}"
        with namespace.item(path, "quotas") as item:
            rule = item.decode(record, _RULE)
            report_unroutable_name(namespace.handback, item, record.name)
            scope = _encode_scope(namespace.handback, item, rule, all_rules)
            if rule.group_by != "ip":
                namespace.handback.report_difference(limits.QUOTA_GROUPING, item, group_by=rule.group_by)
            item.put(path, _RULE.encode(rule) | scope | {"id": random_uuid(), "type": "rate-limit"})
    namespace.discard("sys/quota/changes")


def _encode_scope(handback: Handback, item: HandbackItem, rule: RateLimit, all_rules: RateLimits) -> dict[str, str]:
    """Return a quota's namespace, mount, and suffix or role. Raises Obsolete if it limits no mount that returns.

    No two quotas may get the same scope: the target would fail the requests that they match.
    """
    namespaces = (namespace for namespace in handback.namespaces.values() if rule.path.startswith(namespace.path))
    namespace = max(namespaces, key=lambda candidate: len(candidate.path))
    scope = {"namespace_path": namespace.path or "root"}
    if rule.path == namespace.path:
        return scope
    mounts = [mount for mount in namespace.mounts.values() if not mount.omission]
    for mount in mounts:
        if rule.path.startswith(mount.path):
            scope["mount_path"] = mount.entry.path
            if rule.role:
                return scope | {"role": _encode_role(mount, item, rule, all_rules)}
            return scope | {"path_suffix": _encode_suffix(mount, item, rule, all_rules)}
    if limited_paths := [mount.path for mount in mounts if rule.rank_match(mount.path) >= 0]:
        handback.report_difference(limits.QUOTA_WITHOUT_MOUNT, item, mounts=", ".join(limited_paths))
    raise Obsolete


def _encode_role(mount: HandbackMount, item: HandbackItem, rule: RateLimit, all_rules: RateLimits) -> str:
    role = rule.role.lower()
    if all_rules.find_most_specific(f"{mount.path}login", role) != rule:
        raise Omitted(f"{mount.handback.product} has only one quota for a role: the one that applies to its login path")
    if (rule.path, rule.role) != (mount.path, role):
        mount.handback.report_difference(limits.QUOTA_ROLE, item)
    if mount.entry.type == "kubernetes":
        mount.handback.report_difference(limits.QUOTA_NAME_CASE, item)
    return role


def _encode_suffix(mount: HandbackMount, item: HandbackItem, rule: RateLimit, all_rules: RateLimits) -> str:
    handback = mount.handback
    suffix = rule.path.removeprefix(mount.path)
    if suffix.endswith("/"):
        if all_rules.find_most_specific(f"{rule.path}\0") != rule:  # a name that no deeper quota matches
            raise Omitted("another quota, whose path ends with *, already takes precedence below its folder")
        suffix += "*"
        handback.report_difference(limits.FOLDER_QUOTA, item)
    if suffix.endswith("/*"):
        folder = mount.path + suffix.removesuffix("/*")
        if _loses_listing_limit(mount, folder, all_rules):
            handback.report_difference(limits.GLOB_QUOTA_LISTING, item, folder=folder)
    if _CASE_INSENSITIVE_NAME.match(f"{mount.entry.type}/{suffix}"):
        handback.report_difference(limits.QUOTA_NAME_CASE, item)
    return str(qualify_ids(mount.namespace, suffix)) if mount.entry.path == "identity/" else suffix


def _loses_listing_limit(mount: HandbackMount, folder: str, all_rules: RateLimits) -> bool:
    """Return whether a folder can be listed, and lacks the exact quota under which the target counts its listings."""
    rule = all_rules.find_most_specific(folder)
    if rule is not None and rule.path == folder:
        return False
    return bool(RouteIndex([(mount.path, mount.entry)]).list_listing_requests(folder))
