"""The `azurekeyvault` seal: auto-unseal with an RSA key in Azure Key Vault or a Managed HSM."""

import re
from collections.abc import Mapping
from typing import Any, Final

from strongroom_node.sdk.cloud.azure.client import AzureClient, AzureCredentials, create_rest_client, find_environment
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.seals.azurekeyvault.keys import AzureKeyService
from strongroom_node.seals.kms import KMSSeal
from strongroom_node.seals.registry import SealType
from strongroom_node.seals.stanza import SealStanza

KIND: Final = "azurekeyvault"

_NAME: Final = re.compile(r"[A-Za-z0-9_-]{1,127}")
_DOMAIN: Final = re.compile(r"[A-Za-z0-9-]{1,63}(\.[A-Za-z0-9-]{1,63}){1,8}")


def create_seal(settings: Mapping[str, Any]) -> KMSSeal:
    """Create the seal from its stanza, without calling Azure. Raises SealConfigInvalid."""
    stanza = SealStanza(KIND, settings)
    vault_name = _read_name(stanza, "vault_name")
    key_name = _read_name(stanza, "key_name")
    try:
        environment = find_environment(stanza.get_string("environment"))
        credentials = AzureCredentials(
            environment, *map(stanza.get_string, ("tenant_id", "client_id", "client_secret"))
        )
    except BadRequest as error:
        raise stanza.build_error(error.messages[0]) from None
    suffix = stanza.get_string("resource", environment.key_vault_suffix)
    if not _DOMAIN.fullmatch(suffix):
        raise stanza.build_error("resource (or AZURE_AD_RESOURCE) must be a DNS suffix, such as managedhsm.azure.net")
    client = AzureClient(credentials, create_rest_client(is_pooled=False))  # calls are rare, and a seal is never closed
    return KMSSeal(KIND, AzureKeyService(client, f"https://{vault_name}.{suffix}/keys/{key_name}"))


def _read_name(stanza: SealStanza, setting: str) -> str:
    name = stanza.require_string(setting)
    if not _NAME.fullmatch(name):
        raise stanza.build_error(f"{setting} must be a name consisting of letters, digits and hyphens, not a URL")
    return name


SEAL: Final = SealType(KIND, "Auto-unseal with a key in Azure Key Vault.", create_seal)
