"""The functions of the agent's templates. docs/reference/templates.md describes each one."""

from typing import Final

from strongroom_node.agent.template.functions.collections import COLLECTION_FUNCTIONS
from strongroom_node.agent.template.functions.crypto import CRYPTO_FUNCTIONS
from strongroom_node.agent.template.functions.dates import CLOCK_FUNCTIONS, DATE_FUNCTIONS
from strongroom_node.agent.template.functions.encoding import ENCODING_FUNCTIONS
from strongroom_node.agent.template.functions.external import DEPENDENCY_FUNCTIONS
from strongroom_node.agent.template.functions.numbers import NUMBER_FUNCTIONS
from strongroom_node.agent.template.functions.paths import PATH_FUNCTIONS
from strongroom_node.agent.template.functions.patterns import PATTERN_FUNCTIONS
from strongroom_node.agent.template.functions.randomness import RANDOM_FUNCTIONS
from strongroom_node.agent.template.functions.reflection import REFLECTION_FUNCTIONS
from strongroom_node.agent.template.functions.text import TEXT_FUNCTIONS
from strongroom_node.agent.template.functions.versions import VERSION_FUNCTIONS
from strongroom_node.agent.template.functions.words import WORD_FUNCTIONS
from strongroom_node.gotemplate import BUILTINS, Function

PURE_FUNCTIONS: Final[dict[str, Function]] = {
    **BUILTINS,
    **COLLECTION_FUNCTIONS,
    **DATE_FUNCTIONS,
    **ENCODING_FUNCTIONS,
    **NUMBER_FUNCTIONS,
    **PATH_FUNCTIONS,
    **REFLECTION_FUNCTIONS,
    **TEXT_FUNCTIONS,
    **VERSION_FUNCTIONS,
    **WORD_FUNCTIONS,
}
CONTEXT_FUNCTIONS: Final = {**CLOCK_FUNCTIONS, **CRYPTO_FUNCTIONS, **PATTERN_FUNCTIONS, **RANDOM_FUNCTIONS}
"""The functions whose first argument is a `FunctionContext`."""
STATEFUL_FUNCTIONS: Final = {**CONTEXT_FUNCTIONS, **DEPENDENCY_FUNCTIONS}
"""The functions that each evaluation binds to its own state."""
FUNCTION_NAMES: Final = frozenset({*PURE_FUNCTIONS, *STATEFUL_FUNCTIONS})
