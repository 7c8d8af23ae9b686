"""The exceptions that malformed JSON can raise."""

from typing import Final

import msgspec

JSON_ERRORS: Final = (msgspec.DecodeError, UnicodeError, RecursionError)
"""Catch all of these for untrusted JSON, because invalid Unicode and deep nesting do not raise DecodeError."""
