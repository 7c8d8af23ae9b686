"""Reject a restore that would rename a mount or namespace out of a policy's restriction, but not out of its grant."""

from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import PolicyInvalid, parse_policy
from strongroom_node.policy.store import PolicyStore, StoredPolicy
from strongroom_node.restore.placement import LATER_SUFFIX, RESTORED_SUFFIX
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.request import Operation


async def require_kept_restrictions(restored: NamespaceTree, renames: Iterable[str]) -> None:
    """Raise BadRequest if a path that the restore has chosen escapes a restriction. `renames` are the report's."""
    for rename in sorted(renames):
        old_path, _, new_path = rename.partition(" -> ")
        if not new_path.endswith("/") or not any(f"{each}/" in new_path for each in (LATER_SUFFIX, RESTORED_SUFFIX)):
            continue
        with suppress(NotFound):  # its namespace is being deleted
            lineage, _ = restored.store.resolve("", new_path)
            for namespace in (each for each in lineage.chain if old_path.startswith(each.path)):
                paths = (old_path.removeprefix(namespace.path), new_path.removeprefix(namespace.path))
                with restored.keep_open(namespace.id) as runtime:
                    name = await _find_escaped_policy(runtime.components.policies, *paths)
                if name:
                    raise BadRequest(
                        f"the snapshot was not restored: two mounts or namespaces need the path {old_path}, and at "
                        f'{new_path} the policy "{namespace.path}{name}" would grant what it restricts now. First move '
                        f"or delete the current {old_path}"
                    )


async def _find_escaped_policy(policies: PolicyStore, old_path: str, new_path: str) -> str:
    async for name in iter_time_sliced(await policies.list_names()):
        stored = policies.read(name)
        if stored is not None and await policies.offload(partial(_is_escaped, stored, old_path, new_path)):
            return name
    return ""


def _is_escaped(stored: StoredPolicy, old_path: str, new_path: str) -> bool:
    try:
        policy = parse_policy(stored.name, stored.text)
        patterns = [rule.path for rule in policy.rules if rule.is_limiting and rule.path.startswith(old_path)]
        acl = compile_policies([policy] if patterns else [])
    except PolicyInvalid:  # it grants nothing
        return False
    # As in `is_inside`, a pattern serves as a path.
    permissions = (acl.find_permission(Operation.READ, new_path + each.removeprefix(old_path)) for each in patterns)
    return any(each is not None and each.grants and not each.is_restricting for each in permissions)
