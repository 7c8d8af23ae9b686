"""The LDAP auth method: users log in with their directory username and password."""

from strongroom_node.auth.ldap import config, login, mappings, rotation
from strongroom_node.auth.ldap.engine import LDAPEngine
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="ldap",
    summary="Logs in with a name and password of an LDAP directory.",
    make=LDAPEngine,
    paths=(*config.PATHS, *rotation.PATHS, *mappings.PATHS, *login.PATHS),
    is_auth=True,
    login_path="login/{username}",
    alias_of_login=login.resolve_login_alias,
    renew_login=login.renew,
    help="The directory checks passwords and knows the groups; policies are given to groups and people here.",
)
