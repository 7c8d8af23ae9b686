"""The CRLs of a PKI mount. The target serves our CRLs until its first rebuild, which uses a higher CRL number."""

from collections import defaultdict
from typing import Any, Final

from cryptography import x509

from strongroom_node.engines.pki.crl_publisher import CRL_PREFIX, REVOKED_PREFIX
from strongroom_node.engines.pki.engine import CRL_CONFIG, DEFAULT_CRL_CONFIG
from strongroom_node.engines.pki.records import CRLManifest, DeltaCRL
from strongroom_node.engines.pki.x509.serials import format_serial_key
from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.converters.engines.pki.certificates import (
    REVOCATION,
    build_placeholder,
    encode_revocation,
    format_target_serial,
)
from strongroom_node.handback.converters.engines.pki.issuers import ReturnedIssuers
from strongroom_node.handback.go_values import format_time
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.crypto.x509 import format_serial
from strongroom_storage.crypto.entropy import random_uuid

_MANIFEST: Final = Layout(
    CRLManifest, custom="number next_update header trailer parts is_disabled", ignored="this_update"
)
_DELTA: Final = Layout(DeltaCRL, custom="number der", ignored="this_update next_update")


def convert_crls(mount: HandbackMount, issuers: ReturnedIssuers) -> None:
    """Convert the CRLs of each CA that has its key in the target. They are essential, like the revocations."""
    state: dict[str, dict[str, Any]] = defaultdict(dict)
    for ca_id in sorted({issuers.by_id[issuer_id].ca_id for issuer_id in issuers.ids_with_key}):
        if mount.get(f"{CRL_PREFIX}{ca_id}/head") is None:
            continue
        crl_id = random_uuid()
        with mount.item(f"issuer/{issuers.find_id(ca_id)}/crl", is_essential=True) as item:
            for name, value in _convert_crl(mount, item, issuers, ca_id, crl_id).items():
                state[name][crl_id] = value
        ids = (issuer_id for issuer_id in issuers.ids_with_key if issuers.by_id[issuer_id].ca_id == ca_id)
        state["issuer_id_crl_map"].update(dict.fromkeys(ids, crl_id))
    if state:
        modified = dict.fromkeys(("last_modified", "delta_last_modified"), format_time(mount.handback.now))
        mount.put("crls/config", {**state, **modified})
        if not (CRL_CONFIG.get(mount.view) or DEFAULT_CRL_CONFIG).auto_rebuild:
            mount.report_change("config/crl", "without auto_rebuild, nothing renews a CRL before it expires")
    for issuer_id, issuer in issuers.by_id.items():
        if issuer.stored.key and issuer_id not in issuers.ids_with_key:
            mount.omit(f"issuer/{issuer_id}/crl", "its issuer's key is omitted", f"{CRL_PREFIX}{issuer.ca_id}/")
    mount.discard(CRL_PREFIX)  # the CRLs of deleted and omitted issuers


def _convert_crl(
    mount: HandbackMount, item: HandbackItem, issuers: ReturnedIssuers, ca_id: str, crl_id: str
) -> dict[str, Any]:
    """Write a CA's CRLs, and return its entries for the maps in `crls/config`."""
    prefix = f"{CRL_PREFIX}{ca_id}/"
    manifest = item.decode(mount.require(prefix + "head"), _MANIFEST)
    parts = (item.read(mount.require(f"{prefix}part/{key}"))[:size] for key, size in manifest.parts)
    der = manifest.header + (b"" if manifest.is_disabled else b"".join(parts)) + manifest.trailer
    if der:
        item.put(f"crls/{crl_id}", der)
        _add_shadowed_revocations(mount, item, issuers, ca_id, x509.load_der_x509_crl(der))
    last_number = manifest.number
    if record := mount.get(prefix + "delta"):
        delta = item.decode(record, _DELTA)
        item.put(f"crls/{crl_id}-delta", delta.der)
        last_number = max(last_number, delta.number)
    has_pending = False
    for record in mount.scan(prefix + "new/"):
        item.claim(record)
        item.put(f"delta-wal/{format_target_serial(int(record.name.rpartition('/')[2], 16))}", {})
        has_pending = True
    if has_pending:
        item.report_change("its latest revocations reach the complete CRL at the next rebuild: read crl/rotate")
    return {
        "crl_number_map": last_number + 1,
        "last_complete_number_map": manifest.number,
        "crl_expiration_map": format_time(manifest.next_update),
    }


def _add_shadowed_revocations(
    mount: HandbackMount, item: HandbackItem, issuers: ReturnedIssuers, ca_id: str, crl: x509.CertificateRevocationList
) -> None:
    """Add a revocation for each entry whose serial number another CA has revoked too, so that rebuilds keep it."""
    issuer_id = issuers.find_id(ca_id)
    for entry in crl:
        serial = entry.serial_number
        record = mount.get(REVOKED_PREFIX + format_serial_key(serial))
        if record and REVOCATION.decode(record.peek()).ca_id not in {ca_id, ""}:
            placeholder = build_placeholder(serial, issuers.by_id[issuer_id].not_after)
            revocation = encode_revocation(placeholder, int(entry.revocation_date_utc.timestamp()), issuer_id)
            item.put(f"revoked/{format_target_serial(serial)}-{ca_id}", revocation)
            item.report_change(f"{format_serial(serial)} stays on it, but OCSP reports it only for another CA")
