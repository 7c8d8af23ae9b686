"""The PGP-encrypted key shares that a rekey with `backup=true` has stored. The takeover keeps these shares valid."""

from typing import Final

from strongroom_node.core.ceremonies.rekey import BACKUP_PREFIX
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.errors import omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_storage import codec

_PATHS: Final = {"unseal-keys": "sys/rekey/backup", "recovery-keys": "sys/rekey/recovery-key-backup"}


def convert_key_backups(namespace: SourceNamespace) -> None:
    """Convert the backups of the unseal keys and of the recovery keys."""
    if not namespace.namespace.is_root:
        return
    for name, path in _PATHS.items():
        if record := namespace.get(f"core/{name}-backup"):
            with namespace.item(path) as item, omit_on_error("the backup of the key shares is corrupt"):
                item.claim(record)
                is_plaintext = record.raw_value.startswith(b"{")  # Vault stores it outside the barrier
                fields = item.track(JSONFields.decode(record.raw_value if is_plaintext else record.peek()))
                shares = fields.object("Keys")
                keys = {
                    fingerprint: [bytes.fromhex(share).hex() for share in shares.texts(fingerprint)]
                    for fingerprint in shares.list_names()
                }
                tx = item.tx.for_view(namespace.components.barrier.view(BACKUP_PREFIX))
                tx.put(name, codec.pack({"nonce": fields.text("Nonce"), "keys": keys}))
