"""Vault 2.0's `enable_unauthenticated_access`: which ceremonies (operations with key shares) need no token."""

from collections.abc import Collection
from enum import StrEnum
from typing import Final

import structlog

from strongroom_node.core.settings import ClusterSettings

ACCESS_SETTING: Final = "unauthenticated-access"
"""The cluster setting in which a takeover stores, under `families`, the ceremonies that its source left open."""

_log = structlog.get_logger("core")


class CeremonyFamily(StrEnum):
    """The values of `enable_unauthenticated_access`."""

    REKEY = "rekey"
    GENERATE_ROOT = "generate-root"
    GENERATE_OPERATION_TOKEN = "generate-operation-token"


class CeremonyAccess:
    """The value of `enable_unauthenticated_access`.

    If it is unset, the value that a takeover carried applies. Otherwise no ceremony needs a token, as before Vault 2.0.
    """

    def __init__(self, settings: ClusterSettings) -> None:
        self._settings = settings
        self._unauthenticated_families: Collection[str] | None = None

    def configure(self, unauthenticated_families: Collection[str] | None, *, is_dev: bool = False) -> None:
        """Apply the setting at the start or on a reload. None means that it is not set."""
        self._unauthenticated_families = unauthenticated_families
        if unauthenticated_families is None and not is_dev:
            _log.warning(
                "rekey and root token generation need no token, unlike in Vault 2.0",
                hint="set enable_unauthenticated_access = [] to require one; a takeover may have carried that",
            )
        if unknown_families := sorted(set(unauthenticated_families or ()) - set(CeremonyFamily)):
            _log.warning(
                "enable_unauthenticated_access has values that name no operation, and are ignored",
                values=",".join(unknown_families),
                expected=",".join(CeremonyFamily),
            )

    def needs_token(self, family: CeremonyFamily) -> bool:
        """Return whether every step of a ceremony needs a token whose policies allow the step's path."""
        families = self._unauthenticated_families
        if families is None:
            families = self._settings.read(ACCESS_SETTING).get("families")
        return families is not None and family not in families
