"""Memoization within a budget in bytes, for pure functions whose arguments a tenant can make large.

`functools.lru_cache` counts entries, so it suits only arguments of a small, fixed size.
"""

from collections.abc import Callable
from functools import wraps
from typing import Final

from strongroom_node.process import memo_budget
from strongroom_node.sdk.namespace import get_tenant_id

RESULTS_BYTES_MAX: Final = memo_budget.RESULTS_BYTES_MAX
"""The memory budget that all memoized functions share."""

_ENTRY_BYTES: Final = 1000
_BYTES_PER_CHARACTER: Final = 16
"""Estimated memory of a result, such as a parsed form or an index, per character of its arguments' `repr`."""


def memoize[*Arguments, T](function: Callable[[*Arguments], T]) -> Callable[[*Arguments], T]:
    """Cache a function's results by its positional arguments. Callers must not modify a result."""
    results: dict[tuple[*Arguments], T] = {}

    @wraps(function)
    def call(*arguments: *Arguments) -> T:
        try:
            return results[arguments]
        except KeyError:
            pass
        result = function(*arguments)
        size_bytes = _ENTRY_BYTES + _BYTES_PER_CHARACTER * len(repr(arguments))
        with memo_budget.lock:
            memo_budget.budget.put(results, arguments, result, size_bytes, get_tenant_id())
        return result

    return call
