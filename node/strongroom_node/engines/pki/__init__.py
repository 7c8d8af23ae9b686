"""The PKI engine: each mount is a certificate authority (CA)."""

from strongroom_node.engines.pki.acme import directory as acme
from strongroom_node.engines.pki.acme.records import delete_due_records
from strongroom_node.engines.pki.crl_publisher import refresh_crls
from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.engines.pki.parent_revocation import is_certificate_revoked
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
from strongroom_node.engines.pki.restore import RESTORE_RULES
from strongroom_node.sdk.engine import EngineType


async def run_periodic_work(engine: PKIEngine) -> float:
    """Run a mount's periodic work: rebuild CRLs that expire soon, tidy, and delete expired ACME records.

    Return the time at which the next work is due.
    """
    return min(await refresh_crls(engine), await tidy.run_periodic_tidy(engine), await delete_due_records(engine))


async def run_periodic_work_during_takeover_hold(engine: PKIEngine) -> None:
    """Run the periodic work, except the tidy, while the cluster is on hold after a takeover from Vault.

    CRLs are still rebuilt, because an expired CRL would make clients reject valid certificates.
    """
    await refresh_crls(engine)
    await delete_due_records(engine)


ENGINE = EngineType(
    name="pki",
    summary="Issues certificates.",
    create=PKIEngine,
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
    periodic=run_periodic_work,
    periodic_during_takeover_hold=run_periodic_work_during_takeover_hold,
    record_checks=(roles.RECORD_CHECK,),
    restore=RESTORE_RULES,
    is_certificate_revoked=is_certificate_revoked,
    help="Generate or import a CA, and write a role that defines what may be issued. Then call `issue` "
    "for a private key with its certificate, or `sign` to sign a CSR.",
)
