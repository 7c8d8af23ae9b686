"""The userpass auth method: usernames and password hashes stored in the cluster."""

from strongroom_node.auth.userpass import login, users
from strongroom_node.auth.userpass.engine import UserpassEngine
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="userpass",
    summary="Logs in with a user name and a password.",
    make=UserpassEngine,
    paths=(*users.PATHS, *login.PATHS),
    is_auth=True,
    login_path="login/{username}",
    alias_of_login=login.resolve_login_alias,
    renew_login=login.renew,
    help="Users and their passwords are kept by this method itself. Names are not case-sensitive.",
)
