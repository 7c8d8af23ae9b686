"""Reduce an error message to the words that a note may show. No I/O.

A message can contain a caller's input, a secret's path or an external system's response. So only ordinary words, small
numbers and network addresses pass, and only outside quotes and if the caller has not sent them.
"""

import json
import re
from collections.abc import Set as AbstractSet
from itertools import groupby
from typing import Final

from strongroom_node.problems.problem import VALUE_CHARACTERS_MAX

HIDDEN: Final = "..."

_QUOTED: Final = re.compile(r""""(?:\\.|[^"\\])*"?|(?<!\w)'(?:\\.|[^'\\])*'?|`[^`]*`?""", re.DOTALL)
_PART: Final = r"(?:[a-z]+|[A-Z]{1,8}s?|[A-Z]{0,4}(?:[A-Z][a-z]{2,})+|[A-Z][a-rt-z])"
"""No text matches two alternatives, because a word of such parts would take exponential time."""
_ADDRESS: Final = r"[a-z0-9-]+(?:\.[a-z0-9-]+)+:[0-9]{2,5}"
_PLAIN_WORD: Final = re.compile(rf"[(\[]?(?:{_PART}(?:[-_']{_PART})*|[0-9]{{1,5}}|{_ADDRESS})[)\],.:;?]*")
_WORD_CHARACTERS_MAX: Final = 40
_LETTERS_AND_DIGITS: Final = re.compile(r"[^\W_]+")


def quote_input(text: str) -> str:
    """Quote a caller's text like Go's `%q`, so that no quote in it ends the part that `redact_message` hides."""
    return json.dumps(text, ensure_ascii=False)


def split_input(text: str) -> list[str]:
    """Split a caller's text into the pieces that `redact_message` hides, in whatever case a message repeats them."""
    return _LETTERS_AND_DIGITS.findall(text.casefold())


def redact_message(message: str, caller_input: AbstractSet[str] = frozenset()) -> str:
    """Return the start of a message, with `...` in place of each run of words that may not be shown."""
    words = _QUOTED.sub(HIDDEN, message[:VALUE_CHARACTERS_MAX]).split()
    if len(message) > VALUE_CHARACTERS_MAX:
        words[-1:] = [HIDDEN]  # the start of a path can look like a word
    runs = groupby(words, lambda word: _is_shown(word, caller_input))
    return " ".join(" ".join(run) if is_shown else HIDDEN for is_shown, run in runs)[:VALUE_CHARACTERS_MAX]


def _is_shown(word: str, caller_input: AbstractSet[str]) -> bool:
    is_plain = len(word) <= _WORD_CHARACTERS_MAX and _PLAIN_WORD.fullmatch(word) is not None
    return is_plain and (not caller_input or caller_input.isdisjoint(split_input(word)))
