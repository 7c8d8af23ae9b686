"""The transit engine. A key's `policy/` and `archive/` records are parsed like those in a key backup."""

from functools import partial
from typing import Any, Final

import msgspec

from strongroom_node.differences import engines
from strongroom_node.engines.transit import gojson, versions
from strongroom_node.engines.transit.crypto.material import VersionRecord
from strongroom_node.engines.transit.engine import CONFIG, KEYS, generate_key_id, put_version
from strongroom_node.engines.transit.key_types import HMAC_KEY_BYTES
from strongroom_node.engines.transit.record import Config, TransitKey
from strongroom_node.engines.transit.wrapping import WRAPPING_KEY, WRAPPING_KEY_TYPE
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.validation import is_name
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS
from strongroom_node.takeover.context import MountConverter, SourceMount
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.formats.go_json import decode_json
from strongroom_node.takeover.items import Item
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.transaction import Transaction

_WRAPPING_KEY_NAME: Final = "import/wrapping-key"
_VERSIONS_PER_TRANSACTION: Final = 50
"""A transaction is limited to 8 MiB, and a key version with the longest certificate chain takes about 70 KiB."""


def convert(mount: SourceMount) -> None:
    """Convert the configuration, the wrapping key and the keys of a mount."""
    _convert_config(mount)
    if mount.get(f"policy/{_WRAPPING_KEY_NAME}"):
        with mount.item("wrapping_key") as item:
            key, version_records = _read_key(mount, item, _WRAPPING_KEY_NAME)
            if key.key_type != WRAPPING_KEY_TYPE:
                raise Omitted(f"it is not of type {WRAPPING_KEY_TYPE.name}")
            item.tx.put(WRAPPING_KEY, versions.encode(version_records[-1]))
    for record in mount.scan("policy/"):
        with mount.item(f"keys/{record.name}", "keys") as item:
            _convert_key(mount, item, record.name)
    for record in mount.scan("archive/"):
        if mount.get(f"policy/{record.name}") is None:  # the deletion of a key was interrupted
            mount.discard(record)


def _convert_config(mount: SourceMount) -> None:
    records = mount.get("config/keys"), mount.get("config/cache")
    if any(records):
        with mount.item("config/keys", is_essential=True) as item:
            keys, cache = (item.read_json(record) if record else JSONFields(None) for record in records)
            config = Config(disable_upsert=keys.boolean("disable_upsert"), cache_size=cache.integer("size"))
            CONFIG.put(item.tx, "", None, config)


def _convert_key(mount: SourceMount, item: Item, name: str) -> None:
    key, version_records = _read_key(mount, item, name)
    if not is_name(name):
        raise Omitted("its name is invalid")
    key = msgspec.structs.replace(key, id=generate_key_id())
    KEYS.put(item.tx, name, None, key)
    for start in range(0, len(version_records), _VERSIONS_PER_TRANSACTION):
        batch = version_records[start : start + _VERSIONS_PER_TRANSACTION]
        item.defer(partial(_put_versions, key, key.first_version + start, batch))
    item.report_write_time(key.creation_times[-1] / MICROSECONDS)
    if next_rotation_time := key.compute_next_rotation():
        item.report_rotation(next_rotation_time / MICROSECONDS)
    if key.convergent:
        mount.conversion.report_difference(engines.CONVERGENT_NONCE, item)


def _put_versions(key: TransitKey, first_version: int, version_records: list[VersionRecord], tx: Transaction) -> None:
    for number, version in enumerate(version_records, first_version):
        put_version(tx, key, number, version)


def _read_key(mount: SourceMount, item: Item, name: str) -> tuple[TransitKey, list[VersionRecord]]:
    policy_record = mount.require(f"policy/{name}")
    archive_record = mount.get(f"archive/{name}")
    item.claim(*filter(None, (policy_record, archive_record)))
    policy = decode_json(policy_record.peek())
    archive = (decode_json(archive_record.peek())["keys"] or []) if archive_record else []
    fields = item.track(JSONFields(policy))
    fields.ignore(*gojson.POLICY_FIELDS)
    fields.object("HybridConfig")
    for entry in (*policy["keys"].values(), *archive):
        item.track(JSONFields(entry, "keys.")).ignore(*gojson.VERSION_FIELDS)
        _add_missing_hmac_key(entry)
    policy["min_decryption_version"] = fields.integer("min_decryption_version") or 1
    try:
        return gojson.parse_policy(policy, archive)[1:]
    except BadRequest as error:  # these messages contain no key material
        raise Omitted(f"it cannot be restored: {error}") from error


def _add_missing_hmac_key(entry: dict[str, Any]) -> None:
    """Add a random HMAC key to a version from before Vault had HMACs. No existing HMAC depends on that key."""
    if not entry.get("hmac_key"):
        entry["hmac_key"] = encode_base64(random_bytes(HMAC_KEY_BYTES))


CONVERTER: Final = MountConverter(convert)
