"""The exceptions that malformed JSON can raise."""

from typing import Final

import msgspec

JSON_ERRORS: Final = (msgspec.DecodeError, UnicodeError, RecursionError)
"""Catch all of these for external JSON: msgspec raises no DecodeError for invalid Unicode or for deep nesting."""
