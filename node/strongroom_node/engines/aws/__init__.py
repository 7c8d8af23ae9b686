"""The AWS secrets engine: leased IAM users and STS sessions."""

from strongroom_node.engines.aws import config, credentials, roles, static_roles
from strongroom_node.engines.aws.engine import ROOT_CONFIG, AWSSecretsEngine
from strongroom_node.engines.aws.restore import RESTORE_RULES
from strongroom_node.engines.aws.sessions import SESSION_SECRET_TYPE
from strongroom_node.engines.aws.users import USER_SECRET_TYPE
from strongroom_node.sdk.cloud.aws import rotation as aws_rotation
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.rotation import root as root_rotation

ENGINE = EngineType(
    name="aws",
    summary="Generates dynamic AWS credentials.",
    create=AWSSecretsEngine,
    paths=(*config.PATHS, *aws_rotation.PATHS, *roles.PATHS, *credentials.PATHS, *static_roles.PATHS),
    secrets=(USER_SECRET_TYPE, SESSION_SECRET_TYPE),
    tasks=(root_rotation.TASK, static_roles.TASK),
    # A configured mount has one external system, AWS, whose name is "".
    list_external_systems=lambda engine: () if ROOT_CONFIG.get(engine.view) is None else ("",),
    record_checks=(roles.RECORD_CHECK,),
    restore=RESTORE_RULES,
    help="With the credentials in config/root, the engine creates an IAM user for each lease and deletes "
    "it when the lease expires, or requests temporary credentials from STS. A role selects the "
    "credential type and its permissions.",
)
