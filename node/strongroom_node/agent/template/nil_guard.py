"""The nil guard of the agent's templates: its classes of functions, and its errors."""

from collections.abc import Mapping
from typing import Any, Final

from strongroom_node.agent.template.functions.collections import COLLECTION_FUNCTIONS
from strongroom_node.agent.template.functions.reflection import REFLECTION_FUNCTIONS
from strongroom_node.agent.template.functions.scratch import Scratch
from strongroom_node.gotemplate import NilGuard

_REMEDY: Final = "if it is optional, use if or sprig_default; to print <no value>, set error_on_missing_key = false"


def _explain_missing_key(key: str, mapping: Mapping[Any, Any]) -> str:
    is_kv_v2 = mapping.keys() == {"data", "metadata"}
    hint = "on KV version 2, the keys are in .Data.data" if is_kv_v2 else _REMEDY
    return f"map has no entry for key {key}; {hint}"


NIL_GUARD: Final = NilGuard(
    passing_functions=frozenset(
        {"and", "or", "not", "len", "index", "executeTemplate", "spew_dump", "spew_printf"}
        | {*COLLECTION_FUNCTIONS, *REFLECTION_FUNCTIONS, *Scratch().methods}
    ),
    external_functions=frozenset({"file", "pkiCert", "plugin", "secret", "secrets", "sockaddr", "writeToFile"}),
    explain_missing_key=_explain_missing_key,
    nil_reason=f"the value is nil; {_REMEDY}",
)
