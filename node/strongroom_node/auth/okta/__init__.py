"""The Okta auth method: users log in with a password, and a second factor, that Okta verifies."""

from strongroom_node.auth.okta import config, login, mappings
from strongroom_node.auth.okta.engine import CONFIG, GROUPS, USERS, OktaEngine
from strongroom_node.auth.okta.probe import create_probe
from strongroom_node.sdk.api import EngineType, RestoreRules
from strongroom_node.sdk.restore.merges import report_former_config

ENGINE = EngineType(
    name="okta",
    summary="Authenticates users against Okta.",
    create=OktaEngine,
    paths=(*config.PATHS, *mappings.PATHS, *login.PATHS),
    is_auth=True,
    create_probe=create_probe,
    login_path="login/{username}",
    renew_login=login.renew,
    preview_logins=login.preview_logins,
    token_records=("config", CONFIG),
    restore=RestoreRules(
        data=(CONFIG.prefix,), roles={"groups/": GROUPS}, users={"users/": USERS}, merge=report_former_config
    ),
    help="Okta verifies the password and a push or TOTP factor. Policies are assigned in this mount, to users and to "
    "groups. With an API token, a user's groups also come from Okta.",
)
