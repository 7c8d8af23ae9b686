"""The `transit` seal: auto-unseal with a transit key on another Strongroom, Vault or OpenBao server."""

from collections.abc import Mapping
from typing import Any, Final

from strongroom_node.seals.kms import KMSSeal
from strongroom_node.seals.registry import SealType
from strongroom_node.seals.stanza import SealStanza
from strongroom_node.seals.transit.keys import TransitKeyService
from strongroom_node.seals.transit.settings import read_settings

KIND: Final = "transit"


def create_seal(settings: Mapping[str, Any]) -> KMSSeal:
    """Create the seal from its stanza, without contacting the server. Raises SealConfigInvalid."""
    return KMSSeal(KIND, TransitKeyService(read_settings(SealStanza(KIND, settings))))


SEAL: Final = SealType(KIND, "Auto-unseal with the transit engine of another server.", create_seal)
