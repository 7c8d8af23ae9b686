"""Load and store KV v2 secrets in a transaction. Every change of a secret passes through `store_secret`."""

from collections.abc import Iterable
from typing import Final

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.engine import CONFIG, METADATA, KVEngine, build_data_key
from strongroom_node.engines.kv.record import Config, SecretMetadata
from strongroom_node.sdk.errors import Internal
from strongroom_storage.transaction import Transaction

_CONFIG_DEFAULT: Final = Config()


def load_config(tx: Transaction) -> Config:
    """Read the mount's configuration within a transaction."""
    return tx.get_checked(CONFIG, record.decode_config) or _CONFIG_DEFAULT


def load_secret(tx: Transaction, path: str) -> SecretMetadata | None:
    """Read a secret's record within a transaction."""
    return tx.get_checked(METADATA + path, record.decode_secret)


def store_secret(
    engine: KVEngine,  # noqa: ARG001 -- identifies the mount for whatever must commit together with a change
    tx: Transaction,
    path: str,
    secret: SecretMetadata | None,
    *,
    bodies: Iterable[tuple[int, bytes]] = (),
    erased_keys: Iterable[str] = (),
) -> None:
    """Write the record of the secret at `path`, or delete it if `secret` is None. `tx` is on the engine's view.

    `bodies` holds the number and JSON of each version whose data is not stored yet. `erased_keys` names the data to
    delete, from `build_data_key` or `list_data_keys`. All other data stays, so a record can change its path alone.
    """
    for key in erased_keys:
        tx.delete(key)
    if secret is None:
        tx.delete(METADATA + path)
        return
    for number, body in bodies:
        tx.put(build_data_key(secret, number), body)
    tx.put_checked(METADATA + path, record.encode(secret), record.decode_secret, secret)


def list_data_keys(secret: SecretMetadata) -> list[str]:
    """Return the storage keys of all versions that have data."""
    return [build_data_key(secret, number) for number in secret.list_stored_versions()]


def load_body(tx: Transaction, path: str, secret: SecretMetadata, number: int) -> bytes:
    """Read the JSON of a version that is not destroyed. Raises Internal if it is missing, as in a corrupt store."""
    body = tx.get(build_data_key(secret, number))
    if body is None:
        raise Internal(f"the data of version {number} of {path} is missing")
    return body
