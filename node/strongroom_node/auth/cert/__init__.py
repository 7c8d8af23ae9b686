"""The cert auth method: clients log in with their TLS client certificate."""

from strongroom_node.auth.cert import config, login, revocation, roles
from strongroom_node.auth.cert.engine import CertEngine
from strongroom_node.auth.cert.records import ROLES
from strongroom_node.auth.cert.restore import RESTORE_RULES
from strongroom_node.sdk.engine import EngineType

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
    restore=RESTORE_RULES,
    help="A role trusts CAs or a single certificate, and sets constraints that client certificates must meet.",
)
