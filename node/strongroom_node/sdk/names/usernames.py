"""Username templates: Go's template language with the functions of `username_functions`.

    template = UsernameTemplate('{{ printf "v-%s-%s" (.RoleName | truncate 8) (random 20) }}', {"RoleName"})
    name = template.fill({"RoleName": "readonly"}, engine.system.now())

Parsing finds syntax errors and unknown fields, but not errors that depend on values, so fill a new template once
before it is stored.

Source: https://developer.hashicorp.com/vault/docs/concepts/username-templating
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Final

from strongroom_node.gotemplate import EvaluationBudget, Evaluator, MissingKey, Syntax, TemplateError, parse
from strongroom_node.gotemplate.nodes import Action, Block, Node, Pipeline, Selector
from strongroom_node.gotemplate.values import StringMap
from strongroom_node.sdk.names.username_functions import FUNCTION_NAMES, FunctionInputs, TemplateInvalid, bind_functions
from strongroom_storage.crypto.entropy import random_base62

__all__ = ["TemplateInvalid", "UsernameTemplate"]

TEXT_CHARACTERS_MAX: Final = 4096
STEPS_MAX: Final = 100
"""Maximum number of actions, pipes and parentheses in one template. Real templates have fewer than 20.

The same limit applies to the number of function calls in one evaluation.
"""

_EVALUATION_STEPS_MAX: Final = 20_000
"""Maximum steps of one evaluation. Without loops or recursion, a template takes at most four steps per character."""

_OUTPUT_BYTES_MAX: Final = 2 << 20


class UsernameTemplate:
    """A parsed and validated username template."""

    def __init__(self, text: str, fields: Collection[str]) -> None:
        """Parse a template that may use these fields. Raises TemplateInvalid."""
        if len(text) > TEXT_CHARACTERS_MAX or sum(map(text.count, ("{{", "(", "|"))) > STEPS_MAX:
            raise TemplateInvalid("the username template is too long")
        try:
            self._tree = parse(text, FUNCTION_NAMES, syntax=Syntax(is_lenient=True))
        except TemplateError as error:
            raise _translate_error(error) from error
        for selector, is_dot_rebound in _find_fields(self._tree.templates[""], is_dot_rebound=False):
            if selector.names[0] not in fields:
                names = ", ".join(f".{field}" for field in sorted(fields)) or "none"
                raise TemplateInvalid(f"the username template has no field {selector}; available fields: {names}")
            if is_dot_rebound and not selector.base:
                raise TemplateInvalid(f"inside {{{{ with }}}} of the username template, write ${selector}")

    def fill(self, values: Mapping[str, str], now: float, random: Callable[[int], str] = random_base62) -> str:
        """Render the username for these field values. Raises TemplateInvalid if a function rejects its arguments."""
        budget = EvaluationBudget(_EVALUATION_STEPS_MAX, _OUTPUT_BYTES_MAX)
        evaluator = Evaluator(
            self._tree, bind_functions(FunctionInputs(now, random), STEPS_MAX), budget, MissingKey.ERROR
        )
        try:
            return evaluator.render(StringMap(values)).encode().decode()
        except TemplateError as error:
            raise _translate_error(error) from error
        except UnicodeError:
            raise TemplateInvalid("the result of the username template is not valid UTF-8") from None


def _translate_error(error: TemplateError) -> TemplateInvalid:
    is_unknown_function = error.message.startswith("function ")
    hint = f"; available functions: {', '.join(sorted(FUNCTION_NAMES))}" if is_unknown_function else ""
    return TemplateInvalid(f"the username template is invalid at {error.line}:{error.column}: {error.message}{hint}")


def _find_fields(nodes: Iterable[Node], *, is_dot_rebound: bool) -> Iterator[tuple[Selector, bool]]:
    """Yield each `.Name` and `$.Name`, and whether a block around it has rebound the dot."""
    for node in nodes:
        if isinstance(node, Block):
            rebinds_dot = node.keyword != "if" and str(node.pipeline) not in {".", "$"}
            yield from _find_fields(node.body, is_dot_rebound=is_dot_rebound or rebinds_dot)
            yield from _find_fields((node.pipeline, *node.else_body), is_dot_rebound=is_dot_rebound)
        elif isinstance(node, Action):
            yield from _find_fields((node.pipeline,), is_dot_rebound=is_dot_rebound)
        elif isinstance(node, Pipeline):
            for command in node.commands:
                yield from _find_fields(command.operands, is_dot_rebound=is_dot_rebound)
        elif isinstance(node, Selector) and node.names and node.base in {"", "$"}:
            yield node, is_dot_rebound
