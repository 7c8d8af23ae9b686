"""Parse TCP port numbers."""

from typing import Final

_DIGITS_MAX: Final = 5
_PORT_MAX: Final = 65_535


def parse_port(text: str) -> int | None:
    """Parse a port number, or return None if it is invalid. Port 0, meaning any free port, is valid."""
    if not (text.isascii() and text.isdigit() and len(text) <= _DIGITS_MAX):
        return None
    port = int(text)
    return port if port <= _PORT_MAX else None
