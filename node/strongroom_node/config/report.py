"""Configuration diagnostics: notices to log, and the error that aborts startup."""

from collections.abc import Iterable
from dataclasses import dataclass

from strongroom_node.hcl import HCLError, Item, Position


class ConfigInvalid(ValueError):
    """The configuration is invalid. The message starts with `FILE:LINE:COLUMN: ` if the location is known."""

    details: tuple[str, ...] = ()
    """Context for the error: the sources that were read, and the warnings about them."""


@dataclass(frozen=True, slots=True)
class SourceLocation:
    """A position in a named source, or the entire source if `position` is None."""

    source: str
    position: Position | None = None

    def __str__(self) -> str:
        """Return `FILE:LINE:COLUMN`."""
        return self.source if self.position is None else f"{self.source}:{self.position}"


@dataclass(frozen=True, slots=True)
class ConfigNotice:
    """A warning for the log about a setting that may not do what the operator expects."""

    text: str
    location: SourceLocation | None = None
    hint: str = ""

    def __str__(self) -> str:
        """Return the message with its location and hint."""
        location_suffix = "" if self.location is None else f" at {self.location}"
        return f"{self.text}{location_suffix}{self.hint and ': '}{self.hint}"


class NoticeCollector:
    """Collects the notices of one source."""

    def __init__(self, source: str) -> None:
        """Create a collector for `source`, which is a file path or the name of an environment variable."""
        self.source = source
        self.notices: list[ConfigNotice] = []

    def locate(self, position: Position) -> SourceLocation:
        """Return the location of a position in this source."""
        return SourceLocation(self.source, position)

    def warn(self, text: str, position: Position | None = None, hint: str = "") -> None:
        """Add a notice."""
        self.notices.append(ConfigNotice(text, SourceLocation(self.source, position), hint))

    def warn_unknown_key(self, item: Item, valid_keys: Iterable[str]) -> None:
        """Add a notice about an unknown key, in Vault's wording."""
        text = f"unknown or unsupported field {item.name} found in configuration"
        self.notices.append(ConfigNotice(text, self.locate(item.position), suggest_name(item, valid_keys)))

    def build_error(self, error: HCLError) -> ConfigInvalid:
        """Convert an HCL error to the error that aborts startup, prefixed with its location."""
        return ConfigInvalid(f"{self.locate(error.position)}: {error.reason}{error.hint}")


def suggest_name(item: Item, valid_keys: Iterable[str]) -> str:
    """Return a hint about the likely cause of an unknown key, or an empty string."""
    names = sorted(valid_keys)
    for key in item.keys[1:]:
        if key.text.lower() in names and key.position.line > item.position.line:
            return f"{key.text} on line {key.position.line} was parsed as part of this field; comments start with #"
    from difflib import get_close_matches  # noqa: PLC0415 -- a valid configuration does not need it

    close_matches = get_close_matches(item.name.lower(), names, 1, 0.75)
    return f"did you mean {close_matches[0]}?" if close_matches else ""
