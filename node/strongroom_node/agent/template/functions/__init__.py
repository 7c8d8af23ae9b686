"""The functions of the agent's templates. docs/reference/templates.md describes each one."""

from typing import Final

from strongroom_node.agent.template.functions.external import EXTERNAL_FUNCTIONS
from strongroom_node.gotemplate import BUILTINS, Function

PURE_FUNCTIONS: Final[dict[str, Function]] = {
    **BUILTINS,
}
FUNCTION_NAMES: Final = frozenset({*PURE_FUNCTIONS, *EXTERNAL_FUNCTIONS})
