"""Export the revocations and CRL numbers that a failover has lost, and repeat them in another copy of the mount."""

import re
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, cast

from strongroom_node.engines.pki import revocation
from strongroom_node.engines.pki.crl_publisher import CRL_PREFIX, REVOKED_PREFIX
from strongroom_node.engines.pki.engine import ISSUER_PREFIX, PKIEngine
from strongroom_node.sdk.engine import Engine

_EXPORTED_KEY: Final = re.compile(
    f"{REVOKED_PREFIX}(?P<serial>[^/]+)|{ISSUER_PREFIX}(?P<issuer_id>[^/]+)|{CRL_PREFIX}(?P<ca_id>[^/]+)/(?:head|delta)"
)


class LostWrites(NamedTuple):
    """The writes to one mount that clients may have seen."""

    certificates: Sequence[tuple[str, bytes, bytes]] = ()
    """Each serial number's key, followed by the result of `export_revocation`."""
    issuers: Sequence[tuple[str, int]] = ()
    """The ID of each revoked issuer, and the time of its revocation."""
    crls: Sequence[tuple[str, int]] = ()
    """The ID of each CA, and the number of a CRL that it has published."""


def is_exported(key: str) -> bool:
    """Return whether `export_write` needs the last value of a mount's record, even if that was deleted later."""
    return _EXPORTED_KEY.fullmatch(key) is not None


def export_write(read: Callable[[str], bytes | None], key: str) -> LostWrites | None:
    """Return what the write of a record must repeat, if anything. `read` returns a record of a mount of any type."""
    if (match := _EXPORTED_KEY.fullmatch(key)) is None:
        return None
    if serial := match["serial"]:
        exported = revocation.export_revocation(read, serial)
        return None if exported is None else LostWrites(certificates=[(serial, *exported)])
    if issuer_id := match["issuer_id"]:
        revoked_at = revocation.export_issuer_revocation(read(key) or b"")
        return LostWrites(issuers=[(issuer_id, revoked_at)]) if revoked_at else None
    number = revocation.export_crl_number(read(key) or b"")
    return LostWrites(crls=[(match["ca_id"], number)]) if number else None


async def repeat_writes(engine: Engine, writes: LostWrites) -> None:
    """Revoke the issuers and certificates in a PKI mount, and exceed the CRL numbers. Idempotent."""
    pki_engine = cast("PKIEngine", engine)
    await revocation.repeat_issuer_revocations(pki_engine, dict(writes.issuers))
    await revocation.repeat_revocations(pki_engine, writes.certificates)
    for ca_id, number in writes.crls:
        await revocation.supersede_crl(pki_engine, ca_id, number)
