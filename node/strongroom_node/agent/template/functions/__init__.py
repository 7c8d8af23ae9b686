"""The functions of the agent's templates. docs/reference/templates.md describes each one."""

from typing import Final

from strongroom_node.agent.template.functions.collections import COLLECTION_FUNCTIONS
from strongroom_node.agent.template.functions.encoding import ENCODING_FUNCTIONS
from strongroom_node.agent.template.functions.external import EXTERNAL_FUNCTIONS
from strongroom_node.agent.template.functions.numbers import NUMBER_FUNCTIONS
from strongroom_node.agent.template.functions.text import TEXT_FUNCTIONS
from strongroom_node.gotemplate import BUILTINS, Function

PURE_FUNCTIONS: Final[dict[str, Function]] = {
    **BUILTINS,
    **COLLECTION_FUNCTIONS,
    **ENCODING_FUNCTIONS,
    **NUMBER_FUNCTIONS,
    **TEXT_FUNCTIONS,
}
FUNCTION_NAMES: Final = frozenset({*PURE_FUNCTIONS, *EXTERNAL_FUNCTIONS})
