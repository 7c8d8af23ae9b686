"""Find the policies that gain or lose `read` on the secrets of a move or copy, for its dry run."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.policy.acl import ACL, compile_policies
from strongroom_node.policy.impact import decide_without_parameters
from strongroom_node.policy.query import Query
from strongroom_node.policy.visibility import Visibility, get_folder
from strongroom_node.sdk.request import Operation
from strongroom_node.system.kv_tools.location import KVCaller, KVLocation
from strongroom_node.system.policy_parsing import parse_policies, run_in_thread_if_large

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

COMPARISONS_MAX: Final = 2_000_000
"""Maximum number of (policy, secret) pairs to compare. That many take about 5 s if no two secrets share a folder."""


@dataclass(slots=True)
class _PolicyAccessChange:
    """A policy, with the numbers of secrets that it can read only at the target, and only at the source."""

    name: str
    acl: ACL
    gains: int = 0
    losses: int = 0
    cached_folder: str | None = None
    """The source folder for which `access_delta` is cached, because it is the same for all secrets in it."""
    access_delta: int = 0
    """For the latest secret: 1 if the policy gains `read`, -1 if it loses `read`, and otherwise 0."""

    def add_secret(self, source_path: str, target_path: str) -> None:
        """Count one secret by its API paths."""
        folder = get_folder(source_path)
        if folder != self.cached_folder:
            self.access_delta = self._may_read(target_path) - self._may_read(source_path)
            is_uniform = self.acl.has_same_rules_for_children(folder) and self.acl.has_same_rules_for_children(
                get_folder(target_path)
            )
            self.cached_folder = folder if is_uniform else None
        self.gains += self.access_delta > 0
        self.losses += self.access_delta < 0

    def _may_read(self, path: str) -> bool:
        return bool(decide_without_parameters(self.acl, Query((Operation.READ,), path), Operation.READ))


async def list_read_access_changes(
    engine: SystemEngine, caller: KVCaller, source: KVLocation, target: KVLocation, *, is_copy: bool
) -> list[dict[str, Any]] | None:
    """Return the policies whose access changes, each evaluated alone and without an identity.

    Return None if more than COMPARISONS_MAX comparisons are needed. Also return None if the caller may not use
    `sys/who`, because the result reveals the same information as that endpoint: which policies grant access to a path.
    """
    if not caller.is_allowed(Operation.UPDATE, "sys/who"):
        return None
    source_prefix, target_prefix = source.build_api_path("data", ""), target.build_api_path("data", target.name)
    policy_changes = await _load_relevant_policies(
        engine, (get_folder(source_prefix + source.name), get_folder(target_prefix))
    )
    secret_filter, comparison_count = source.create_filter(caller.authorizer), 0

    def compare() -> Iterator[None]:
        nonlocal comparison_count
        for name in source.iter_names():
            yield
            if (comparison_count := comparison_count + len(policy_changes)) > COMPARISONS_MAX:
                return
            # Skip secrets that the caller may not see. Only a request that resumes a batched move can find one here,
            # because such a secret makes the first request of a move fail before this comparison.
            if source.is_folder and secret_filter.check(name) is Visibility.HIDDEN:
                continue
            paths = source_prefix + name, target_prefix + name[len(source.name) :]
            for policy in policy_changes:
                policy.add_secret(*paths)
                yield

    if policy_changes:
        await engine.scans.run_steps(compare())
    if comparison_count > COMPARISONS_MAX:
        return None
    changes = [
        {"name": policy.name, "gains": policy.gains, "losses": 0 if is_copy else policy.losses}
        for policy in policy_changes
    ]
    return [change for change in changes if change["gains"] or change["losses"]]


async def _load_relevant_policies(engine: SystemEngine, folders: tuple[str, str]) -> list[_PolicyAccessChange]:
    """Compile the policies that may grant something below one of the folders. This bypasses the ACL cache."""
    components, policy_changes = engine.components, []
    for name in await components.policies.list_names():
        await engine.scans.yield_to_others()
        policies = await parse_policies(engine, components.policies.load_policies((name,)))
        acl = await run_in_thread_if_large(engine, policies, compile_policies, policies, components.now())
        if not acl.is_root and any(map(acl.may_grant_below, folders)):
            policy_changes.append(_PolicyAccessChange(name, acl))
    return policy_changes
