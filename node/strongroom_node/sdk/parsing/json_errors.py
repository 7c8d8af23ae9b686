"""The exceptions that malformed JSON can raise."""

from typing import Final

import msgspec

JSON_ERRORS: Final = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""Catch all of these for external JSON: msgspec raises no DecodeError for invalid UTF-8 or for deep nesting."""
