"""Find the mounts and namespaces that a restore renames out of a policy's restriction, but not out of its grant."""

from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.policy.mistakes.renames import find_granted_path, list_escaped_paths
from strongroom_node.policy.store import PolicyStore
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import NotFound


class Escape(NamedTuple):
    """A rename after which one policy grants what another one restricted. All four include their namespace's path."""

    old_path: str
    new_path: str
    restricting_policy: str
    granting_policy: str

    def describe(self) -> str:
        """Return the cause, for an error or a warning."""
        return (
            f"a mount or namespace of {self.old_path} would be at {self.new_path}, where the policy "
            f'"{self.granting_policy}" would grant what "{self.restricting_policy}" restricts at its former path'
        )


async def list_escapes(restored: NamespaceTree, renames: Iterable[str]) -> list[Escape]:
    """Check the `renames` of a report: those that resolve a conflict, and the later moves that stay."""
    escapes = []
    for rename in sorted(renames):
        old_path, _, new_path = rename.partition(" -> ")
        if not new_path.endswith("/"):
            continue
        with suppress(NotFound):  # its namespace is being deleted
            lineage, _ = restored.store.resolve("", new_path)
            for namespace in (each for each in lineage.chain if old_path.startswith(each.path)):
                paths = (old_path.removeprefix(namespace.path), new_path.removeprefix(namespace.path))
                with restored.keep_open(namespace.id) as runtime:
                    names = await _find_escape(runtime.components.policies, *paths)
                if names:
                    escapes.append(Escape(old_path, new_path, *(namespace.path + name for name in names)))
    return escapes


async def _find_escape(policies: PolicyStore, old_path: str, new_path: str) -> tuple[str, str] | None:
    """Return a policy whose restriction ends at the new path, and one that grants it. A token may have any two."""
    names = await policies.list_names()
    stored_policies = [policy async for name in iter_time_sliced(names) if (policy := policies.read(name))]
    escaped_paths: dict[str, str] = {}
    for stored in stored_policies:
        paths = await policies.offload(partial(list_escaped_paths, stored.name, stored.text, old_path, new_path))
        escaped_paths |= dict.fromkeys(paths, stored.name)
    for stored in stored_policies if escaped_paths else ():
        find_path = partial(find_granted_path, stored.name, stored.text, new_path, escaped_paths)
        if path := await policies.offload(find_path):
            return escaped_paths[path], stored.name
    return None
