"""Order and limit a list of problems, and encode a node's list for its echo. No I/O."""

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from msgspec import DecodeError, msgpack
from msgspec.structs import replace

from strongroom_node.problems.declared import TYPES_BY_CODE
from strongroom_node.problems.problem import SEVERITIES, Problem

PROBLEMS_PER_CODE_MAX: Final = 50
"""More than the nodes of any cluster. A thousand mounts with one problem must not bury the others."""

_POSITIONS: Final = {code: position for position, code in enumerate(TYPES_BY_CODE)}
_decode_problems: Final = msgpack.Decoder(list[Problem]).decode


def order_problems(problems: Iterable[Problem]) -> list[Problem]:
    """Sort by severity, with tenants' mounts last, and in the declared order. But put each cause before its effects."""
    groups: defaultdict[str, list[Problem]] = defaultdict(list)
    for problem in sorted(problems, key=_build_sort_key):
        groups[problem.code].append(problem)
    by_code = {code: _truncate(group) for code, group in groups.items()}
    ordered: dict[Problem, None] = {}

    def add(effect: Problem) -> None:
        if effect in ordered:
            return
        for code in TYPES_BY_CODE[effect.code].causes if effect.code in TYPES_BY_CODE else ():
            for cause in by_code.get(code, ()):
                if not (cause.node and effect.node) or cause.node == effect.node:
                    add(cause)
        ordered[effect] = None

    for problem in sorted((problem for group in by_code.values() for problem in group), key=_build_sort_key):
        add(problem)
    return list(ordered)


def _build_sort_key(problem: Problem) -> tuple[int, bool, int, str, float, str, str]:
    position = _POSITIONS.get(problem.code, 0)  # a later version may know more codes
    rank = SEVERITIES.index(problem.severity), problem.is_tenant and not problem.node, position
    return *rank, problem.node, problem.since, problem.mount, problem.subject


def _truncate(group: list[Problem]) -> list[Problem]:
    omitted_count = len(group) - PROBLEMS_PER_CODE_MAX
    if omitted_count <= 0:
        return group
    *listed, last = group[:PROBLEMS_PER_CODE_MAX]
    return [*listed, replace(last, summary=f"{last.summary} (and {omitted_count} more with this code)")]


def encode_problems(problems: list[Problem]) -> bytes:
    """Encode a node's problems for its echo."""
    return msgpack.encode(order_problems(problems))


def decode_problems(node_id: str, packed: bytes) -> list[Problem] | None:
    """Decode the problems in a node's echo, which can concern only that node. Return None if they are invalid."""
    try:
        return [replace(problem, node=node_id) for problem in _decode_problems(packed)]
    except DecodeError:
        return None
