"""Vault 2.0's `enable_unauthenticated_access`: which ceremonies (operations with key shares) need no token."""

from collections.abc import Collection
from enum import StrEnum

import structlog

_log = structlog.get_logger("core")


class CeremonyFamily(StrEnum):
    """The values of `enable_unauthenticated_access`."""

    REKEY = "rekey"
    GENERATE_ROOT = "generate-root"
    GENERATE_OPERATION_TOKEN = "generate-operation-token"


class CeremonyAccess:
    """The value of `enable_unauthenticated_access`. If it is unset, no ceremony needs a token, as before Vault 2.0."""

    def __init__(self) -> None:
        self._unauthenticated_families: Collection[str] | None = None

    def configure(self, unauthenticated_families: Collection[str] | None, *, is_dev: bool = False) -> None:
        """Apply the setting at the start or on a reload. None means that it is not set."""
        self._unauthenticated_families = unauthenticated_families
        if unauthenticated_families is None and not is_dev:
            _log.warning(
                "rekey and root token generation need no token, unlike in Vault 2.0",
                hint="set enable_unauthenticated_access = [] to require one",
            )
        if unknown_families := sorted(set(unauthenticated_families or ()) - set(CeremonyFamily)):
            _log.warning(
                "enable_unauthenticated_access has values that name no operation, and are ignored",
                values=",".join(unknown_families),
                expected=",".join(CeremonyFamily),
            )

    def needs_token(self, family: CeremonyFamily) -> bool:
        """Return whether every step of a ceremony needs a token whose policies allow the step's path."""
        return self._unauthenticated_families is not None and family not in self._unauthenticated_families
