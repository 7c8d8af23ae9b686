"""The RADIUS auth method: users log in with a username and password that a RADIUS server verifies."""

from strongroom_node.auth.radius import config, login, users
from strongroom_node.auth.radius.engine import CONFIG, USERS, RADIUSEngine
from strongroom_node.auth.radius.probe import create_probe
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.restore.merges import report_former_config
from strongroom_node.sdk.restore.rules import RestoreRules

ENGINE = EngineType(
    name="radius",
    summary="Authenticates users against a RADIUS server.",
    create=RADIUSEngine,
    paths=(*config.PATHS, *users.PATHS, *login.PATHS),
    is_auth=True,
    create_probe=create_probe,
    login_path="login/{username}",
    renew_login=login.renew,
    preview_logins=login.preview_logins,
    token_records=("config", CONFIG),
    restore=RestoreRules(data=(CONFIG.prefix,), users={"users/": USERS}, merge=report_former_config),
    help="The server verifies passwords. Policies are assigned in this mount, per user or to all unregistered users.",
)
