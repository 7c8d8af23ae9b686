"""The CRLs of a PKI mount. The old CRLs are served until the first rebuild, which uses a higher CRL number."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, cast

from cryptography import x509

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.crl_publisher import (
    CRL_PREFIX,
    REVOKED_PREFIX,
    build_pending_key,
    find_revocation_signer,
    import_crl,
    map_cas_to_issuers,
    publish_crl,
)
from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.engines.pki.records import CRLManifest, DeltaCRL
from strongroom_node.engines.pki.x509.serials import format_serial_key
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS
from strongroom_node.takeover.context import SourceMount
from strongroom_node.takeover.converters.engines.pki.issuers import MIGRATION_LOG
from strongroom_node.takeover.errors import FormatInvalid
from strongroom_node.takeover.records import Outcome, Record

DER_BYTES_MAX: Final = 512 << 10
"""Maximum size of an old CRL that is copied unchanged, which must fit one 1 MiB record. A larger CRL is rebuilt."""

_OBSOLETE_KEYS: Final = ("crl", "crls/", "delta-crl", "delta-wal/", "unified-crls/", "unified-delta-wal/")


@dataclass(frozen=True, slots=True)
class _OldCRL:
    """A CRL that the old server signed. Times are Unix seconds, and `number` is 0 if it has none."""

    record: Record
    der: bytes
    parsed: x509.CertificateRevocationList
    number: int
    this_update: int
    next_update: int


def convert_crls(mount: SourceMount) -> None:
    """Store the CRL of each CA whose key is in the mount."""
    engine = cast("PKIEngine", mount.engine)
    locations = _locate_crls(mount, engine)
    for ca_id in map_cas_to_issuers(engine):
        _convert_crl(mount, engine, ca_id, *locations.get(ca_id, (0, "")))
    mount.discard(*_OBSOLETE_KEYS)


def _locate_crls(mount: SourceMount, engine: PKIEngine) -> dict[str, tuple[int, str]]:
    """Return for each CA the last CRL number that it has used, and the storage key of its complete CRL."""
    directory = engine.get_issuer_directory()
    locations = {}
    if directory.default and not mount.get(MIGRATION_LOG):
        locations[engine.get_issuer(directory.default).ca_id] = 0, "crl"
    if record := mount.get("crls/config"):
        with mount.item("crl", is_essential=True) as item:
            fields = item.read_json(record)
            fields.ignore("last_complete_number_map", "crl_expiration_map", "last_modified", "delta_last_modified")
            next_numbers = fields.raw("crl_number_map") or {}
            for issuer_id, crl_id in fields.text_map("issuer_id_crl_map").items():
                if issuer_id in directory.names:
                    ca_id = engine.get_issuer(issuer_id).ca_id
                    location = max(0, int(next_numbers.get(crl_id, 0)) - 1), f"crls/{crl_id}"
                    locations[ca_id] = max(location, locations.get(ca_id, location))
    return locations


def _read_crl(mount: SourceMount, key: str) -> _OldCRL | None:
    """Return a CRL, or None if it is missing or unreadable. The revocations suffice to sign another."""
    if record := mount.get(key):
        with suppress(FormatInvalid, x509.InvalidVersion, *PARSE_ERRORS):
            der = record.peek()
            crl = x509.load_der_x509_crl(der)
            values = (extension.value for extension in crl.extensions)
            number = next((value.crl_number for value in values if isinstance(value, x509.CRLNumber)), 0)
            next_update = crl.next_update_utc or crl.last_update_utc
            return _OldCRL(record, der, crl, number, int(crl.last_update_utc.timestamp()), int(next_update.timestamp()))
    return None


def _convert_crl(mount: SourceMount, engine: PKIEngine, ca_id: str, last_number: int, key: str) -> None:
    complete_crl = _read_crl(mount, key) if key else None
    delta_crl = _read_crl(mount, f"{key}-delta") if complete_crl else None
    old_crls = [crl for crl in (complete_crl, delta_crl) if crl]
    highest_number = max((crl.number for crl in old_crls), default=0)
    listed_keys = _iter_pending_keys(mount, ca_id, complete_crl.parsed) if complete_crl else ()
    # The next CRL number is derived from the stored CRLs, so copy them only if one has the last number used.
    if complete_crl and highest_number >= last_number and all(len(crl.der) <= DER_BYTES_MAX for crl in old_crls):
        manifest = CRLManifest(
            number=complete_crl.number,
            this_update=complete_crl.this_update,
            next_update=complete_crl.next_update,
            header=complete_crl.der,
            trailer=b"",
        )
        import_crl(engine, ca_id, manifest, listed_keys)
        if delta_crl:
            delta_record = DeltaCRL(
                number=delta_crl.number,
                this_update=delta_crl.this_update,
                next_update=delta_crl.next_update,
                der=delta_crl.der,
            )
            with mount.view.transaction() as tx:
                tx.put(f"{CRL_PREFIX}{ca_id}/delta", records.encode(delta_record))
        for crl in old_crls:
            mount.store.set_outcome(crl.record.number, Outcome.CONVERTED)
        return
    import_crl(
        engine,
        ca_id,
        CRLManifest(number=max(highest_number, last_number), this_update=0, next_update=0, header=b"", trailer=b""),
        listed_keys,
    )
    revocation_signer = find_revocation_signer(engine, ca_id)
    if revocation_signer is not None and revocation_signer.signer.is_external:  # the conversion is offline
        mount.report_change("crl", "a CA has no CRL until its external key has signed one, a minute after startup")
    elif revocation_signer is not None:
        mount.conversion.run(publish_crl(engine, ca_id))
    elif complete_crl:
        mount.omit(
            "crl", "an old CRL cannot be stored, and no issuer of its CA can sign a new one", complete_crl.record
        )


def _iter_pending_keys(mount: SourceMount, ca_id: str, crl: x509.CertificateRevocationList) -> Iterator[str]:
    """Yield the storage keys of the pending revocations that `crl` already lists.

    A revocation is pending until a complete CRL includes it. Those that `crl` lacks stay pending for the next CRL.
    """
    for entry in crl:
        serial = format_serial_key(entry.serial_number)
        if packed := mount.view.get(REVOKED_PREFIX + serial):
            key = build_pending_key(ca_id, records.decode_revocation(packed).not_after, serial)
            if mount.view.get_modify_index(key):  # 0 if the key does not exist
                yield key
