"""The cryptographic keys for tokens that are not stored: batch tokens, and wrapping tokens in JWT format."""

import msgspec
from cryptography.hazmat.primitives.asymmetric import ec

from strongroom_node.core.wrapping import SIGNING_KEY_PATH, encode_key
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.tokens.vault_tokens import VAULT_BATCH_KEYS_PATH, VaultBatchKeys


def convert_token_keys(root: SourceNamespace) -> None:
    """Import the keys for Vault's batch tokens, and the key that signs JWT wrapping tokens.

    Vault encrypts batch tokens with its barrier keys, so those keys are kept for as long as a batch token can be valid.
    """
    conversion = root.conversion
    mounts = [mount.entry for namespace in conversion.namespaces.values() for mount in namespace.mounts.values()]
    ttl_max = max(root.components.mounts.get_mount_ttl_limits(mount).max for mount in mounts if mount.is_auth)
    keys = VaultBatchKeys(dict(root.store.keyring.terms), conversion.now + ttl_max)
    with root.components.tokens.view.transaction() as tx:
        tx.put(VAULT_BATCH_KEYS_PATH, msgspec.msgpack.encode(keys))
    if (record := root.get("core/wrapping/jwtkey")) is not None:
        with root.item("sys/wrapping/pubkey") as item:
            fields = item.read_json(record)
            fields.ignore("x", "y")
            fields.ignore_if_default("type", "p521")
            key = ec.derive_private_key(fields.integer("d"), ec.SECP521R1())
            item.tx.put("core/" + SIGNING_KEY_PATH, encode_key(key))
