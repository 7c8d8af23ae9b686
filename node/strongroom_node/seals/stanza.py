"""Read the settings of a seal stanza. Errors name the setting but never its value, which may be a key."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from strongroom_storage.seal.errors import SealConfigInvalid

_TRUE_VALUES: Final = frozenset({"1", "t", "true", "yes", "on"})
_FALSE_VALUES: Final = frozenset({"0", "f", "false", "no", "off", ""})
_FILE_BYTES_MAX: Final = 64 << 10
"""Maximum bytes read from a `file://` setting, in case it names the wrong file. Any credential is far smaller."""


@dataclass(frozen=True, slots=True)
class SealStanza:
    """The settings of one seal."""

    kind: str
    settings: Mapping[str, Any] = field(repr=False)

    def get_string(self, name: str, default: str = "") -> str:
        """Return a string setting, or the default if it is empty. Raises SealConfigInvalid for another type."""
        value = self.settings.get(name, "")
        if not isinstance(value, str):
            raise self.build_error(f"{name} must be a string")
        return value or default

    def require_string(self, name: str) -> str:
        """Return a required string setting. Raises SealConfigInvalid."""
        value = self.get_string(name)
        if not value:
            raise self.build_error(f"{name} is required")
        return value

    def resolve_string(self, name: str) -> str:
        """Return a string setting that may be `env://NAME`, `file://PATH` or `string://TEXT`, as in Vault.

        Raises SealConfigInvalid if the reference cannot be resolved.
        """
        value = self.get_string(name)
        scheme, separator, target = value.partition("://")
        if not separator or scheme not in {"env", "file"}:
            return value.removeprefix("string://")
        try:
            if scheme == "env":
                resolved = os.environ.get(target, "")
            else:
                with Path(target).open("rb") as file:
                    resolved = file.read(_FILE_BYTES_MAX).decode("utf-8-sig")
        except (OSError, ValueError):
            raise self.build_error(f"{name} refers to {value}, which is not a readable text file") from None
        if not resolved.strip():
            raise self.build_error(f"{name} refers to {value}, which is empty")
        return resolved.strip()

    def get_boolean(self, name: str) -> bool:
        """Return a boolean setting, which defaults to false. Raises SealConfigInvalid."""
        value = str(self.settings.get(name, "")).strip().lower()
        if value not in _TRUE_VALUES | _FALSE_VALUES:
            raise self.build_error(f"{name} must be true or false")
        return value in _TRUE_VALUES

    def build_error(self, reason: str) -> SealConfigInvalid:
        """Build the error for an invalid stanza."""
        return SealConfigInvalid(f'seal "{self.kind}": {reason}')
