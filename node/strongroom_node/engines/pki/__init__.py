"""The PKI engine: each mount is a certificate authority (CA)."""

from strongroom_node.engines.pki import (
    addresses,
    crls,
    custom_lists,
    files,
    generating,
    importing,
    issuers,
    issuing,
    keys,
    ocsp,
    revoking,
    roles,
    searching,
    subordinates,
    tidy,
)
from strongroom_node.engines.pki.acme import directory as acme
from strongroom_node.engines.pki.acme.records import remove_due
from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.engines.pki.publishing import keep_current
from strongroom_node.sdk.engine import EngineType


async def tend(engine: PKIEngine) -> None:
    """Run a mount's periodic work: rebuild CRLs that expire soon, tidy, and delete expired ACME records."""
    await keep_current(engine)
    await tidy.tend(engine)
    await remove_due(engine)


ENGINE = EngineType(
    name="pki",
    summary="Issues certificates.",
    make=PKIEngine,
    paths=(
        *crls.PATHS,
        *custom_lists.PATHS,
        *files.PATHS,
        *ocsp.PATHS,
        *acme.PATHS,
        *revoking.PATHS,
        *issuing.PATHS,
        *subordinates.PATHS,
        *generating.PATHS,
        *importing.PATHS,
        *issuers.PATHS,
        *keys.PATHS,
        *roles.PATHS,
        *searching.PATHS,
        *tidy.PATHS,
        *addresses.PATHS,
    ),
    secrets=(revoking.LEASE,),
    periodic=tend,
    help="Make or import an authority, write a role that says what may be issued, and ask `issue` for a key with its "
    "certificate, or `sign` for a certificate for a CSR.",
)
