"""Compiles a regular expression into instructions. Jumps are relative, so programs can be concatenated and repeated.

Source: https://pkg.go.dev/regexp/syntax
"""

import re
import unicodedata
from collections.abc import Callable
from enum import Enum, auto
from functools import cache
from typing import Any, Final, NamedTuple

from strongroom_node.gotemplate.errors import Excerpt, FunctionError
from strongroom_node.gotemplate.limits import DEPTH_MAX

INSTRUCTIONS_MAX: Final = 100_000
"""Counted repetitions are expanded, so a short pattern can have a long program."""

_REPEAT_MAX: Final = 1000


class Op(Enum):
    """An instruction's operation, and what its argument is."""

    CHARACTER = auto()
    """Consume a character that satisfies a predicate."""
    ASSERT = auto()
    r"""Require `\A`, `\z`, `\b`, `\B`, or the start (`^`) or end (`$`) of a line."""
    SAVE = auto()
    """Record the position in a slot: 2n for the start of group n, and 2n + 1 for its end."""
    SPLIT = auto()
    """Continue at the first of two offsets, or else at the second."""
    JUMP = auto()


Code = list[tuple[Op, Any]]
_Predicate = Callable[[str], bool]


class Program(NamedTuple):
    """The instructions, and each group's name ("" if it has none). Group 0 is the whole match."""

    code: Code
    group_names: list[str]


_ASCII_CLASSES: Final = {
    "alnum": "09AZaz", "alpha": "AZaz", "ascii": "\0\x7f", "blank": "\t\t  ", "cntrl": "\0\x1f\x7f\x7f", "digit": "09",
    "graph": "!~", "lower": "az", "print": " ~", "punct": "!/:@[`{~", "space": "\t\r  ", "upper": "AZ",
    "word": "09AZaz__", "xdigit": "09AFaf",
}  # fmt: skip
"""Each two characters are the bounds of a range."""

_PERL_CLASSES: Final = {"d": "09", "s": "\t\n\f\r  ", "w": _ASCII_CLASSES["word"]}
_CONTROLS: Final = dict(zip("afnrtv", "\a\f\n\r\t\v", strict=True))
_CATEGORY: Final = re.compile("Any|C[cfos]?|L[lmotu]?|M[cen]?|N[dlo]?|P[cdefios]?|S[ckmo]?|Z[lps]?")
_REPEAT: Final = re.compile(r"(?:([*+?])|\{(0|[1-9][0-9]{0,8})(,(0|[1-9][0-9]{0,8})?)?\})(\?)?")
_GROUP: Final = re.compile(r"\((?:\?P?<(\w+)>|\?([imsU]*)(?:-([imsU]+))?([:)])|(?!\?))", re.ASCII)
_NAMED_CLASS: Final = re.compile(r"\\([dswDSW])|\\([pP])(?:\{(\^?)([^}]*)\}|(.))", re.DOTALL)
_POSIX_CLASS: Final = re.compile(r"\[:(\^?)([a-z]*):\]")
_ESCAPE: Final = re.compile(r"\\(?:(0[0-7]{0,2}|[1-7][0-7]{1,2})|x([0-9a-fA-F]{2}|\{[0-9a-fA-F]+\})|(.?))", re.DOTALL)
_ASSERTION: Final = re.compile(r"\\[AzbB]|[$^]")
_QUOTED: Final = re.compile(r"\\Q(.*?)(?:\\E|\Z)", re.DOTALL)


def compile_pattern(pattern: str) -> Program:
    """Compile a pattern. Raises FunctionError."""
    return _Compiler(pattern).compile()


def _match_ranges(bounds: str) -> _Predicate:
    ranges = list(zip(bounds[::2], bounds[1::2], strict=True))
    return lambda character: any(low <= character <= high for low, high in ranges)


def _split(greedy: int, lazy: int, *, is_lazy: bool) -> tuple[Op, Any]:
    return Op.SPLIT, (lazy, greedy) if is_lazy else (greedy, lazy)


def _repeat(code: Code, least: int, most: int | None, *, is_lazy: bool) -> Code:
    if most is None:
        loop = [*code, _split(-len(code), 1, is_lazy=is_lazy)]
        return code * (least - 1) + loop if least else [_split(1, len(loop) + 1, is_lazy=is_lazy), *loop]
    repeated = code * least
    for remaining in range(most - least, 0, -1):
        repeated += [_split(1, remaining * (len(code) + 1), is_lazy=is_lazy), *code]
    return repeated


class _Compiler:
    def __init__(self, pattern: str) -> None:
        self._pattern = pattern
        self._offset = 0
        self._flags: frozenset[str] = frozenset()
        self._group_names = [""]
        self._size = 0

    def compile(self) -> Program:
        self._grow(len(self._pattern))
        code = self._parse_alternatives(0)
        if self._offset < len(self._pattern):
            raise self._build_error("unexpected )", self._pattern)
        return Program([(Op.SAVE, 0), *code, (Op.SAVE, 1)], self._group_names)

    def _build_error(self, problem: str, part: str) -> FunctionError:
        return FunctionError(f"error parsing regexp: {problem}: `{{}}`", Excerpt(self._pattern, part))

    def _grow(self, instructions: int) -> None:
        self._size += instructions
        if self._size > INSTRUCTIONS_MAX:
            raise FunctionError("error parsing regexp: expression too large")

    def _accept(self, token: re.Pattern[str]) -> re.Match[str] | None:
        match = token.match(self._pattern, self._offset)
        if match:
            self._offset = match.end()
        return match

    def _skip(self, text: str) -> bool:
        is_next = self._pattern.startswith(text, self._offset)
        self._offset += len(text) * is_next
        return is_next

    def _parse_alternatives(self, depth: int) -> Code:
        if depth > DEPTH_MAX:
            raise FunctionError("error parsing regexp: expression nests too deeply")
        branches = [self._parse_sequence(depth)]
        while self._skip("|"):
            branches.append(self._parse_sequence(depth))
        size = sum(len(branch) + 2 for branch in branches) - 2
        code: Code = []
        for branch in branches[:-1]:
            code += [(Op.SPLIT, (1, len(branch) + 2)), *branch]
            code.append((Op.JUMP, size - len(code)))
        return code + branches[-1]

    def _parse_sequence(self, depth: int) -> Code:
        atoms: list[Code] = []
        while self._pattern[self._offset : self._offset + 1] not in "|)":
            if repeat := self._accept(_REPEAT):
                if not atoms:
                    raise self._build_error("missing argument to repetition operator", repeat[0])
                atoms[-1] = self._apply_repeat(atoms[-1], repeat)
            elif quoted := self._accept(_QUOTED):
                atoms += ([(Op.CHARACTER, self._build_test([character.__eq__]))] for character in quoted[1])
            elif (atom := self._parse_atom(depth)) is not None:
                atoms.append(atom)
        return [instruction for atom in atoms for instruction in atom]

    def _apply_repeat(self, code: Code, repeat: re.Match[str]) -> Code:
        if nested := self._accept(_REPEAT):
            raise self._build_error("invalid nested repetition operator", repeat[0] + nested[0])
        symbol, low, comma, high, question_mark = repeat.groups()
        if symbol:
            least, most = int(symbol == "+"), 1 if symbol == "?" else None
        else:
            least, most = int(low), int(high or low) if high or not comma else None
        if max(least, most or 0) > _REPEAT_MAX or (most is not None and most < least):
            raise self._build_error("invalid repeat count", repeat[0])
        self._grow((len(code) + 1) * max(max(least, most or 0) - 1, 0))
        return _repeat(code, least, most, is_lazy=bool(question_mark) != ("U" in self._flags))

    def _parse_atom(self, depth: int) -> Code | None:
        if self._pattern.startswith("(", self._offset):
            return self._parse_group(depth)
        if assertion := self._accept(_ASSERTION):
            text_anchors = {} if "m" in self._flags else {"^": r"\A", "$": r"\z"}
            return [(Op.ASSERT, text_anchors.get(assertion[0], assertion[0]))]
        if self._skip("."):
            return [(Op.CHARACTER, bool if "s" in self._flags else "\n".__ne__)]
        if self._skip("["):
            return [(Op.CHARACTER, self._parse_class())]
        return [(Op.CHARACTER, self._parse_named_class() or self._build_test([self._parse_character().__eq__]))]

    def _parse_group(self, depth: int) -> Code | None:
        """Parse a group. `(?i)` is none: it sets flags for the rest of the enclosing group."""
        opening = self._accept(_GROUP)
        if opening is None:
            part = self._pattern[self._offset : self._offset + 3]
            raise self._build_error("invalid or unsupported Perl syntax", part)
        name, enabled, disabled, terminator = opening.groups("")
        outer_flags, self._flags = self._flags, self._flags.union(enabled).difference(disabled)
        if terminator == ")":
            return None
        slot = 2 * len(self._group_names)
        if not terminator:
            self._group_names.append(name)
        code = self._parse_alternatives(depth + 1)
        if not self._skip(")"):
            raise self._build_error("missing closing )", self._pattern)
        self._flags = outer_flags
        return code if terminator else [(Op.SAVE, slot), *code, (Op.SAVE, slot + 1)]

    def _parse_class(self) -> _Predicate:
        start, is_negated = self._offset - 1, self._skip("^")
        members: list[_Predicate] = []
        while not (members and self._skip("]")):
            if self._offset >= len(self._pattern):
                raise self._build_error("missing closing ]", self._pattern[start:])
            members.append(self._parse_posix_class() or self._parse_named_class() or self._parse_range())
        return self._build_test(members, is_negated=is_negated)

    def _parse_range(self) -> _Predicate:
        start = self._offset
        low = high = self._parse_character()
        if self._pattern[self._offset + 1 : self._offset + 2] not in {"", "]"} and self._skip("-"):
            high = self._parse_character()
        if high < low:
            raise self._build_error("invalid character class range", self._pattern[start : self._offset])
        return _match_ranges(low + high)

    def _parse_posix_class(self) -> _Predicate | None:
        match = self._accept(_POSIX_CLASS)
        if match and match[2] not in _ASCII_CLASSES:
            raise self._build_error("invalid character class range", match[0])
        return match and self._build_test([_match_ranges(_ASCII_CLASSES[match[2]])], is_negated=bool(match[1]))

    def _parse_named_class(self) -> _Predicate | None:
        match = self._accept(_NAMED_CLASS)
        if match is None:
            return None
        letter, marker, caret, long_name, short_name = match.groups("")
        if letter:
            member, is_negated = _match_ranges(_PERL_CLASSES[letter.lower()]), letter.isupper()
        elif _CATEGORY.fullmatch(name := long_name or short_name):
            member, is_negated = _match_category(name.removeprefix("Any")), (marker == "P") != bool(caret)
        else:
            raise self._build_error("invalid character class range", match[0])
        return self._build_test([member], is_negated=is_negated)

    def _parse_character(self) -> str:
        escape = self._accept(_ESCAPE)
        if escape is None:
            self._offset += 1
            return self._pattern[self._offset - 1]
        octal, hexadecimal, character = escape.groups()
        if character == "":
            raise self._build_error("trailing backslash at end of expression", "")
        if character is None:
            code = int(octal, 8) if octal else int(hexadecimal.strip("{}"), 16)
            if code <= 0x10FFFF:
                return chr(code)
        elif character in _CONTROLS or (character.isascii() and not character.isalnum()):
            return _CONTROLS.get(character) or str(character)
        raise self._build_error("invalid escape sequence", escape[0])

    def _build_test(self, members: list[_Predicate], *, is_negated: bool = False) -> _Predicate:
        ignores_case = "i" in self._flags

        @cache
        def test(character: str) -> bool:
            variants = {character, character.lower(), character.upper()} if ignores_case else {character}
            return any(member(each) for each in variants if len(each) == 1 for member in members) != is_negated

        return test


def _match_category(prefix: str) -> _Predicate:
    return lambda character: unicodedata.category(character).startswith(prefix)
