"""The functions of username templates: OpenBao's own, and stricter versions of three that Go has built in.

Lengths are in bytes, as in Go and in the limits of external systems. A multibyte character is never split.
"""

import base64
import hashlib
import itertools
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final
from uuid import UUID

from strongroom_node import gotemplate
from strongroom_node.gotemplate.formatting import format_value, sprint
from strongroom_node.gotemplate.signatures import ignores_collection_size
from strongroom_node.gotemplate.times import Time
from strongroom_node.sdk.parsing.globs import matches_any

Value = str | int | bool

VALUE_CHARACTERS_MAX: Final = 4096
"""The longest result of a function. `hex` doubles its input, and a template may apply it repeatedly."""


class TemplateInvalid(ValueError):
    """The template cannot be used; the message says why."""


@dataclass(frozen=True, slots=True)
class FunctionInputs:
    """The inputs of template functions: the time in Unix seconds, and a generator of random alphanumeric strings."""

    now: float
    random: Callable[[int], str]


Function = Callable[[FunctionInputs, Sequence[Value]], Value]


def _create_typed_function(
    name: str, function: Callable[..., Value], *argument_types: type, needs_inputs: bool = False
) -> Function:
    """Wrap a function so that it accepts only arguments of these types."""

    def call(inputs: FunctionInputs, arguments: Sequence[Value]) -> Value:
        if tuple(map(type, arguments)) != argument_types:
            expected = (
                " and ".join({str: "a string", int: "a number"}[argument_type] for argument_type in argument_types)
                or "no arguments"
            )
            raise TemplateInvalid(f"{name} in the username template takes {expected}")
        try:
            value = function(inputs, *arguments) if needs_inputs else function(*arguments)
        except TemplateInvalid:
            raise
        except ValueError:
            raise TemplateInvalid(f"invalid argument for {name} in the username template") from None
        return _check_length(value)

    return call


def _check_length(value: Value) -> Value:
    if isinstance(value, str) and len(value) > VALUE_CHARACTERS_MAX:
        raise TemplateInvalid("a value in the username template is too long")
    return value


def _truncate(length: int, text: str) -> str:
    if length <= 0:
        raise TemplateInvalid(f"max length must be > 0 but was {length}")
    return text.encode()[:length].decode(errors="ignore")


def _truncate_sha256(length: int, text: str) -> str:
    """Return the text if it fits; otherwise truncate it and append 8 hex digits of the hash of the remainder."""
    if length <= 8:
        raise TemplateInvalid(f"max length must be > 8 but was {length}")
    raw = text.encode()
    if len(raw) <= length:
        return text
    return raw[: length - 8].decode(errors="ignore") + hashlib.sha256(raw[length - 8 :]).hexdigest()[:8]


def _generate_random(inputs: FunctionInputs, length: int) -> str:
    if not 0 < length <= VALUE_CHARACTERS_MAX:
        raise ValueError(length)
    return inputs.random(length)


def _generate_uuid(inputs: FunctionInputs) -> str:
    return str(UUID(bytes=hashlib.sha256(inputs.random(22).encode()).digest()[:16], version=4))


def _format_timestamp(inputs: FunctionInputs, layout: str) -> str:
    return Time(round(inputs.now * 1e6) * 1000).format(layout)


_VERB: Final = re.compile(r"%(?:%|(-?\d{0,3}(?:\.\d{1,3})?)([svd])|)")


def _printf(_inputs: FunctionInputs, arguments: Sequence[Value]) -> str:
    """Format `%s`, `%v`, `%d` and `%%`. A mismatch raises, whereas Go would put `%!d(...)` into the username."""
    unused_arguments = list(arguments[1:])

    def format_verb(verb: re.Match[str]) -> str:
        if verb[0] == "%%":
            return "%"
        is_number = verb[2] == "d"
        if not verb[2] or not unused_arguments or (is_number and type(unused_arguments[0]) is not int):
            raise TemplateInvalid("printf in the username template takes %s, %v and %d, each with a matching argument")
        value = unused_arguments.pop(0)
        text = value if is_number else format_value(value)
        return f"%{verb[1]}{'d' if is_number else 's'}" % text

    if not arguments or not isinstance(arguments[0], str):
        raise TemplateInvalid("printf in the username template requires a format string as its first argument")
    formatted = _VERB.sub(format_verb, arguments[0])
    if unused_arguments:
        raise TemplateInvalid("printf in the username template has more arguments than format verbs")
    return str(_check_length(formatted))


def _print(_inputs: FunctionInputs, arguments: Sequence[Value]) -> Value:
    return _check_length(sprint(*arguments))


def _slice(_inputs: FunctionInputs, arguments: Sequence[Value]) -> str:
    match arguments:
        case [str(text), *indexes] if len(indexes) <= 2 and all(type(index) is int for index in indexes):
            raw = text.encode()
            start, end = map(int, (*indexes, *(0, len(raw))[len(indexes) :]))
            if 0 <= start <= end <= len(raw):
                return raw[start:end].decode(errors="ignore")
    raise TemplateInvalid("slice in the username template takes a string and up to two indexes within its bounds")


def bind_functions(inputs: FunctionInputs, calls_max: int) -> dict[str, gotemplate.Function]:
    """Return the functions for one evaluation of a template. `calls_max` limits the calls that have arguments."""
    calls = itertools.count(1)

    def bind(function: Function) -> gotemplate.Function:
        @ignores_collection_size  # these functions limit their own results
        def call(*arguments: Value) -> Value:
            # A call can take milliseconds, so a loop of them would block the event loop for seconds.
            if arguments and next(calls) > calls_max:
                raise TemplateInvalid(f"the username template calls more than {calls_max} functions")
            return function(inputs, arguments)

        return call

    return {**_BUILTINS, **{name: bind(function) for name, function in FUNCTIONS.items()}}


_BUILTINS: Final[dict[str, gotemplate.Function]] = {
    **gotemplate.BUILTINS,
    # Go rejects `ne` with more than two arguments, but earlier releases stored such templates. The same applies to
    # `and` and `or` without arguments.
    "ne": lambda left, right, *_ignored: gotemplate.BUILTINS["ne"](left, right),
    **dict.fromkeys(("and", "or"), lambda *values: bool(values) and values[-1]),
}
FUNCTIONS: Final[dict[str, Function]] = {
    "printf": _printf,
    "print": _print,
    "slice": _slice,
    "random": _create_typed_function("random", _generate_random, int, needs_inputs=True),
    "truncate": _create_typed_function("truncate", _truncate, int, str),
    "truncate_sha256": _create_typed_function("truncate_sha256", _truncate_sha256, int, str),
    "uppercase": _create_typed_function("uppercase", str.upper, str),
    "lowercase": _create_typed_function("lowercase", str.lower, str),
    "replace": _create_typed_function("replace", lambda old, new, text: text.replace(old, new), str, str, str),
    "sha256": _create_typed_function("sha256", lambda text: hashlib.sha256(text.encode()).hexdigest(), str),
    "base64": _create_typed_function("base64", lambda text: base64.b64encode(text.encode()).decode(), str),
    "decode_base64": _create_typed_function(
        "decode_base64", lambda text: base64.b64decode(text, validate=True).decode(), str
    ),
    "hex": _create_typed_function("hex", lambda text: text.encode().hex(), str),
    "decode_hex": _create_typed_function("decode_hex", lambda text: bytes.fromhex(text).decode(), str),
    "unix_time": _create_typed_function("unix_time", lambda inputs: str(int(inputs.now)), needs_inputs=True),
    "unix_time_millis": _create_typed_function(
        "unix_time_millis", lambda inputs: str(int(inputs.now * 1000)), needs_inputs=True
    ),
    "timestamp": _create_typed_function("timestamp", _format_timestamp, str, needs_inputs=True),
    "uuid": _create_typed_function("uuid", _generate_uuid, needs_inputs=True),
    "glob": _create_typed_function("glob", lambda pattern, text: matches_any(text, (pattern,)), str, str),
}
FUNCTION_NAMES: Final = frozenset({*_BUILTINS, *FUNCTIONS})
