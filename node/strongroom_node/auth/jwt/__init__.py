"""The JWT/OIDC auth method, mounted as `jwt` or `oidc`: log in with a signed JWT or through an OIDC provider."""

from strongroom_node.auth.jwt import config, login, oidc, pages, roles
from strongroom_node.auth.jwt.engine import JWTEngine
from strongroom_node.auth.jwt.probe import create_probe
from strongroom_node.auth.jwt.record import CONFIG, ROLES
from strongroom_node.auth.jwt.state import STATE_PREFIX
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.restore.merges import report_former_config
from strongroom_node.sdk.restore.rules import RestoreRules

ENGINE = EngineType(
    name="jwt",
    summary="Authenticates with a JWT from another system, or through an OIDC provider.",
    create=JWTEngine,
    paths=(*config.PATHS, *roles.PATHS, *login.PATHS, *oidc.PATHS),
    is_auth=True,
    create_probe=create_probe,
    login_path="login",
    has_stateless_login=True,
    has_disposable_login_writes=True,  # a catch-up also replaces the key of the OAuth states
    response_headers=tuple(pages.HEADERS),
    get_login_role=oidc.resolve_login_role,
    renew_login=login.renew,
    periodic=oidc.run_periodic_cleanup,
    periodic_during_takeover_hold=oidc.run_periodic_cleanup,
    token_records=("role/", ROLES),
    record_checks=(config.RECORD_CHECK,),
    restore=RestoreRules(
        data=(CONFIG.prefix,), roles={"role/": ROLES}, credentials=(STATE_PREFIX,), merge=report_former_config
    ),
    help="A role defines which JWTs are accepted, which claim identifies the user, and which policies are granted.",
)
