"""Values that are computed when a request runs: `{ eval_source = "...", eval_type = "..." }`. No I/O."""

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_node.config import values
from strongroom_node.config.report import NoticeCollector, SourceLocation, suggest_name
from strongroom_node.hcl import HCLError, ListValue, Literal, ObjectValue, Value

_PARAMETERS: Final[Mapping[str, tuple[tuple[str, ...], tuple[str, ...]]]] = {
    "env": (("env_var",), ("require_present",)),
    "file": (("path",), ()),
    "request": (("initialize_name", "request_name"), ("field_selector",)),
    "response": (("initialize_name", "response_name"), ("field_selector",)),
    "template": (("template",), ("data",)),
    "cel": (("expression",), ("variables",)),
}
"""The required and the optional parameters of each source. The required ones are strings."""

_BOOLEANS: Final = {
    **dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True),
    **dict.fromkeys(("", "0", "f", "F", "false", "False", "FALSE"), False),
}


@dataclass(frozen=True, slots=True)
class ValueSource:
    """A computed value: where it comes from (`kind`), and the type that it is converted to."""

    kind: str
    type_name: str
    parameters: Mapping[str, Any] = field(repr=False)
    location: SourceLocation = field(compare=False)

    @property
    def request_key(self) -> tuple[str, str]:
        """Return the names of the stanza and the request that a `request` or `response` source refers to."""
        return self.parameters["initialize_name"], self.parameters[f"{self.kind}_name"]


def decode_value(value: Value, collector: NoticeCollector) -> Any:
    """Convert an HCL value to scalars, lists, dicts and `ValueSource`s. Raises HCLError."""
    if isinstance(value, Literal):
        return value.value
    if isinstance(value, ListValue):
        return [decode_value(element, collector) for element in value.items]
    if value.find_all("eval_source") or value.find_all("eval_type"):
        return _decode_source(value, collector)
    decoded: dict[str, Any] = {}
    for item in value.items:
        target = decoded
        for key in item.keys[:-1]:
            target = target.setdefault(key.text, {})
            if not isinstance(target, dict):
                raise HCLError(key.position, f"{key.text} is set twice")
        name = item.keys[-1].text
        if name in target:
            raise HCLError(item.position, f"{name} is set twice")
        target[name] = decode_value(item.value, collector)
    return decoded


def require_known_keys(block: ObjectValue, names: Collection[str]) -> None:
    """Raise HCLError for an unknown key. A warning is not enough, because the requests run only once."""
    for item in block.items:
        if item.name not in names:
            hint = suggest_name(item, names) or f"valid fields: {', '.join(names)}"
            raise HCLError(item.position, f"unknown field {item.name}", hint)


def _decode_source(block: ObjectValue, collector: NoticeCollector) -> ValueSource:
    kind = _read_choice(block, "eval_source", _PARAMETERS)
    type_name = _read_choice(block, "eval_type", _CONVERTERS)
    required, optional = _PARAMETERS[kind]
    require_known_keys(block, ("eval_source", "eval_type", *required, *optional))
    parameters: dict[str, Any] = {name: _read_required(block, name) for name in required}
    if (value := block.find("require_present")) is not None:
        parameters["require_present"] = values.read_boolean("require_present", value)
    if (value := block.find("data")) is not None:
        if not isinstance(value, ObjectValue):
            raise HCLError(value.position, "data must be a map")
        parameters["data"] = decode_value(value, collector)
    if (value := block.find("field_selector")) is not None:
        steps = [decode_value(step, collector) for step in (value.items if isinstance(value, ListValue) else (value,))]
        if not all(type(step) in {str, int} for step in steps):
            raise HCLError(value.position, "field_selector must be a name, or a list of names and indexes")
        parameters["field_selector"] = steps
    return ValueSource(kind, type_name, parameters, collector.locate(block.position))


def _read_required(block: ObjectValue, name: str) -> str:
    value = block.find(name)
    if value is None:
        raise HCLError(block.position, f"{name} is missing")
    return values.read_string(name, value)


def _read_choice(block: ObjectValue, name: str, choices: Collection[str]) -> str:
    choice = _read_required(block, name)
    if choice not in choices:
        raise HCLError(block.position, f"unknown {name}", f"valid values: {', '.join(choices)}")
    return choice


def iter_sources(value: Any) -> Iterator[ValueSource]:
    """Yield the sources in a decoded value, including those in the data of a template."""
    if isinstance(value, ValueSource):
        yield value
        yield from iter_sources(value.parameters.get("data"))
    elif isinstance(value, dict | list):
        for element in value.values() if isinstance(value, dict) else value:
            yield from iter_sources(element)


def convert_value(value: Any, type_name: str) -> Any:
    """Convert a value to an `eval_type`, as leniently as OpenBao. A ValueError never quotes the value."""
    try:
        return _CONVERTERS[type_name](value)
    except ValueError, TypeError, KeyError, OverflowError:
        raise ValueError(f"the value cannot be converted to {type_name}") from None


def _convert_to_string(value: Any) -> str:
    if isinstance(value, dict | list):
        raise TypeError
    return "" if value is None else str(int(value) if isinstance(value, bool) else value)


def _convert_to_integer(value: Any) -> int:
    if not isinstance(value, str):
        return int(value or 0)
    return int(value, 8) if re.fullmatch(r"[+-]?0\d+", value) else int(value or "0", 0)  # Go reads 010 as octal


def _convert_to_boolean(value: Any) -> bool:
    return _BOOLEANS[value] if isinstance(value, str) else bool(float(value or 0))


def _convert_to_strings(value: Any) -> list[str]:
    if value is None:
        return []
    return [_convert_to_string(element) for element in (value if isinstance(value, list) else [value])]


def _convert_to_map(value: Any) -> dict[str, Any]:
    if value is not None and not isinstance(value, dict):
        raise TypeError
    return value or {}


_CONVERTERS: Final[Mapping[str, Callable[[Any], Any]]] = {
    "string": _convert_to_string,
    "int": _convert_to_integer,
    "float64": lambda value: float(value or 0),
    "bool": _convert_to_boolean,
    "[]string": _convert_to_strings,
    **dict.fromkeys(("map", "map[string]any", "map[string]interface{}"), _convert_to_map),
    **dict.fromkeys(("any", "interface{}"), lambda value: value),
}
