"""Configuration diagnostics: notices to log, and the error that aborts startup."""

from collections.abc import Collection
from dataclasses import dataclass

from strongroom_node.hcl import HCLError, Item, Position
from strongroom_node.spelling import find_intended_name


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

    def report_unknown_key(self, item: Item, valid_keys: Collection[str]) -> None:
        """Raise HCLError if an unknown key hides a known setting, which would be lost. Otherwise add a notice."""
        if hint := suggest_name(item, valid_keys):
            raise HCLError(item.position, f"unknown field {item.name}", hint)
        self.warn(f"unknown or unsupported field {item.name} found in configuration", item.position)  # as in Vault

    def build_error(self, error: HCLError) -> ConfigInvalid:
        """Convert an HCL error to the error that aborts startup, prefixed with its location."""
        return ConfigInvalid(f"{self.locate(error.position)}: {error.reason}")


def suggest_name(item: Item, valid_keys: Collection[str]) -> str:
    """Return a hint about the setting that an unknown key misspells or has swallowed, or an empty string."""
    for key in item.keys[1:]:
        if key.text.lower() in valid_keys and key.position.line > item.position.line:
            return f"{key.text} on line {key.position.line} was parsed as part of this field; comments start with #"
    intended_name = find_intended_name(item.name, valid_keys)
    return "" if intended_name is None else f"did you mean {intended_name}?"
