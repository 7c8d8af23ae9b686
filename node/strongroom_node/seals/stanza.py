"""Read the settings of a seal stanza. Errors name the setting but never its value, which may be a key."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_node.seals.references import CREDENTIAL_SETTINGS, ReferenceInvalid, resolve_text
from strongroom_storage.seal.errors import SealConfigInvalid

_TRUE_VALUES: Final = frozenset({"1", "t", "true", "yes", "on"})
_FALSE_VALUES: Final = frozenset({"0", "f", "false", "no", "off", ""})


@dataclass(frozen=True, slots=True)
class SealStanza:
    """The settings of one seal."""

    kind: str
    settings: Mapping[str, Any] = field(repr=False)

    def get_string(self, name: str, default: str = "") -> str:
        """Return a string setting or its default, with a credential resolved. Raises SealConfigInvalid."""
        value = self.settings.get(name, "")
        if not isinstance(value, str):
            raise self.build_error(f"{name} must be a string")
        if name in CREDENTIAL_SETTINGS.get(self.kind, ()):
            try:
                value = resolve_text(value)
            except ReferenceInvalid as error:
                raise self.build_error(f"{name}: {error}") from None
        return value or default

    def require_string(self, name: str) -> str:
        """Return a required string setting. Raises SealConfigInvalid."""
        value = self.get_string(name)
        if not value:
            raise self.build_error(f"{name} is required")
        return value

    def get_boolean(self, name: str) -> bool:
        """Return a boolean setting, which defaults to false. Raises SealConfigInvalid."""
        value = str(self.settings.get(name, "")).strip().lower()
        if value not in _TRUE_VALUES | _FALSE_VALUES:
            raise self.build_error(f"{name} must be true or false")
        return value in _TRUE_VALUES

    def build_error(self, reason: str) -> SealConfigInvalid:
        """Build the error for an invalid stanza."""
        return SealConfigInvalid(f'seal "{self.kind}": {reason}')
