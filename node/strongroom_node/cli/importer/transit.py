"""Exportable transit keys.

Keys are read from `export`, not from `backup`: a backup changes the key's record on the source, and needs
`allow_plaintext_backup`, which cannot be turned off again.
"""

import re
import time
from typing import Any, Final

from strongroom_client.response import Body
from strongroom_node.cli.importer.collection import Collection, NotImportable, RecordIntent, drop_empty
from strongroom_node.cli.importer.kv import parse_time_micros
from strongroom_node.cli.importer.servers import ItemFailed, ReadOnlyServer

_SUPPORTED_TYPE: Final = re.compile(r"aes\d+-gcm96|x?chacha20-poly1305|ed25519|ecdsa-p\d+|rsa-\d+|mldsa-\d+|hmac")
_KEY_SETTINGS: Final = (
    "type",
    "latest_version",
    "min_decryption_version",
    "min_encryption_version",
    "deletion_allowed",
    "derived",
    "kdf",
    "convergent_encryption",
    "convergent_encryption_version",
    "exportable",
    "allow_plaintext_backup",
    "imported_key",
    "imported_key_allow_rotation",
    "soft_deleted",
    "supports_signing",
)


def _have_diverged(source: Body, target: Body) -> bool:
    versions = source.get("versions", {})
    return any(versions.get(number, created) != created for number, created in target.get("versions", {}).items())


class TransitKeys(Collection):
    """The keys of a transit mount."""

    can_delete = False  # without the key, every ciphertext is lost

    async def read(self, server: ReadOnlyServer, name: str) -> Body | None:
        """Read a key's settings, and the creation time of each version in seconds."""
        key = await server.read(self.prefix + name)
        if key is None:
            return None
        if server is self.context.source and key.get("exportable"):
            if key.get("auto_rotate_period"):
                self.report_omission(
                    name, "auto_rotate_period: set it after the cutover, or the two keys would diverge"
                )
            if key["min_decryption_version"] > max(key.get("min_available_version", 0), 1):
                self.report_omission(name, "versions below min_decryption_version: lower it on the source to copy them")
        creation_times = {
            number: parse_time_micros(version["creation_time"]) // 1_000_000 if isinstance(version, dict) else version
            for number, version in (key.get("keys") or {}).items()
        }
        return drop_empty({**{field: key.get(field) for field in _KEY_SETTINGS}, "versions": creation_times})

    def check_importable(self, _name: str, source: Body, target: Body | None) -> None:
        """Reject a key that the source does not export, that the target cannot use, or that would replace another."""
        if not source.get("exportable"):
            raise NotImportable("the key is not exportable: set exportable=true, or re-encrypt its data with a new key")
        if not _SUPPORTED_TYPE.fullmatch(source["type"]):
            raise NotImportable(f"the key type {source['type']} is not supported")
        if source.get("soft_deleted"):
            raise NotImportable("the key is soft-deleted: restore it on the source to copy it")
        if source.get("convergent_encryption") and source.get("convergent_encryption_version") not in {-1, 3}:
            raise NotImportable("the key uses an old version of convergent encryption")
        if target is not None and (source["type"] != target["type"] or _have_diverged(source, target)):
            raise ItemFailed("the target has a different key with this name, or both sides have rotated it")

    async def write(self, name: str, source: Body, target: Body | None, _record_intent: RecordIntent) -> None:
        """Restore the key with all versions that the source exports."""
        creation_times, now = source.get("versions", {}), int(time.time())  # HMAC keys report no times
        exported_keys = await self.read_values(self.context.source, name, source)
        versions = [{**keys, "created": creation_times.get(number, now)} for number, keys in exported_keys.items()]
        body = {"key": {**source, "versions": versions}, "force": target is not None}
        await self.context.target.write(f"sys/import/transit-key/{self.prefix.removesuffix('keys/')}{name}", body)

    async def read_values(self, server: ReadOnlyServer, name: str, source: Body) -> Any:
        """Export the key and the HMAC key of each version, keyed by version number."""
        kind = "hmac" if source["type"] == "hmac" else "signing" if source.get("supports_signing") else "encryption"
        keys, hmac_keys = [await self._export(server, key_kind, name) for key_kind in (kind, "hmac")]
        numbers = [str(number) for number in range(source["min_decryption_version"], source["latest_version"] + 1)]
        if not all(keys.get(number) and hmac_keys.get(number) for number in numbers):
            raise ItemFailed(f"the {server.label} does not export the private key of every version")
        return {number: {"key": keys[number].strip(), "hmac_key": hmac_keys[number]} for number in numbers}

    async def _export(self, server: ReadOnlyServer, kind: str, name: str) -> Body:
        response = await server.read(f"{self.prefix.removesuffix('keys/')}export/{kind}-key/{name}")
        return dict((response or {}).get("keys") or {})
