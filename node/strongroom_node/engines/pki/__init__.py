"""The PKI engine: each mount is a certificate authority (CA)."""

from strongroom_node.engines.pki.acme import directory as acme
from strongroom_node.engines.pki.acme.records import remove_due
from strongroom_node.engines.pki.crl_publisher import keep_current
from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.engines.pki.paths import (
    crl,
    fetch,
    import_issuers,
    intermediate,
    issue,
    issuers,
    keys,
    ocsp,
    resign_crls,
    revoke,
    roles,
    root,
    search,
    tidy,
    urls,
)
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
        *crl.PATHS,
        *resign_crls.PATHS,
        *fetch.PATHS,
        *ocsp.PATHS,
        *acme.PATHS,
        *revoke.PATHS,
        *issue.PATHS,
        *intermediate.PATHS,
        *root.PATHS,
        *import_issuers.PATHS,
        *issuers.PATHS,
        *keys.PATHS,
        *roles.PATHS,
        *search.PATHS,
        *tidy.PATHS,
        *urls.PATHS,
    ),
    secrets=(revoke.LEASE,),
    periodic=tend,
    help="Make or import an authority, write a role that says what may be issued, and ask `issue` for a key with its "
    "certificate, or `sign` for a certificate for a CSR.",
)
