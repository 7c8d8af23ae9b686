"""Which functions may get a missing key, and the error for a template that would publish one."""

from typing import Final

from strongroom_node.agent.template.functions.collections import COLLECTION_FUNCTIONS
from strongroom_node.agent.template.functions.reflection import REFLECTION_FUNCTIONS
from strongroom_node.gotemplate import NilGuard
from strongroom_node.gotemplate.values import Missing

_REMEDY: Final = "if it is optional, use if or sprig_default; to print <no value>, set error_on_missing_key = false"


def _explain(missing: Missing | None) -> str:
    if missing is None:
        return f"the value is nil; {_REMEDY}"
    is_kv_v2 = missing.mapping.keys() == {"data", "metadata"}
    hint = "on KV version 2, the keys are in .Data.data" if is_kv_v2 else _REMEDY
    return f"map has no entry for key {missing.key}; {hint}"


NIL_GUARD: Final = NilGuard(
    accepting_functions=frozenset(
        {"eq", "ne", "executeTemplate", "spew_dump", "spew_printf", *COLLECTION_FUNCTIONS, *REFLECTION_FUNCTIONS}
    ),
    printing_functions=frozenset(
        {"html", "js", "print", "printf", "println", "urlquery", "spew_sprintf", "sprig_toString"}
    ),
    explain=_explain,
)
