"""Find the other paths that a policy's restrictions cover here, but would not cover in the target. No I/O."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from strongroom_node.handback.converters.policies.patterns import build_example, intersect
from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL
from strongroom_node.policy.query import Query, find_blocking_equivalent, find_permission
from strongroom_node.policy.rules import PathRule
from strongroom_node.policy.table import RuleTable
from strongroom_node.policy.visibility import WILDCARD_ONLY_NAME
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation
from strongroom_node.system import paths as system
from strongroom_node.takeover.policy_comparison.added_routes import build_query, list_declarations

_OPENBAO_ENGINES: Final = ("kv", "pki", "ssh", "transit")
_OPENBAO_SYSTEM_ROUTES: Final = ("generate-root", "rotate")


def list_openbao_routes(mounts: Iterable[Mount]) -> list[Query]:
    """List the operations of the routes that Vault lacks and OpenBao may have, with their equivalent requests."""
    return [
        build_query(mount, declaration, operation)
        for mount in mounts
        for declaration in _list_openbao_declarations(mount)
        if declaration.equivalents and declaration.needs_policy
        for operation in declaration.handlers
        if operation is not Operation.CREATE or declaration.exists
    ]


def _list_openbao_declarations(mount: Mount) -> Iterable[Path]:
    if mount.path == "sys/":
        return (declaration for declaration in system.PATHS if declaration.pattern.startswith(_OPENBAO_SYSTEM_ROUTES))
    if mount.type not in _OPENBAO_ENGINES:
        return ()
    return list_declarations(mount)


def iter_restricted_routes(rules: Sequence[PathRule], routes: Sequence[Query]) -> Iterator[str]:
    """Yield the patterns of OpenBao's routes that the rules block only through an equivalent request.

    See docs/design/access.md#authorization.
    """
    acl = ACL(RuleTable(("", rule.path, rule) for rule in rules))  # a template stays in the path, as its own name
    for route in routes:
        for name in _list_names(rules, route):
            example = build_example(name)
            equivalents = tuple(_fill(equivalent, example) for equivalent in route.equivalents)
            if _is_blocked(acl, replace(_fill(route, example), equivalents=equivalents)):
                head, placeholder, tail = route.path.rstrip("/").partition(WILDCARD_ONLY_NAME)
                tail = tail.replace(WILDCARD_ONLY_NAME, "+")
                pattern = head + ("+" if tail and name.endswith("*") else name) + tail if placeholder else head
                yield pattern
                if route.path.endswith("/") and not pattern.endswith("*"):
                    yield pattern.rstrip("/") + "/"


def _list_names(rules: Sequence[PathRule], route: Query) -> list[str]:
    """Return the patterns that the rules put in the position of the equivalents' first placeholder."""
    names = {"*"}
    for equivalent in route.equivalents:
        head, placeholder, tail = equivalent.path.partition(WILDCARD_ONLY_NAME)
        for rule in rules if placeholder else ():
            if (overlap := intersect(head + "*", rule.path)) and (name := overlap[len(head) :]):
                names.add(name.partition("/")[0] if tail.strip("/") else name.rstrip("/"))
    return sorted(names)


def _fill(query: Query, name: str) -> Query:
    return replace(query, path=query.path.replace(WILDCARD_ONLY_NAME, name, 1))


def _is_blocked(acl: ACL, route: Query) -> bool:
    if _is_denied(acl, route):
        return False  # the target denies it too
    # A denial also blocks what another policy grants, so it counts even without a rule for the route.
    is_denied = any(_is_denied(acl, equivalent) for equivalent in route.equivalents)
    own = find_permission(acl, route)
    is_granted = own is not None and bool(own.bits & capability.REQUIRED[route.operations[0]])
    return is_denied or (is_granted and find_blocking_equivalent(acl, route, route.operations[0]) is not None)


def _is_denied(acl: ACL, query: Query) -> bool:
    permission = find_permission(acl, query)
    return permission is not None and bool(permission.bits & capability.DENY)
