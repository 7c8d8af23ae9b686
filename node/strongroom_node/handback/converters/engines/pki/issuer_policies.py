"""Require consent for the policies that restrict a caller to some of a mount's issuers.

Here, an `issuer_ref` in the body of a request needs access to that issuer's path. The target does not check this.
"""

from typing import Final

from strongroom_node.differences import engines
from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.handback.converters.policies.patterns import intersect
from strongroom_node.policy import capability
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.rules import PathRule
from strongroom_node.takeover.converters.engines.pki.issuers import has_several_signers
from strongroom_storage.codec import unpack

_DEFAULT_ISSUER_PATHS: Final = ("root/sign-intermediate", "root/sign-self-issued", "sign-verbatim", "sign-verbatim/+")


def check_policies(namespace: HandbackNamespace) -> None:
    """Check a namespace's policies against the mounts with several issuers, in it and below it."""
    mount_paths = [
        mount.path
        for other in namespace.handback.namespaces.values()
        if other.path.startswith(namespace.path)
        for mount in other.mounts.values()
        if mount.entry.type == "pki"
        and not (mount.entry.is_external or mount.omission)
        and has_several_signers(mount.view)
    ]
    for record in namespace.scan("sys/policy/acl/", include_processed=True) if mount_paths else ():
        with namespace.item(f"sys/policies/acl/{record.name}") as item:
            rules = parse_policy(record.name, unpack(record.peek())["text"]).rules
            affected = [
                path
                for path in mount_paths
                if any(_restricts_issuers(rule, path.removeprefix(namespace.path)) for rule in rules)
            ]
            if affected:
                namespace.handback.report_difference(engines.PKI_BODY_ISSUER, item, mounts=", ".join(affected))


def _restricts_issuers(rule: PathRule, mount_path: str) -> bool:
    """Return whether a rule grants only the default issuer's path, or withholds only a named issuer's."""
    is_grant = bool(rule.capabilities & capability.UPDATE) and not rule.is_restriction
    for path in _DEFAULT_ISSUER_PATHS:
        covers_default = intersect(rule.path, mount_path + path) is not None
        covers_named = intersect(rule.path, f"{mount_path}issuer/+/{path.removeprefix('root/')}") is not None
        if covers_default != covers_named and is_grant == covers_default:
            return True
    return False
