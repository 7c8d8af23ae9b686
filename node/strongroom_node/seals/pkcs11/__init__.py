"""The `pkcs11` seal: auto-unseal with a key in a hardware security module.

python-pkcs11 is an optional dependency, imported only when the configuration uses this seal.
"""

from collections.abc import Mapping
from importlib.util import find_spec
from typing import Any, Final

import structlog

from strongroom_client.common.extras import format_install_hint
from strongroom_node.seals.kms import KMSSeal
from strongroom_node.seals.pkcs11.settings import UNUSED_SETTINGS, read_settings
from strongroom_node.seals.registry import SealType
from strongroom_node.seals.stanza import SealStanza

KIND: Final = "pkcs11"

_log = structlog.get_logger("seal")


def create_seal(settings: Mapping[str, Any]) -> KMSSeal:
    """Create the seal from its stanza, without calling the HSM. Raises SealConfigInvalid."""
    stanza = SealStanza(KIND, settings)
    parsed_settings = read_settings(stanza)
    if find_spec("pkcs11") is None:
        raise stanza.build_error(f"python-pkcs11 is missing: {format_install_hint(KIND)}")
    for name, reason in UNUSED_SETTINGS.items():
        if stanza.get_string(name):
            _log.warning("seal setting has no effect", setting=name, reason=reason)
    from strongroom_node.seals.pkcs11.keys import HSMKeyService  # noqa: PLC0415 -- loads python-pkcs11

    return KMSSeal(KIND, HSMKeyService(parsed_settings))


SEAL: Final = SealType(KIND, "Auto-unseal with a key in an HSM.", create_seal)
