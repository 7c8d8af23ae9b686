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
    """The value of `enable_unauthenticated_access`."""

    def __init__(self) -> None:
        self._unauthenticated_families: Collection[str] = ()

    def configure(self, unauthenticated_families: Collection[str]) -> None:
        """Apply the setting at the start or on a reload."""
        self._unauthenticated_families = unauthenticated_families
        if unknown_families := sorted(set(unauthenticated_families) - set(CeremonyFamily)):
            _log.warning(
                "enable_unauthenticated_access has values that name no operation, and are ignored",
                values=",".join(unknown_families),
                expected=",".join(CeremonyFamily),
            )

    def needs_token(self, family: CeremonyFamily) -> bool:
        """Return whether every step of a ceremony needs a token whose policies allow the step's path."""
        return family not in self._unauthenticated_families
