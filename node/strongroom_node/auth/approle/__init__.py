"""The AppRole auth method: applications log in with a role ID and a secret ID limited by TTL, uses and CIDR."""

from strongroom_node.auth.approle import login, role_fields, roles, secret_ids, tidy
from strongroom_node.auth.approle.engine import ROLES, AppRoleEngine
from strongroom_node.auth.approle.restore import RESTORE_RULES
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="approle",
    summary="Authenticates applications with a role ID and a secret ID.",
    create=AppRoleEngine,
    paths=(*roles.PATHS, *role_fields.PATHS, *secret_ids.PATHS, *tidy.PATHS, *login.PATHS),
    is_auth=True,
    login_path="login",
    get_login_alias=login.resolve_login_alias,
    is_exempt_from_lockout=login.is_exempt_from_lockout,
    get_login_role=login.resolve_login_role,
    renew_login=login.renew,
    preview_logins=login.preview_logins,
    periodic=tidy.run_periodic_work,
    token_records=("role/", ROLES),
    restore=RESTORE_RULES,
    help="The role ID identifies the role, and the secret ID is its credential. They can be delivered separately.",
)
