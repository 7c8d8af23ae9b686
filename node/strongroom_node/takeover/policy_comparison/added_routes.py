"""Find the routes that a policy's wildcards gain in a takeover, because Vault lacks them. No I/O.

A route adds no access if the policy also allows its equivalent requests. It is then listed only if it needs `sudo`.
"""

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from strongroom_node.engines import identity
from strongroom_node.engines.registry import load_engine_type
from strongroom_node.policy.acl import ACL, compile_policies
from strongroom_node.policy.impact import decide_without_parameters
from strongroom_node.policy.query import Query
from strongroom_node.policy.rules import Policy
from strongroom_node.policy.visibility import WILDCARD_ONLY_NAME
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import LISTS, Operation
from strongroom_node.system import paths as system

_PLACEHOLDER: Final = re.compile(r"\{[^}]+\}")
_GROUPS: Final = frozenset({"events", "external-keys", "import", "seal-change", "sync", "takeover", "undo", "usage"})
"""The prefixes below `sys/` under which Vault's community edition has no route."""


class AddedRoute(NamedTuple):
    """One operation of a route that Vault lacks, with its equivalent requests, and its name in the report."""

    label: str
    query: Query


def list_added_routes(mounts: Iterable[Mount], *, is_root: bool) -> list[AddedRoute]:
    """List the added routes of a namespace's mounts."""
    return [
        AddedRoute(_format_label(mount, declaration), build_query(mount, declaration, operation))
        for mount in mounts
        for declaration in list_declarations(mount)
        if declaration.reaches is not None and declaration.needs_policy
        if is_root or declaration.in_namespaces or mount.path != "sys/"
        for operation in declaration.handlers
        if operation is not Operation.CREATE or declaration.exists
    ]


def list_declarations(mount: Mount) -> Iterable[Path]:
    """List the routes of a built-in secrets engine's mount."""
    if mount.path == "sys/":
        return system.PATHS
    if mount.path == "identity/":
        return identity.PATHS
    if mount.is_auth or mount.is_external:
        return ()
    engine_type = load_engine_type(mount.type)
    return engine_type.paths if engine_type.paths_for is None else engine_type.paths_for(mount)


def _format_label(mount: Mount, declaration: Path) -> str:
    """Name a route by its group, such as `sys/sync`, because `sys/*` gains about a hundred routes."""
    segments = declaration.pattern.partition("/{")[0].split("/")
    return mount.path + "/".join(segments[:1] if mount.path == "sys/" and segments[0] in _GROUPS else segments)


def build_query(mount: Mount, declaration: Path, operation: Operation) -> Query:
    """Build the query for a route and its equivalents, with `WILDCARD_ONLY_NAME` for each placeholder."""

    def fill(pattern: str) -> str:
        return mount.path + _PLACEHOLDER.sub(WILDCARD_ONLY_NAME, pattern)

    equivalents = tuple(
        Query((equivalent.operation,), fill(equivalent.path))
        for equivalent in declaration.equivalents
        if equivalent.restricts(operation)
    )
    path = fill(declaration.pattern) + ("/" if operation in LISTS else "")
    return Query((operation,), path, needs_sudo=declaration.sudo, equivalents=equivalents)


def list_gained_paths(policy: Policy, added_routes: list[AddedRoute]) -> list[str]:
    """Return the labels of the added routes that a policy with wildcard rules allows."""
    patterns = (rule.path for rule in policy.rules if rule.path.endswith("*") or "+" in rule.path)
    prefixes = tuple(pattern.partition("+")[0].removesuffix("*") for pattern in patterns)
    candidates = [added for added in added_routes if added.query.path.startswith(prefixes)]
    if not candidates:
        return []
    acl = compile_policies([policy])
    return sorted({label for label, query in candidates if _is_gained(acl, query)})


def _is_gained(acl: ACL, query: Query) -> bool:
    def is_granted(candidate: Query) -> bool:
        return bool(decide_without_parameters(acl, candidate, candidate.operations[0]))

    return is_granted(query) and (
        query.needs_sudo or not (query.equivalents and all(map(is_granted, query.equivalents)))
    )
