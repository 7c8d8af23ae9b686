"""The userpass auth method: usernames and password hashes stored in the cluster."""

from strongroom_node.auth.userpass import login, users
from strongroom_node.auth.userpass.engine import USERS, UserpassEngine
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.restore.rules import RestoreRules

ENGINE = EngineType(
    name="userpass",
    summary="Authenticates users with a username and password.",
    create=UserpassEngine,
    paths=(*users.PATHS, *login.PATHS),
    is_auth=True,
    login_path="login/{username}",
    get_login_alias=login.resolve_login_alias,
    has_disposable_login_writes=True,  # a login only rehashes the password
    renew_login=login.renew,
    preview_logins=login.preview_logins,
    token_records=("users/", USERS),
    restore=RestoreRules(users={"users/": USERS}),
    help="This method stores users and their password hashes. Usernames are not case-sensitive.",
)
