"""The response headers of an external plugin's error, which may be of any class."""

from typing import Final

_ATTRIBUTE: Final = "_plugin_headers"


def attach_plugin_headers(error: Exception, headers: dict[str, str]) -> None:
    """Send these headers with the error. The caller has checked that the mount allows them."""
    setattr(error, _ATTRIBUTE, headers)


def get_plugin_headers(error: Exception) -> dict[str, str] | None:
    """Return the headers that were attached to an error, or None."""
    return getattr(error, _ATTRIBUTE, None)
