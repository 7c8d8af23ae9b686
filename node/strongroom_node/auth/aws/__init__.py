"""The AWS auth method: IAM principals and EC2 instances log in with a proof of identity that AWS signs or verifies."""

from strongroom_node.auth.aws import config, documents, lists, login, roles, tags
from strongroom_node.auth.aws.engine import ROLES, AWSAuthEngine
from strongroom_node.auth.aws.probe import create_probe
from strongroom_node.auth.aws.restore import RESTORE_RULES
from strongroom_node.sdk.cloud.aws import rotation as aws_rotation
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.rotation import root as root_rotation

ENGINE = EngineType(
    name="aws",
    summary="Authenticates AWS IAM principals and EC2 instances.",
    create=AWSAuthEngine,
    paths=(
        *config.PATHS,
        *aws_rotation.PATHS,
        *documents.PATHS,
        *roles.PATHS,
        *tags.PATHS,
        *lists.declare_list_paths(lists.ACCESS_LIST),
        *login.PATHS,
    ),
    is_auth=True,
    create_probe=create_probe,
    login_path="login",
    renew_login=login.renew,
    tasks=(root_rotation.TASK,),
    periodic=lists.run_periodic_tidy,
    token_records=("role/", ROLES),
    restore=RESTORE_RULES,
    help="The caller signs a GetCallerIdentity request, which this method sends to AWS STS to verify the "
    "caller's identity.",
)
