"""Names of environment variables in error messages."""

import re
from typing import Final

_CONVENTIONAL_NAME: Final = re.compile(r"[A-Z][A-Z0-9]{0,15}(_[A-Z0-9]{1,16})*")
"""Short words in capitals. A generated key, token or PIN does not look like this."""


def describe_variable(name: str) -> str:
    """Return a variable's name for an error message, unless a shell may have put the variable's value in its place."""
    return name if _CONVENTIONAL_NAME.fullmatch(name) else "<name omitted>"
