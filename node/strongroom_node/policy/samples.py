"""Find the rules that give an identity access below a folder, by checking sample paths against its ACL. No I/O.

A *sample path* is a rule's pattern, narrowed to the folder, with a name that no rule has in place of each wildcard.
Every rule that matches a sample also matches the other paths of that pattern and depth. If a rule decides any path, it
therefore decides one of its samples. The ACL makes each decision, and names the deciding rule.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import reduce
from itertools import count
from operator import or_
from typing import Final, NamedTuple

from strongroom_node.policy import capability
from strongroom_node.policy.access import ACCESS_WIDEST_FIRST, Access, decide_operation
from strongroom_node.policy.acl import ACL
from strongroom_node.policy.query import Query, find_permission
from strongroom_node.policy.rules import ResolvedRule
from strongroom_node.sdk.names.canonical import fold_name
from strongroom_node.sdk.request import LISTS, Operation

SEGMENTS_MAX: Final = 256
"""The depth of the deepest sample. A storage key has at most 500 bytes, and so at most 250 segments."""

_BITS_BY_OPERATION: Final = {
    Operation(name): capability.BITS_BY_NAME[name]
    for name in ("read", "list", "scan", "create", "update", "patch", "delete")
}
_MODIFIER_BITS: Final = (capability.SUDO, capability.SUBSCRIBE, capability.RECOVER)
"""The capabilities that are no operation, and that count only beside one."""

_TEMPLATE: Final = re.compile(r"\{\{[^{}]*\}\}")
_PRIVATE_USE_START: Final = 0xE000


class Grant(NamedTuple):
    """What a policy allows on a pattern below the folder. `capabilities` are capability bits."""

    path: str
    policy: str
    access: Access
    capabilities: int


class Sample(NamedTuple):
    """A request to check. If `is_generic`, its path stands for all paths of a wildcard."""

    operation: Operation
    path: str
    is_generic: bool


def narrow_pattern(pattern: str, folder: str) -> str | None:
    """Return the part of a pattern that may match below a folder or list it, or None if there is none.

    This only selects what to check, so it errs towards a match: it ignores case, and a template matches any value.
    """
    if "{{" in pattern:  # a selector can name a group such as `/pay`
        pattern = _TEMPLATE.sub(lambda match: match[0].replace("/", "%2F"), pattern)
    names = folder.split("/")[:-1]
    parts = pattern.split("/")
    for index, (name, part) in enumerate(zip(names, parts, strict=False)):
        is_final_wildcard = index == len(parts) - 1 and part.endswith("*")
        literal = fold_name((part[:-1] if is_final_wildcard else part).partition("{{")[0])
        is_prefix = is_final_wildcard or "{{" in part
        if part != "+" and not (fold_name(name).startswith(literal) if is_prefix else fold_name(name) == literal):
            return None
        if is_final_wildcard:
            return folder + "*"
    return None if len(parts) < len(names) else folder + "/".join(parts[len(names) :])


def _iter_sample_paths(pattern: str, unused_name: str, depth_max: int) -> Iterator[str]:
    """Yield the sample paths of a pattern, without final slashes."""
    path = "/".join(unused_name if part == "+" else part for part in pattern.split("/"))
    if pattern.endswith(("/*", "/+")):  # the wildcard also matches the empty name after a listed folder's slash
        yield path.rpartition("/")[0]
    if not path.endswith("*"):
        yield path.removesuffix("/")
        return
    for extra_depth in range(max(depth_max - path.count("/"), 1) + 1):
        yield path[:-1] + unused_name + f"/{unused_name}" * extra_depth


def select_narrower_access(first: Access, second: Access) -> Access:
    """Return the access of a caller that needs both."""
    return max(first, second, key=ACCESS_WIDEST_FIRST.index)


class GrantCollector:
    """Collects what one ACL allows below a folder, with the widest access for each rule and operation."""

    def __init__(self, acl: ACL, folder: str) -> None:
        """Start without grants."""
        self._acl = acl
        self._folder = folder
        self._decisions: dict[tuple[str, int], tuple[Access, dict[int, tuple[str, ...]]]] = {}
        """The access and the permission's granting policies, by deciding pattern and capability."""

    def iter_samples(
        self, rules: Sequence[ResolvedRule], route_patterns: Iterable[str], omitted_policy: str = ""
    ) -> Iterator[Sample]:
        """Yield the requests to check for rules with rendered templates, and for further patterns.

        The rules of `omitted_policy` still override others, but get no samples of their own.
        """
        bits_by_pattern: dict[str, int] = {}
        for _, pattern, rule in rules:
            bits_by_pattern[pattern] = bits_by_pattern.get(pattern, 0) | rule.capabilities
        text = "".join(bits_by_pattern)
        unused_name = next(name for name in map(chr, count(_PRIVATE_USE_START)) if name not in text)
        depth_max = min(SEGMENTS_MAX, max((pattern.count("/") for pattern in bits_by_pattern), default=0) + 1)
        all_bits = reduce(or_, bits_by_pattern.values(), 0)
        reported = {pattern: bits_by_pattern[pattern] for policy, pattern, _ in rules if policy != omitted_policy}
        for pattern, bits in (reported | dict.fromkeys(route_patterns, all_bits)).items():
            narrowed = narrow_pattern(pattern, self._folder)
            stems = [] if narrowed is None else list(_iter_sample_paths(narrowed, unused_name, depth_max))
            for operation, bit in _BITS_BY_OPERATION.items():
                # Any rule can let another decide a listing, by overriding a `deny` of the path without its slash.
                for stem in stems if bit & (all_bits if operation in LISTS else bits) else ():
                    if self._is_allowed(pattern, bit):
                        break
                    path = stem + "/" if operation in LISTS else stem
                    if path.startswith(self._folder) and "//" not in f"/{stem}/":  # no request has an empty segment
                        yield Sample(operation, path, unused_name in path)

    def _is_allowed(self, pattern: str, bit: int) -> bool:
        known = self._decisions.get((pattern, bit))
        return known is not None and known[0] is Access.ALLOWED

    def add_sample(self, query: Query, access_max: Access = Access.ALLOWED) -> None:
        """Check a routed sample, and credit the result to the rule that decides it.

        `access_max` is what the policies of another namespace leave of the access.
        """
        operation = query.operations[0]
        bit = capability.REQUIRED[operation]
        permission = find_permission(self._acl, query)
        if permission is None:
            return
        known = self._decisions.get((permission.pattern, bit))
        access = decide_operation(self._acl, query, operation)
        access = access and select_narrower_access(access, access_max)
        if access is not None and (known is None or select_narrower_access(access, known[0]) is known[0]):
            self._decisions[permission.pattern, bit] = access, permission.grants

    def list_grants(self) -> list[Grant]:
        """Return one grant for each pattern, policy and kind of access."""
        bits_by_key: dict[tuple[str, str, Access], int] = {}
        for (pattern, bit), (access, policies_by_bit) in self._decisions.items():
            path = narrow_pattern(pattern, self._folder) or pattern
            for policy in policies_by_bit[bit]:
                modifiers = sum(each for each in _MODIFIER_BITS if policy in policies_by_bit.get(each, ()))
                bits_by_key[path, policy, access] = bits_by_key.get((path, policy, access), 0) | bit | modifiers
        return [Grant(*key, bits) for key, bits in bits_by_key.items()]


def list_templated_grants(rules: Iterable[ResolvedRule], folder: str) -> list[Grant]:
    """Return what templated rules may allow a role, whose callers each have their own values."""
    return [
        Grant(path, policy, Access.TEMPLATED, rule.capabilities)
        for policy, pattern, rule in rules
        if rule.is_templated and rule.capabilities and not rule.capabilities & capability.DENY
        if (path := narrow_pattern(pattern, folder))
    ]
