"""The keys and issuers of a PKI mount, with their IDs, names and defaults."""

import hashlib
from collections.abc import Collection
from typing import Any, Final

from strongroom_node.engines.pki.engine import (
    ISSUER_DIRECTORY,
    ISSUER_PREFIX,
    KEY_DIRECTORY,
    KEY_PREFIX,
    LoadedIssuer,
    load_directory,
    load_issuer,
)
from strongroom_node.engines.pki.records import CAKey, Issuer, NameDirectory
from strongroom_node.engines.pki.x509.keypair import get_key_type, load_public_der
from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.go_values import format_time
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.crypto.x509 import format_serial
from strongroom_node.takeover.converters.engines.pki.issuers import (
    LEAF_BEHAVIORS,
    MIGRATION_LOG,
    SIGNATURE_ALGORITHMS,
    USAGE_BITS,
)
from strongroom_node.takeover.errors import Omitted

_MIGRATION_VERSION: Final = 2
_ALGORITHM_NUMBERS: Final = {name: number for number, name in SIGNATURE_ALGORITHMS.items()}

_DIRECTORY: Final = Layout(NameDirectory, copied="default_follows_latest_issuer", custom="names default")
_KEY: Final = Layout(
    CAKey,
    custom="private public",
    unsupported={"external_key_ref": "its external_key_ref names a key in an HSM or KMS"},
)
_ISSUER: Final = Layout(
    Issuer,
    copied="urls=aia_uris revoked_at=revocation_time",
    custom="certificate key chain manual_chain usage leaf_not_after_behavior revocation_signature_algorithm",
)


class ReturnedIssuers:
    """The issuers that the target gets, and those among them that have their keys there."""

    def __init__(self) -> None:
        self.by_id: dict[str, LoadedIssuer] = {}
        self.ids_with_key: set[str] = set()

    def find_id(self, ca_id: str, preferred_id: str = "") -> str:
        """Return the ID of one of a CA's issuers, or "". The target's CRLs list only those of issuers with a key."""
        ids = (issuer_id for issuer_id, issuer in self.by_id.items() if issuer.ca_id == ca_id)
        return max(ids, key=lambda issuer_id: (issuer_id in self.ids_with_key, issuer_id == preferred_id), default="")


def convert_issuers(mount: HandbackMount) -> ReturnedIssuers:
    """Convert the keys and the issuers. An issuer whose key is omitted returns as a certificate that cannot sign."""
    key_ids = _convert_keys(mount)
    names = load_directory(mount.view, ISSUER_DIRECTORY).names
    all_issuers = {issuer_id: load_issuer(mount.view, issuer_id) for issuer_id in names}
    supported = {
        issuer_id: issuer
        for issuer_id, issuer in all_issuers.items()
        if _is_supported(mount, get_key_type(issuer.certificate.public_key()))
    }
    returned = ReturnedIssuers()
    for record in mount.scan(ISSUER_PREFIX):
        with mount.item(f"issuer/{record.name}", "issuers") as item:
            stored = item.decode(record, _ISSUER)
            if record.name not in supported:
                raise Omitted("Vault has no key_type mldsa")
            key_id = stored.key if stored.key in key_ids else ""
            if key_id != stored.key:
                item.report_change("it cannot sign certificates or CRLs, because its key is omitted")
            identity = {"id": record.name, "name": names[record.name], "key_id": key_id}
            item.put(f"config/issuer/{record.name}", _encode_issuer(mount, item, record.name, supported) | identity)
            returned.by_id[record.name] = supported[record.name]
            if key_id:
                returned.ids_with_key.add(record.name)
    _convert_directory(mount, ISSUER_DIRECTORY, returned.by_id)
    # Without this record, the target looks for the single CA of Vault 1.10 until it has written the record itself.
    mount.put(MIGRATION_LOG, {"hash": hashlib.sha256().hexdigest(), "migrationVersion": _MIGRATION_VERSION})
    return returned


def _is_supported(mount: HandbackMount, key_type: str) -> bool:
    return key_type != "mldsa" or mount.handback.is_openbao


def _convert_keys(mount: HandbackMount) -> set[str]:
    names = load_directory(mount.view, KEY_DIRECTORY).names
    key_ids = set()
    for record in mount.scan(KEY_PREFIX):
        with mount.item(f"key/{record.name}", "keys") as item:
            key = item.decode(record, _KEY)
            key_type = get_key_type(load_public_der(key.public))
            if not _is_supported(mount, key_type):
                raise Omitted("Vault has no key_type mldsa")
            identity = {"id": record.name, "name": names[record.name]}
            material = {"private_key_type": key_type, "private_key": encode_pem("PRIVATE KEY", key.private) + "\n"}
            item.put(f"config/key/{record.name}", identity | material)
            key_ids.add(record.name)
    _convert_directory(mount, KEY_DIRECTORY, key_ids)
    return key_ids


def _convert_directory(mount: HandbackMount, path: str, returned_ids: Collection[str]) -> None:
    if record := mount.get(path):
        with mount.item(path, is_essential=True) as item:
            directory = item.decode(record, _DIRECTORY)
            default = directory.default if directory.default in returned_ids else ""
            if default != directory.default:
                item.report_change("it has no default, because that is omitted")
            item.put(path, _DIRECTORY.encode(directory) | {"default": default})


def _encode_issuer(
    mount: HandbackMount, item: HandbackItem, issuer_id: str, issuers: dict[str, LoadedIssuer]
) -> dict[str, Any]:
    issuer = issuers[issuer_id]
    stored = issuer.stored
    behavior = stored.leaf_not_after_behavior
    if behavior == "always_enforce_err" and mount.handback.is_openbao:
        behavior = "err"
        item.omit_restriction("leaf_not_after_behavior", "it becomes err, so a CA may outlive the issuer that signs it")
    chain = [issuers[chain_id].pem + "\n" for chain_id in stored.effective_chain if chain_id in issuers]
    if len(chain) < len(stored.effective_chain):
        item.report_change("its ca_chain is shorter, because an issuer in it is omitted")
    return _ISSUER.encode(stored) | {
        "certificate": issuer.pem + "\n",
        "ca_chain": chain,
        "manual_chain": [chain_id for chain_id in stored.manual_chain if chain_id in issuers] or None,
        "serial_number": format_serial(issuer.certificate.serial_number),
        "not_after_behavior": LEAF_BEHAVIORS.index(behavior),
        "usage": sum(USAGE_BITS.get(usage, 0) for usage in set(stored.usage)),
        "revocation_signature_algorithm": _ALGORITHM_NUMBERS[stored.revocation_signature_algorithm],
        "revoked": bool(stored.revoked_at),
        "revocation_time_utc": format_time(stored.revoked_at),
        "last_modified": format_time(mount.handback.now),
        "version": 1,
    }
