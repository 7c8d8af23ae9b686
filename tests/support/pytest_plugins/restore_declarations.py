"""A pytest plugin that checks in every in-process test that a built-in mount's `RestoreRules` cover what it writes.

A restore leaves an undeclared record as it is, so a new kind of role or setting would silently never be restored.
"""

import sys
from collections.abc import Mapping

import pytest
from support.pytest_plugins import request_observer

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry
from strongroom_node.identity.mount_aliases import BACKUP_PREFIX
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_storage.entry import NAMESPACE_PREFIX
lazy from strongroom_node.engines import identity

_OIDC_PREFIX = "oidc/"
_PLUMBING = ("strongroom_storage.", "support.pytest_plugins.", "contextlib")

_mounts: dict[str, Mount] = {}
"""The mounts whose storage prefixes were computed, by prefix. That includes those of a takeover."""


def find_rules(mount: Mount) -> RestoreRules | None:
    """Return the rules of a built-in type, and None for any other."""
    if mount.is_external:
        return None
    if mount.is_auth:
        return auth_registry.load_auth_method(mount.type).restore if mount.type in auth_registry.BUILTIN else None
    name = engine_registry.LEGACY_TYPES.get(mount.type, mount.type)
    return engine_registry.load_engine_type(name).restore if name in engine_registry.BUILTIN else None


def describe_violation(full_key: str) -> str:
    """Describe a key that its mount's rules do not cover, or return ""."""
    key = full_key.split("/", 2)[-1] if full_key.startswith(NAMESPACE_PREFIX) else full_key
    if key.startswith(_OIDC_PREFIX):
        owner, prefix, rules = "identity/oidc/", _OIDC_PREFIX, identity._OIDC_RESTORE_RULES
    elif (mount := _mounts.get(prefix := key[: key.find("/", key.find("/") + 1) + 1])) is not None:
        owner, rules = f"a mount of type {mount.type}", find_rules(mount)
    else:
        return ""
    key = key.removeprefix(prefix)
    if rules is None or key.startswith(BACKUP_PREFIX) or rules.is_declared(key):
        return ""
    return f"{owner} wrote {key}, which its RestoreRules do not declare"


def _is_written_by_product() -> bool:
    """Return False if the transaction is a test's own, which may plant any key."""
    frame = sys._getframe()
    while (module := frame.f_globals["__name__"]).startswith(_PLUMBING):
        frame = frame.f_back
    return module.startswith("strongroom_node.")


def check_writes(writes: Mapping[bytes, bytes | None]) -> None:
    for key, value in writes.items():
        if value is not None and (message := describe_violation(key.decode())) and _is_written_by_product():
            request_observer.report_violation(message)


def pytest_configure(config: pytest.Config) -> None:
    compute_prefix = Mount.storage_prefix.fget

    def record_prefix(mount: Mount) -> str:
        prefix = compute_prefix(mount)
        _mounts[prefix] = mount
        return prefix

    patch = pytest.MonkeyPatch()
    patch.setattr(Mount, "storage_prefix", property(record_prefix))
    config.add_cleanup(patch.undo)
    request_observer.write_listeners.append(check_writes)
