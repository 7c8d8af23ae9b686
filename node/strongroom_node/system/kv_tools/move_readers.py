"""Find the policies that gain or lose `read` on the secrets of a move or copy, for its dry run."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL, compile_policies
from strongroom_node.policy.visibility import Visibility, get_folder
from strongroom_node.sdk.request import Operation
from strongroom_node.system.kv_tools.location import KVCaller, KVLocation
from strongroom_node.system.policy_parsing import parse_policies, run_in_thread_if_large

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

COMPARISONS_MAX: Final = 2_000_000
"""Limit on relevant policies multiplied by secrets. It takes about 5 s if no two secrets share a folder."""


@dataclass(slots=True)
class _PolicyAccessChange:
    """A policy, with the numbers of secrets that it can read only at the target, and only at the source."""

    name: str
    acl: ACL
    gains: int = 0
    losses: int = 0
    uniform_folder: str | None = None
    """The latest source folder whose secrets all have the same `change`."""
    change: int = 0

    def add_secret(self, source_path: str, target_path: str) -> None:
        """Count one secret by its API paths."""
        folder = get_folder(source_path)
        if folder != self.uniform_folder:
            self.change = self._may_read(target_path) - self._may_read(source_path)
            is_uniform = self.acl.is_uniform(folder) and self.acl.is_uniform(get_folder(target_path))
            self.uniform_folder = folder if is_uniform else None
        self.gains += self.change > 0
        self.losses += self.change < 0

    def _may_read(self, path: str) -> bool:
        return bool(self.acl.check(Operation.READ, path).capability_bits & capability.REQUIRED[Operation.READ])


async def compare_readers(
    engine: "SystemEngine", caller: KVCaller, source: KVLocation, target: KVLocation, *, is_copy: bool
) -> list[dict[str, Any]] | None:
    """Return the policies whose access changes, each evaluated alone and without an identity.

    Return None if the work exceeds COMPARISONS_MAX, or if the caller may not use `sys/who`, which shows the same.
    """
    decision = caller.acl.check(Operation.UPDATE, "sys/who")
    if not (decision.allowed and decision.sudo):
        return None
    source_prefix, target_prefix = source.build_api_path("data", ""), target.build_api_path("data", target.name)
    readers = await _load_readers(engine, (get_folder(source_prefix + source.name), get_folder(target_prefix)))
    visibility, count = source.create_filter(caller.acl), 0

    def compare() -> Iterator[None]:
        nonlocal count
        for name in source.iter_names():
            yield
            if (count := count + len(readers)) > COMPARISONS_MAX:
                return
            # Only after a cursor can a secret be hidden; otherwise the move has failed.
            if source.is_folder and visibility.check(name) is Visibility.HIDDEN:
                continue
            paths = source_prefix + name, target_prefix + name[len(source.name) :]
            for reader in readers:
                reader.add_secret(*paths)
                yield

    if readers:
        await engine.scans.run_steps(compare())
    if count > COMPARISONS_MAX:
        return None
    changes = [
        {"name": reader.name, "gains": reader.gains, "losses": 0 if is_copy else reader.losses} for reader in readers
    ]
    return [change for change in changes if change["gains"] or change["losses"]]


async def _load_readers(engine: "SystemEngine", folders: tuple[str, str]) -> list[_PolicyAccessChange]:
    """Compile the policies that may grant something below one of the folders. This bypasses the ACL cache."""
    components, readers = engine.components, []
    for name in components.policies.list_names():
        await engine.scans.yield_to_others()
        policies = await parse_policies(engine, components.policies.load_policies((name,)))
        acl = await run_in_thread_if_large(engine, policies, compile_policies, policies, components.now())
        if not acl.is_root and any(map(acl.may_grant_below, folders)):
            readers.append(_PolicyAccessChange(name, acl))
    return readers
