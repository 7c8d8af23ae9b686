"""Functions whose result is random, and therefore differs in each evaluation."""

import string
from typing import Final

from strongroom_node.agent.template.functions.context import FunctionContext
from strongroom_node.gotemplate import Function, FunctionError

_ALPHANUMERIC: Final = string.ascii_letters + string.digits


def _choose_integer(context: FunctionContext, low: int, high: int) -> int:
    """Return a random integer from `low` up to but excluding `high`."""
    if high <= low:
        raise FunctionError("invalid argument to Intn")
    return low + context.inputs.random_below(high - low)


def _generate_alphanumeric(context: FunctionContext, length: int) -> str:
    context.budget.spend(max(length, 0))
    return "".join(_ALPHANUMERIC[context.inputs.random_below(len(_ALPHANUMERIC))] for _ in range(length))


def _shuffle(context: FunctionContext, text: str) -> str:
    context.budget.spend(len(text))
    return "".join(sorted(text, key=lambda _: context.inputs.random_below(1 << 64)))


RANDOM_FUNCTIONS: Final[dict[str, Function]] = {
    "sprig_randAlphaNum": _generate_alphanumeric,
    "sprig_randInt": _choose_integer,
    "sprig_shuffle": _shuffle,
}
