"""The cert auth method: clients log in with their TLS client certificate."""

from strongroom_node.auth.cert import config, login, revocation, roles
from strongroom_node.auth.cert.engine import CertEngine
from strongroom_node.auth.cert.records import CONFIG, CRLS, REVOCATION_MARKER_KEY, ROLES
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates


async def _report_returned_roles(states: RestoreStates) -> None:
    """Name the deleted roles. Deleting one that trusts a single certificate is a common way to revoke that."""
    for key in await states.list_deleted(ROLES.prefix):
        states.report(Outcome.RETURNED, f"certs/{ROLES.decode_name(key)}")


ENGINE = EngineType(
    name="cert",
    summary="Authenticates clients with a TLS client certificate.",
    create=CertEngine,
    paths=(*roles.PATHS, *config.PATHS, *revocation.PATHS, *login.PATHS),
    is_auth=True,
    login_path="login",
    has_stateless_login=True,
    renew_login=login.renew,
    periodic=revocation.refresh_crls,
    periodic_during_takeover_hold=revocation.refresh_crls,
    token_records=("certs/", ROLES),
    record_checks=(roles.RECORD_CHECK,),
    restore=RestoreRules(
        data=(CONFIG.prefix,),
        roles={"certs/": ROLES},
        returning={"crls/": CRLS},
        credentials=(REVOCATION_MARKER_KEY,),
        merge=_report_returned_roles,
    ),
    help="A role trusts CAs or a single certificate, and sets constraints that client certificates must meet.",
)
