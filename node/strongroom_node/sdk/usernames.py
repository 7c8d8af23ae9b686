"""Username templates, in the subset of Go's template language that usernames need.

    template = UsernameTemplate('{{ printf "v-%s-%s" (.RoleName | truncate 8) (random 20) }}', {"RoleName"})
    name = template.fill({"RoleName": "readonly"}, engine.system.now())

It supports text, fields, variables, pipes, `if` and `with` with `else`, and the functions of `username_functions`.
Parsing finds every error except those that depend on values, so fill a new template once before it is stored.

Source: https://pkg.go.dev/text/template, https://developer.hashicorp.com/vault/docs/concepts/username-templating
"""

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from itertools import count
from typing import Final

import msgspec

from strongroom_node.sdk.username_functions import FUNCTIONS, Given, TemplateInvalid, Value, format_value
from strongroom_storage.crypto.entropy import random_base62

__all__ = ["TemplateInvalid", "UsernameTemplate"]

TEXT_CHARACTERS_MAX: Final = 4096
STEPS_MAX: Final = 100
"""Maximum actions, pipes and parentheses in one template. Real templates have fewer than 20."""

_ACTION: Final = re.compile(r'\{\{((?>(?:"(?:\\.|[^"\\])*"|`[^`]*`|[^"`}]|\}(?!\}))*))\}\}')
_TOKEN: Final = re.compile(
    r'\s*("(?>(?:\\.|[^"\\])*)"|`[^`]*`|-?\d{1,9}(?!\w)|(?:\$?\.)?[A-Za-z_]\w*|\$\w+|:?=|[.()|])'
)
_VARIABLE: Final = re.compile(r"\$\w+")
_DOT: Final = "."
_FUNCTION_NAMES: Final = frozenset({*FUNCTIONS, "and", "or"})
"""`and` and `or` evaluate their arguments lazily, so they are part of the evaluator."""


@dataclass(frozen=True, slots=True)
class _Field:
    name: str


@dataclass(frozen=True, slots=True)
class _Call:
    name: str
    arguments: "tuple[_Node, ...]"


@dataclass(frozen=True, slots=True)
class _If:
    condition: "_Node"
    then: "tuple[_Node, ...]"
    otherwise: "tuple[_Node, ...]"


@dataclass(frozen=True, slots=True)
class _Variable:
    """One declaration of a `$name`, or the dot inside one `with`. Names are resolved while parsing."""

    number: int


@dataclass(frozen=True, slots=True)
class _Assignment:
    variable: _Variable
    value: "_Node"


_Node = Value | _Field | _Call | _If | _Variable | _Assignment


class UsernameTemplate:
    """A parsed and validated username template."""

    def __init__(self, text: str, fields: Collection[str]) -> None:
        """Parse a template that may use these fields. Raises TemplateInvalid."""
        if len(text) > TEXT_CHARACTERS_MAX or sum(map(text.count, ("{{", "(", "|"))) > STEPS_MAX:
            raise TemplateInvalid("the username template is too long")
        self._nodes = _Reader(text, fields).read()

    def fill(self, values: Mapping[str, str], now: float, random: Callable[[int], str] = random_base62) -> str:
        """Render the username for these field values. Raises TemplateInvalid if a function rejects its arguments."""
        return "".join(_render_nodes(self._nodes, _Values(values, Given(now, random), {})))


@dataclass(frozen=True, slots=True)
class _Values:
    fields: Mapping[str, str]
    given: Given
    variables: dict[_Variable, Value]

    def evaluate(self, node: _Node) -> Value:
        match node:
            case _Field(name):
                return self.fields[name]
            case _Variable():
                return self.variables[node]
            case _Assignment(variable, value):
                self.variables[variable] = self.evaluate(value)
                return self.variables[variable]
            case _Call(name, arguments):
                return self._call_function(name, arguments)
            case _If():
                return "".join(_render_nodes(node.then if self.evaluate(node.condition) else node.otherwise, self))
        return node

    def _call_function(self, name: str, arguments: tuple[_Node, ...]) -> Value:
        if name in FUNCTIONS:
            return FUNCTIONS[name](self.given, [self.evaluate(argument) for argument in arguments])
        value: Value = False
        for argument in arguments:
            if bool(value := self.evaluate(argument)) == (name == "or"):
                break
        return value


def _render_nodes(nodes: tuple[_Node, ...], values: _Values) -> Iterator[str]:
    for node in nodes:
        value = values.evaluate(node)
        if not isinstance(node, _Assignment):
            yield format_value(value)


class _Reader:
    """A single-use recursive descent parser for a template."""

    def __init__(self, text: str, fields: Collection[str]) -> None:
        self._fields = fields
        self._pieces = _pieces(text)
        self._tokens: list[str] = []
        self._scope: dict[str, _Variable] = {}
        self._numbers = count()

    def read(self) -> tuple[_Node, ...]:
        nodes, end = self._parse_block()
        if end:
            raise TemplateInvalid(f"unexpected {{{{ {end} }}}} in the username template")
        return nodes

    def _parse_block(self) -> tuple[tuple[_Node, ...], str]:
        """Parse up to the next `else` or `end`. Return the nodes and that keyword, or "" at the end of the text."""
        nodes: list[_Node] = []
        for text, tokens in self._pieces:
            self._tokens = tokens
            word = tokens[-1] if tokens else ""
            if not tokens:
                nodes.append(text)
            elif word in {"else", "end"}:
                self._tokens.pop()
                return tuple(nodes), word
            elif word in {"if", "with"}:
                nodes.append(self._parse_branches())
            else:
                nodes.append(self._parse_action())
        return tuple(nodes), ""

    def _parse_branches(self) -> _If:
        """Parse an `if` or a `with` up to its `end`. A `with` is an `if` that binds the dot in its first branch."""
        keyword, outer_scope = self._tokens.pop(), dict(self._scope)
        condition = self._parse_action()
        condition_scope = dict(self._scope)
        if keyword == "with":
            condition = _Assignment(self._declare_variable(_DOT), condition)
        then, end = self._parse_block()
        self._scope = condition_scope
        otherwise: tuple[_Node, ...] = ()
        if end == "else" and self._tokens[-1:] == [keyword]:
            otherwise, end = (self._parse_branches(),), "end"  # the inner `end` closes both
        elif end == "else" and not self._tokens:
            otherwise, end = self._parse_block()
        if end != "end" or self._tokens:
            raise TemplateInvalid(f"{{{{ {keyword} }}}} in the username template has no {{{{ end }}}}")
        self._scope = outer_scope
        return _If(condition, then, otherwise)

    def _parse_action(self) -> _Node:
        """Parse the rest of an action: a pipeline, which may declare or assign a variable."""
        name = operator = ""
        if len(self._tokens) > 1 and self._tokens[-2] in {":=", "="} and _VARIABLE.fullmatch(self._tokens[-1]):
            name, operator = self._tokens.pop(), self._tokens.pop()
        node = self._parse_pipeline()
        if self._tokens:
            raise self._build_syntax_error()
        if not operator:
            return node
        return _Assignment(self._declare_variable(name) if operator == ":=" else self._resolve_variable(name), node)

    def _declare_variable(self, name: str) -> _Variable:
        self._scope[name] = _Variable(next(self._numbers))
        return self._scope[name]

    def _resolve_variable(self, name: str) -> _Variable:
        if name not in self._scope:
            raise TemplateInvalid(f"{name} is not defined at this place in the username template")
        return self._scope[name]

    def _parse_pipeline(self) -> _Node:
        """Parse commands separated by `|`. Each command receives the previous result as its last argument."""
        node = self._parse_command(())
        while self._tokens[-1:] == ["|"]:
            self._tokens.pop()
            node = self._parse_command((node,))
        return node

    def _parse_command(self, before: tuple[_Node, ...]) -> _Node:
        name = self._tokens[-1] if self._tokens else ""
        if name not in _FUNCTION_NAMES:
            if before:
                raise self._build_syntax_error()
            return self._parse_operand()
        self._tokens.pop()
        arguments: list[_Node] = []
        while self._tokens and self._tokens[-1] not in {"|", ")"}:
            arguments.append(self._parse_operand())
        return _Call(name, (*arguments, *before))

    def _parse_operand(self) -> _Node:
        token = self._tokens[-1] if self._tokens else ""
        if token in {"", "|", ")"}:
            raise self._build_syntax_error()
        if token == "(":
            self._tokens.pop()
            node = self._parse_pipeline()
            if self._tokens[-1:] != [")"]:
                raise self._build_syntax_error()
        elif token in _FUNCTION_NAMES:
            node = _Call(token, ())
        else:
            node = self._value(token)
        self._tokens.pop()
        return node

    def _value(self, token: str) -> Value | _Field | _Variable:
        if token[0] == "`":
            return token[1:-1]
        if token == _DOT or _VARIABLE.fullmatch(token):
            return self._resolve_variable(token)
        if token[0] in ".$":
            name = token.lstrip("$.")
            if name not in self._fields:
                raise TemplateInvalid(
                    f"the username template has no field {token}; it has {_format_field_names(self._fields)}"
                )
            if token[0] == "." and _DOT in self._scope:
                raise TemplateInvalid(f"inside {{{{ with }}}} of the username template, write ${token}")
            return _Field(name)
        if token in {"true", "false"}:
            return token == "true"
        try:
            return msgspec.json.decode(token, type=str | int)
        except msgspec.DecodeError:
            raise self._build_syntax_error() from None

    def _build_syntax_error(self) -> TemplateInvalid:
        if not self._tokens:
            return TemplateInvalid("something is missing in an action of the username template")
        known = ", ".join(sorted(_FUNCTION_NAMES))
        return TemplateInvalid(f"unexpected {self._tokens[-1]} in the username template; its functions are {known}")


def _format_field_names(fields: Collection[str]) -> str:
    return ", ".join(f".{field}" for field in sorted(fields)) or "none"


def _pieces(text: str) -> Iterator[tuple[str, list[str]]]:
    """Yield literal text and each action's reversed tokens. `{{-` and `-}}` trim the adjacent whitespace."""
    at, is_trimmed = 0, False
    for action in _ACTION.finditer(text):
        inside = action[1]
        yield _trim_literal(text[at : action.start()], is_trimmed, inside[:1] == "-" and inside[1:2].isspace())
        is_trimmed = inside[-1:] == "-" and inside[-2:-1].isspace()
        inside = inside.removeprefix("-") if inside[1:2].isspace() else inside
        inside = inside[:-1] if is_trimmed else inside
        if not (inside.strip().startswith("/*") and inside.strip().endswith("*/")):
            yield "", _tokens(inside)
        at = action.end()
    yield _trim_literal(text[at:], is_trimmed, False)


def _trim_literal(text: str, is_start_trimmed: bool, is_end_trimmed: bool) -> tuple[str, list[str]]:
    if "{{" in text:
        raise TemplateInvalid("an action of the username template does not end: }} is missing")
    text = text.lstrip() if is_start_trimmed else text
    return text.rstrip() if is_end_trimmed else text, []


def _tokens(inside: str) -> list[str]:
    found, at = [], 0
    inside = inside.rstrip()
    while at < len(inside):
        token = _TOKEN.match(inside, at)
        if token is None:
            raise TemplateInvalid(f"unexpected {inside[at:].strip()[:20]} in the username template")
        found.append(token[1])
        at = token.end()
    if not found:
        raise TemplateInvalid("an action of the username template is empty")
    return found[::-1]
