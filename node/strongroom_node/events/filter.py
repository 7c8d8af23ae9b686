"""The `filter` of a subscription: go-bexpr's language over the string fields of an event. No I/O.

expression = term {"or" term}
term       = factor {"and" factor}
factor     = "not" factor | "(" expression ")" | match
match      = field ("==" | "!=" | ["not"] "contains" | ["not"] "matches") value
           | field "is" ["not"] "empty" | value ["not"] "in" field
"""

import json
import re
from collections import deque
from collections.abc import Callable
from typing import Final

from strongroom_node.events.event import Event
from strongroom_node.sdk.errors import BadRequest

FILTER_CHARACTERS_MAX: Final = 1024
DEPTH_MAX: Final = 16

REGEXES_MAX: Final = 4
REGEX_INSTRUCTIONS_MAX: Final = 4096
"""Maximum total size of a filter's compiled regular expressions. Each repetition of `.` or `[^/]` takes 9 instructions.

At worst, RE2 runs each instruction for each byte in about 10 ns: 16 ms for a path of 400 bytes. Ordinary patterns of
this size take 0.1 ms.
"""

_REGEX_BYTES_MAX: Final = 128 << 10

Predicate = Callable[[Event], bool]


def _get_metadata_text(event: Event, name: str) -> str:
    value = event.metadata.get(name)
    return value if isinstance(value, str) else ""


def _get_data_path(event: Event) -> str:
    """Return `data_path`. Vault's events of a deleted KV secret lack it, so a folder's filter would miss them."""
    if (data_path := _get_metadata_text(event, "data_path")) or event.plugin is None or event.plugin.plugin != "kv":
        return data_path
    mount_path = event.plugin.mount_path
    section, _, name = event.path.removeprefix(mount_path).partition("/")
    is_version_path = event.type.startswith("kv-v2/") and section in {"delete", "destroy"}
    return f"{mount_path}data/{name}" if is_version_path else event.path


_FIELDS: Final[dict[str, Callable[[Event], str]]] = {
    "data_path": _get_data_path,
    "event_type": lambda event: event.type,
    "namespace": lambda event: event.namespace,
    "operation": lambda event: _get_metadata_text(event, "operation"),
    "source_plugin_mount": lambda event: "" if event.plugin is None else event.plugin.mount_path,
}

_TOKEN: Final = re.compile(r'\s*([=!]=|[()]|"[^"]*"|`[^`]*`|[\w/.-]+)', re.ASCII)


def parse_filter(text: str) -> Predicate:
    """Compile a filter. Raises BadRequest."""
    if len(text) > FILTER_CHARACTERS_MAX:
        raise _build_error(f"it is longer than {FILTER_CHARACTERS_MAX} characters")
    return _Parser(_split_tokens(text.strip())).parse()


def _build_error(reason: str) -> BadRequest:
    return BadRequest(f"invalid filter: {reason}")


def _split_tokens(text: str) -> deque[str]:
    tokens: deque[str] = deque()
    offset = 0
    while offset < len(text):
        if (match := _TOKEN.match(text, offset)) is None:
            raise _build_error(f"unexpected character or unterminated string after position {offset}")
        tokens.append(match[1])
        offset = match.end()
    return tokens


class _Parser:
    """A recursive descent parser with one method for each rule of the grammar."""

    def __init__(self, tokens: deque[str]) -> None:
        self._tokens = tokens
        self._regex_count = 0
        self._instruction_count = 0

    def parse(self) -> Predicate:
        predicate = self._parse_expression(0)
        if self._tokens:
            raise _build_error(f"unexpected {self._tokens[0]!r}")
        return predicate

    def _accept(self, token: str) -> bool:
        is_next = bool(self._tokens) and self._tokens[0] == token
        if is_next:
            self._tokens.popleft()
        return is_next

    def _pop_token(self, expected: str) -> str:
        if not self._tokens:
            raise _build_error(f"unexpected end of the expression, expected {expected}")
        return self._tokens.popleft()

    def _parse_expression(self, depth: int) -> Predicate:
        terms = [self._parse_term(depth)]
        while self._accept("or"):
            terms.append(self._parse_term(depth))
        return terms[0] if len(terms) == 1 else lambda event: any(term(event) for term in terms)

    def _parse_term(self, depth: int) -> Predicate:
        factors = [self._parse_factor(depth)]
        while self._accept("and"):
            factors.append(self._parse_factor(depth))
        return factors[0] if len(factors) == 1 else lambda event: all(factor(event) for factor in factors)

    def _parse_factor(self, depth: int) -> Predicate:
        if depth > DEPTH_MAX:
            raise _build_error(f"it is nested more than {DEPTH_MAX} levels deep")
        if self._accept("not"):
            operand = self._parse_factor(depth + 1)
            return lambda event: not operand(event)
        if not self._accept("("):
            return self._parse_match()
        predicate = self._parse_expression(depth + 1)
        if not self._accept(")"):
            raise _build_error("unmatched parentheses")
        return predicate

    def _parse_match(self) -> Predicate:
        left = self._pop_token("a field")
        has_is = self._accept("is")
        is_negated = self._accept("not")
        operator = self._pop_token("an operator")
        field, value = left, ""
        if has_is and operator == "empty":
            operator = "=="
        elif not has_is and operator == "in":
            field, operator, value = self._pop_token("a field"), "contains", _parse_value(left)
        elif not has_is and (operator in {"contains", "matches"} or (operator in {"==", "!="} and not is_negated)):
            value = _parse_value(self._pop_token("a value"))
        else:
            raise _build_error(f"unexpected operator {operator!r}")
        get_field, test = _find_field(field), self._build_test(operator, value)
        return lambda event: test(get_field(event)) is not is_negated

    def _build_test(self, operator: str, value: str) -> Callable[[str], bool]:
        if operator == "matches":
            self._regex_count += 1
            if self._regex_count > REGEXES_MAX:
                raise _build_error(f"it has more than {REGEXES_MAX} regular expressions")
            test, instruction_count = _compile_regex(value)
            self._instruction_count += instruction_count
            if self._instruction_count > REGEX_INSTRUCTIONS_MAX:
                raise _build_error(
                    f"its regular expressions are too large: {self._instruction_count} RE2 instructions exceed the "
                    f"limit of {REGEX_INSTRUCTIONS_MAX}; use + or * instead of a counted repetition"
                )
            return test
        if operator == "contains":
            return lambda text: value in text
        return value.__eq__ if operator == "==" else value.__ne__


def _find_field(token: str) -> Callable[[Event], str]:
    """Return the getter of a field, given by its name or as a JSON pointer."""
    get_field = _FIELDS.get(token[2:-1] if token.startswith('"/') else token)
    if get_field is None:
        raise _build_error(f"unknown field {token!r}; the fields are {', '.join(_FIELDS)}")
    return get_field


def _parse_value(token: str) -> str:
    if token in {"(", ")", "==", "!="}:
        raise _build_error(f"expected a value, not {token!r}")
    if token[0] != '"':
        return token.strip("`")
    try:
        return str(json.loads(token, strict=False))
    except ValueError:
        raise _build_error("a string has an invalid escape; use `backquotes` for backslashes") from None


def _compile_regex(pattern: str) -> tuple[Callable[[str], bool], int]:
    """Return a pattern's test and its number of instructions. RE2 has Go's syntax and matches in linear time."""
    import re2  # noqa: PLC0415 -- few servers need it

    from strongroom_node.gotemplate.regex_syntax import translate_unicode_classes  # noqa: PLC0415 -- imports re2

    options = re2.Options()
    options.max_mem, options.log_errors, options.never_capture = _REGEX_BYTES_MAX, False, True
    try:
        regex = re2.compile(translate_unicode_classes(pattern).encode(errors="replace"), options)
    except re2.error:
        raise _build_error(f"the regular expression {pattern!r} is invalid or too large") from None
    return (lambda text: regex.search(text.encode()) is not None), regex.programsize
