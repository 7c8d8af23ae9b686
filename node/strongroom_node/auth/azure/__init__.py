"""The Azure auth method: managed identities and applications log in with an Entra ID access token."""

from strongroom_node.auth.azure import config, login, roles
from strongroom_node.auth.azure.engine import CONFIG, ROLES, AzureAuthEngine
from strongroom_node.auth.azure.probe import create_probe
from strongroom_node.sdk.cloud.azure import rotation as azure_rotation
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.rotation import root as root_rotation

ENGINE = EngineType(
    name="azure",
    summary="Authenticates Azure managed identities and applications.",
    create=AzureAuthEngine,
    paths=(*config.PATHS, *azure_rotation.PATHS, *roles.PATHS, *login.PATHS),
    tasks=azure_rotation.TASKS,
    tear_down=root_rotation.tear_down,
    is_auth=True,
    create_probe=create_probe,
    login_path="login",
    get_login_role=login.resolve_login_role,
    renew_login=login.renew,
    token_records=("role/", ROLES),
    restore=RestoreRules(
        roles={"role/": ROLES}, returning={"config": CONFIG}, credentials=root_rotation.STORAGE_LOCATIONS
    ),
    help="A caller presents an access token of the configured tenant. Roles bind its principal, groups and resource.",
)
