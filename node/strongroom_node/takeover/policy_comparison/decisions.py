"""Decide a request with the same rules, as we do and as Vault or OpenBao does. No I/O."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from strongroom_node.differences.row import Difference
from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL
from strongroom_node.policy.permission import Permission
from strongroom_node.policy.query import Query, find_blocking_equivalent, is_denied, matches_pattern
from strongroom_node.policy.rules import PathRule
from strongroom_node.policy.table import RuleTable
from strongroom_node.sdk.request import LISTS, Operation
from strongroom_node.takeover.policy_comparison.routes import TrialRequest


class RuleSet:
    """The rules of one token, each with its rendered pattern. Conditions are ignored."""

    def __init__(self, rules: Iterable[tuple[str, PathRule]], product: str) -> None:
        self._table = RuleTable(("", pattern, rule) for pattern, rule in rules)
        self._acl = ACL(self._table)
        self._product = product

    def find_their_permission(self, operation: Operation, path: str) -> Permission | None:
        """Return the rule that decides in the other server. A listing's path has no trailing slash.

        For a listing, exact rules come first. Among wildcards, Vault prefers any match without the slash, and OpenBao
        any match with it.
        """
        if operation not in LISTS:
            path = path.lstrip("/")
            match = self._table.match_wildcard(path)
            return self._table.exact.get(path) or (None if match is None else match[1])
        if exact := self._table.exact.get(f"{path}/") or self._table.exact.get(path):
            return exact
        first, second = (f"{path}/", path) if self._product == "OpenBao" else (path, f"{path}/")
        match = self._table.match_wildcard(first) or self._table.match_wildcard(second)
        return None if match is None else match[1]

    def iter_differences(self, request: TrialRequest) -> Iterator[tuple[Difference, str | None]]:
        """Yield the difference that each operation of a request shows, with the pattern that decides there."""
        query = request.query
        acl, path = query.canonicalize_acl(self._acl)
        for operation in query.operations:
            our_path = f"{path.removesuffix('/')}/" if operation in LISTS else path
            ours = acl.find_permission(operation, our_path)
            if request.is_filtered:
                if ours is None or not self._is_secret_withheld(query, ours):
                    continue
                ours = None
            elif query.equivalents and find_blocking_equivalent(acl, replace(query, path=our_path), operation):
                ours = None
            theirs = self.find_their_permission(operation, request.sent_path)
            our_limits = _list_constraints(ours, operation, needs_sudo=query.needs_sudo)
            their_limits = _list_constraints(theirs, operation, needs_sudo=query.needs_sudo)
            if our_limits == their_limits:
                continue
            is_loss = their_limits is None or our_limits == ()
            if difference := request.loss if is_loss else request.gain:
                yield difference, None if theirs is None else theirs.pattern

    def _is_secret_withheld(self, query: Query, listing: Permission) -> bool:
        """Return whether `Authorizer.create_metadata_filter` omits a secret whose metadata the caller cannot read."""
        metadata_path = query.equivalents[0].path
        if self._acl.check(Operation.READ, metadata_path).allowed:
            return False
        folder = "/".join(metadata_path.split("/")[: query.path.count("/") + 1])
        needs_read = matches_pattern(listing.pattern, Operation.LIST, f"{folder}/")
        return needs_read or any(is_denied(self._acl, each) for each in query.equivalents)


def _list_constraints(
    permission: Permission | None, operation: Operation, *, needs_sudo: bool
) -> tuple[object, ...] | None:
    """Return the constraints under which a permission allows an operation, or None if it does not."""
    required = capability.REQUIRED[operation] | capability.SUDO * needs_sudo
    if permission is None or required & ~permission.bits:
        return None
    if not permission.is_constrained(operation):
        return ()
    return permission.page_limit, permission.describe() | {"capabilities": ()}
