"""The `awskms` seal: auto-unseal with an AWS KMS key.

It uses envelope encryption, although the keys would fit in a KMS `Encrypt` call: KMS and the network see only a random,
single-use data key. See `strongroom_storage.seal.wrapped`.

The AWS SDK is imported only when the configuration uses this seal.
"""

from collections.abc import Mapping
from importlib.util import find_spec
from typing import Any, Final

from strongroom_client.common.extras import format_install_hint
from strongroom_node.seals.awskms.settings import is_same_key, read_settings
from strongroom_node.seals.kms import KMSSeal
from strongroom_node.seals.registry import SealType
from strongroom_node.seals.stanza import SealStanza

KIND: Final = "awskms"
SDK: Final = "aiobotocore"


def create_seal(settings: Mapping[str, Any]) -> KMSSeal:
    """Create the seal from its stanza, without calling AWS. Raises SealConfigInvalid, also if the SDK is missing."""
    stanza = SealStanza(KIND, settings)
    parsed_settings = read_settings(stanza)
    if find_spec(SDK) is None:
        raise stanza.build_error(f"the AWS SDK is missing: {format_install_hint(KIND)}")
    from strongroom_node.seals.awskms.keys import AWSKeyService  # noqa: PLC0415 -- loads the SDK

    return KMSSeal(KIND, AWSKeyService(parsed_settings), is_same_key)


SEAL: Final = SealType(KIND, "Auto-unseal with a key in AWS KMS.", create_seal)
