"""The RADIUS auth method: users log in with a username and password that a RADIUS server verifies."""

from strongroom_node.auth.radius import config, login, users
from strongroom_node.auth.radius.engine import RADIUSEngine
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="radius",
    summary="Logs in with a name and password of a RADIUS server.",
    make=RADIUSEngine,
    paths=(*config.PATHS, *users.PATHS, *login.PATHS),
    is_auth=True,
    login_path="login/{username}",
    renew_login=login.renew,
    help="The server checks passwords; people get policies here, by name or all the same.",
)
