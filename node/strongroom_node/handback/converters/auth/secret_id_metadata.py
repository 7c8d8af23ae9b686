"""Require consent for each template that reads the metadata of an AppRole alias.

The target copies a secret ID's metadata to the alias, so it does not matter whether such a secret ID exists yet.
"""

from collections.abc import Iterator
from typing import Final

from strongroom_node.differences import logins
from strongroom_node.differences.alias_templates import find_metadata_accessors
from strongroom_node.engines.identity.oidc import store
from strongroom_node.engines.pki.engine import ROLES as PKI_ROLES
from strongroom_node.engines.ssh.engine import ROLES as SSH_ROLES
from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.identity.mfa.records import METHOD_PREFIX
from strongroom_node.policy.parse import parse_policy
from strongroom_node.takeover.items import RecordRange
from strongroom_node.takeover.records import Outcome
from strongroom_storage.codec import unpack

_ROLE_PREFIXES: Final = {"pki": PKI_ROLES.prefix, "ssh": SSH_ROLES.prefix}


def check_templates(namespace: HandbackNamespace) -> None:
    """Check the items of a namespace that have returned. A template can name a mount of any namespace."""
    handback = namespace.handback
    for path, text in _iter_templated_items(namespace):
        mount_paths = sorted(
            mount.path
            for accessor in find_metadata_accessors(text)
            for other in handback.namespaces.values()
            if (mount := other.mounts_by_accessor.get(accessor)) and mount.entry.type == "approle"
        )
        if mount_paths:
            with namespace.item(path) as item:
                handback.report_difference(logins.SECRET_ID_METADATA, item, mounts=", ".join(mount_paths))


def _iter_templated_items(namespace: HandbackNamespace) -> Iterator[tuple[str, bytes]]:
    """Yield the path of each item that may have templates, and bytes that contain them, such as its MessagePack."""
    for path, packed in _iter_returned(namespace, "sys/policy/acl/", "sys/policies/acl/"):
        if b"aliases" in packed or b"\\" in packed:  # parsing resolves escapes and drops comments
            rules = parse_policy(path, unpack(packed)["text"]).rules
            yield path, "\n".join(rule.path for rule in rules).encode()
    for prefix in (store.ROLES.prefix, store.SCOPES.prefix):
        yield from _iter_returned(namespace, f"oidc/{prefix}", f"identity/oidc/{prefix}")
    yield from _iter_returned(namespace, f"mfa/{METHOD_PREFIX}", "identity/mfa/method/")
    for mount in namespace.mounts.values():
        if mount.entry.type in _ROLE_PREFIXES:
            yield from _iter_returned(mount, _ROLE_PREFIXES[mount.entry.type], f"{mount.entry.path}roles/")


def _iter_returned(section: RecordRange, prefix: str, path: str) -> Iterator[tuple[str, bytes]]:
    for record in section.scan(prefix, include_processed=True):
        if record.outcome is Outcome.CONVERTED:
            yield path + record.name, record.peek()
