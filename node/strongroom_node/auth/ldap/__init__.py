"""The LDAP auth method: users log in with their directory username and password."""

from strongroom_node.auth.ldap import config, login, mappings, rotation
from strongroom_node.auth.ldap.engine import CONFIG, GROUPS, USERS, LDAPEngine
from strongroom_node.auth.ldap.probe import create_probe
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.restore.rules import RestoreRules

ENGINE = EngineType(
    name="ldap",
    summary="Authenticates users with their LDAP username and password.",
    create=LDAPEngine,
    paths=(*config.PATHS, *rotation.PATHS, *mappings.PATHS, *login.PATHS),
    is_auth=True,
    create_probe=create_probe,
    login_path="login/{username}",
    get_login_alias=login.resolve_login_alias,
    renew_login=login.renew,
    preview_logins=login.preview_logins,
    token_records=("config", CONFIG),
    record_checks=(config.RECORD_CHECK,),
    restore=RestoreRules(roles={"groups/": GROUPS}, returning={"config": CONFIG}, users={"users/": USERS}),
    help="The directory verifies passwords and provides groups. Policies are mapped to groups and users in this mount.",
)
