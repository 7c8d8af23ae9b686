"""Reject a restore that would rename a mount or namespace out of a policy's restriction, but not out of its grant."""

from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.policy.mistakes.renames import find_granted_path, list_escaped_paths
from strongroom_node.policy.store import PolicyStore
from strongroom_node.restore.placement import LATER_SUFFIX, RESTORED_SUFFIX
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NotFound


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
                    escape = await _find_escape(runtime.components.policies, *paths)
                if escape:
                    restricting, granting = (namespace.path + name for name in escape)
                    raise BadRequest(
                        f"the snapshot was not restored: two mounts or namespaces need the path {old_path}, and at "
                        f'{new_path} the policy "{granting}" would grant what "{restricting}" restricts now. First '
                        f"move or delete the current {old_path}"
                    )


async def _find_escape(policies: PolicyStore, old_path: str, new_path: str) -> tuple[str, str] | None:
    """Return a policy whose restriction ends at the new path, and one that grants it. A token may have any two."""
    names = await policies.list_names()
    stored_policies = [policy async for name in iter_time_sliced(names) if (policy := policies.read(name))]
    escaped_paths: dict[str, str] = {}
    for stored in stored_policies:
        paths = await policies.offload(partial(list_escaped_paths, stored.name, stored.text, old_path, new_path))
        escaped_paths |= dict.fromkeys(paths, stored.name)
    for stored in stored_policies if escaped_paths else ():
        if path := await policies.offload(partial(find_granted_path, stored.name, stored.text, escaped_paths)):
            return escaped_paths[path], stored.name
    return None
