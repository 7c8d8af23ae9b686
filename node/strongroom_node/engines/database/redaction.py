"""Redact a database's error messages, which may echo the values that were substituted into a statement."""

import re
from collections.abc import Collection
from typing import Final

REDACTED: Final = "[…]"
REDACTED_CHARACTERS_MAX: Final = 512
"""Maximum length of a message after redaction."""
MESSAGE_CHARACTERS_MAX: Final = 4096
"""Maximum length before redaction. A longer message is replaced entirely, because `_QUOTED` takes quadratic time."""
_QUOTED: Final = re.compile("(?s)(?<!\\w)(?:\"(.*?)\"|'(.*?)')(?!\\w)")
_NEAR: Final = re.compile(r"(?s)(\bnear ')(.*)('(?: at line \d+)?\s*)$")


def redact_message(message: str, original_text: str, safe_words: Collection[str], secrets: Collection[str]) -> str:
    """Redact secrets, and every quoted word that is neither in `original_text` nor in `safe_words`.

    `original_text` is the operator's statement text, and `secrets` are the substituted values.
    """
    for secret in sorted(filter(None, secrets), key=len, reverse=True):
        message = message.replace(secret, REDACTED)
    if len(message) > MESSAGE_CHARACTERS_MAX:
        return REDACTED
    near_match = _NEAR.search(message)
    if near_match is not None:
        return (message[: near_match.end(1)] + _truncate_at_value(near_match[2], original_text) + near_match[3])[
            :REDACTED_CHARACTERS_MAX
        ]

    def redact_quoted(match: re.Match[str]) -> str:
        word = match[1] if match[1] is not None else match[2]
        quote = match[0][0]
        return (
            match[0] if word in safe_words or word in original_text or REDACTED in word else f"{quote}{REDACTED}{quote}"
        )

    return _QUOTED.sub(redact_quoted, message)[:REDACTED_CHARACTERS_MAX]


def _truncate_at_value(fragment: str, original_text: str) -> str:
    """Truncate the statement fragment that MySQL echoes at the first substituted value."""
    low, high = 0, len(fragment)
    while low < high:
        middle = (low + high + 1) // 2
        low, high = (middle, high) if fragment[:middle] in original_text else (low, middle - 1)
    return fragment if low == len(fragment) else fragment[:low] + REDACTED
