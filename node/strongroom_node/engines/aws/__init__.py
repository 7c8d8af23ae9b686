"""The AWS secrets engine: leased IAM users and STS sessions."""

from strongroom_node.engines.aws import config, credentials, roles, static_roles
from strongroom_node.engines.aws.engine import ROOT, AWSSecretsEngine
from strongroom_node.engines.aws.sessions import SESSION
from strongroom_node.engines.aws.users import USER
from strongroom_node.sdk import aws_rotation
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="aws",
    summary="Makes access keys of AWS that end by themselves.",
    make=AWSSecretsEngine,
    paths=(*config.PATHS, *aws_rotation.PATHS, *roles.PATHS, *credentials.PATHS, *static_roles.PATHS),
    secrets=(USER, SESSION),
    tasks=(aws_rotation.TASK, static_roles.TASK),
    connections=lambda engine: () if ROOT.get(engine.view) is None else ("",),
    help="With the keys of config/root the engine makes an IAM user for each lease, and removes it when that ends, or "
    "asks AWS for a session, which ends by itself. A role says which of them, and what they may do.",
)
