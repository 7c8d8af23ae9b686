"""The transit engine. A key's `policy/` and `archive/` records are the two halves of its backup."""

import json
from typing import Final

from strongroom_node.differences import engines
from strongroom_node.engines.transit import gojson
from strongroom_node.engines.transit.batch import BatchItem
from strongroom_node.engines.transit.crypto.material import VersionRecord
from strongroom_node.engines.transit.crypto.signature_options import SignatureOptions
from strongroom_node.engines.transit.decrypt import DecryptItem, ParsedCiphertext
from strongroom_node.engines.transit.encrypt import EncryptionTarget, EncryptItem
from strongroom_node.engines.transit.engine import CONFIG, KEYS, ROTATION_INDEX, VERSIONS
from strongroom_node.engines.transit.exported import ExportedKey, ExportedVersion
from strongroom_node.engines.transit.key_types import KeyFamily
from strongroom_node.engines.transit.mac import HMACItem
from strongroom_node.engines.transit.record import BackupInfo, Config, TransitKey
from strongroom_node.engines.transit.sign import SignItem, VerifyItem
from strongroom_node.engines.transit.trash import TrashedKey, decode_trashed_key
from strongroom_node.engines.transit.wrapping import WRAPPING_KEY
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.internal.trash import TRASH
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_node.takeover.errors import Omitted

NOT_RETURNED: Final = (
    *(BatchItem, DecryptItem, EncryptItem, HMACItem, SignItem, VerifyItem),
    *(EncryptionTarget, ExportedKey, ExportedVersion, ParsedCiphertext, SignatureOptions),
    TrashedKey,
)
"""Parts of requests and responses, and the trash."""

_CONFIG: Final = Layout(Config, custom="disable_upsert cache_size")
_KEY: Final = Layout(
    TransitKey,
    custom="""id type creation_times min_available_version min_decryption_version min_encryption_version derived
    convergent kdf exportable plaintext_backup deletion_allowed soft_deleted imported allow_rotation auto_rotate_period
    key_size backup_info restore_info""",
    changed={"has_vault_type_name": "reads report its type as mldsa-44, mldsa-65 or mldsa-87, instead of ml-dsa"},
)
_VERSION: Final = Layout(
    VersionRecord,
    custom="type secret public hmac_key chain",
    unsupported=dict.fromkeys(("external_key_ref", "key_check"), "its external_key_ref names a key in an HSM or KMS"),
)
Layout(BackupInfo, custom="time version")


def convert(mount: HandbackMount) -> None:
    """Convert the configuration, the wrapping key and the keys of a mount."""
    if record := mount.get(CONFIG.prefix):
        with mount.item("config/keys", is_essential=True) as item:
            config = item.decode(record, _CONFIG)
            item.put("config/keys", {"disable_upsert": config.disable_upsert})
            item.put("config/cache", {"size": config.cache_size})
    if record := mount.get(WRAPPING_KEY):
        with mount.item("wrapping_key") as item:
            version = item.decode(record, _VERSION)
            key = TransitKey(id="", type=version.type, creation_times=(seconds_to_micros(mount.handback.now),))
            _put_key(mount, item, "import/wrapping-key", key, [version])
    for record in mount.scan(KEYS.prefix):
        with mount.item(f"keys/{record.name}", "keys") as item:
            key = item.decode(record, _KEY)
            numbers = range(key.first_version, key.latest_version + 1)
            item.claim(*mount.scan(f"{VERSIONS}{key.id}/"))
            versions = [item.decode(mount.require(f"{VERSIONS}{key.id}/{number}"), _VERSION) for number in numbers]
            if not mount.handback.is_openbao:
                key = _adapt_to_vault(item, key)
            _put_key(mount, item, record.name, key, versions)
            if key.convergent:
                mount.handback.report_difference(engines.CONVERGENT_NONCE, item)
    if next(mount.scan(TRASH), None) is not None:
        mount.report_change("", "deleted keys can no longer be restored from the trash")
    for record in mount.scan(TRASH):
        mount.discard(f"{VERSIONS}{decode_trashed_key(record.peek()).key.id}/")
    mount.discard(ROTATION_INDEX, TRASH)


def _adapt_to_vault(item: HandbackItem, key: TransitKey) -> TransitKey:
    # Vault gives the numbers of these types to other types, so it would misuse the key material.
    if key.key_type.family is KeyFamily.MLDSA or key.type == "xchacha20-poly1305":
        raise Omitted(f"Vault has no keys of type {key.type}")
    if key.soft_deleted:
        raise Omitted("Vault cannot enforce its soft_deleted: restore the key first to keep it")
    protected = gojson.protect_kdf_from_vault(key)
    if protected is not key:
        item.report_change("to keep its kdf it no longer counts as imported: allow_rotation does not apply to it")
    return protected


def _put_key(
    mount: HandbackMount, item: HandbackItem, name: str, key: TransitKey, versions: list[VersionRecord]
) -> None:
    backup = json.loads(gojson.encode_backup(name, key, versions, for_openbao=mount.handback.is_openbao))
    policy = backup["policy"]
    policy["type"] = policy.pop("Type", policy["type"])  # only a backup needs both products' numbers
    item.put(f"policy/{name}", policy)
    item.put(f"archive/{name}", backup["archived_keys"])


CONVERTER: Final = HandbackConverter(convert)
