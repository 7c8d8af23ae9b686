"""The GCP auth method: service accounts and Compute Engine instances log in with a JWT."""

from strongroom_node.auth.gcp import config, login, roles
from strongroom_node.auth.gcp.engine import GCPAuthEngine
from strongroom_node.auth.gcp.probe import create_probe
from strongroom_node.auth.gcp.records import ROLES
from strongroom_node.auth.gcp.restore import RESTORE_RULES
from strongroom_node.sdk.cloud.gcp import mount as gcp_mount
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.rotation import root as root_rotation

ENGINE = EngineType(
    name="gcp",
    summary="Authenticates GCP service accounts and Compute Engine instances.",
    create=GCPAuthEngine,
    paths=(*config.PATHS, gcp_mount.ROTATE_ROOT, *roles.PATHS, *login.PATHS),
    tasks=gcp_mount.TASKS,
    tear_down=root_rotation.tear_down,
    is_auth=True,
    create_probe=create_probe,
    login_path="login",
    get_login_role=login.resolve_login_role,
    renew_login=login.renew,
    token_records=("role/", ROLES),
    record_checks=(roles.RECORD_CHECK,),
    restore=RESTORE_RULES,
    help="The caller presents a JWT that its service account signed (roles of type iam), or the identity token of "
    "its instance (type gce). The method then looks up the account or instance in GCP.",
)
