"""Check an EC2 instance against the constraints of a role."""

from strongroom_node.auth.aws.api import AWSAccountClient, EC2Instance
from strongroom_node.auth.aws.arn import matches_bound_arn, parse_arn
from strongroom_node.auth.aws.engine import Role
from strongroom_node.sdk.errors import PermissionDenied


async def check_instance(aws: AWSAccountClient, role: Role, instance: EC2Instance, account: str, region: str) -> None:
    """Raise PermissionDenied unless the instance meets every constraint of the role. An empty value meets none."""
    actual_values = {
        "bound_account_id": account,
        "bound_ami_id": instance.image,
        "bound_ec2_instance_id": instance.id,
        "bound_region": region,
        "bound_subnet_id": instance.subnet,
        "bound_vpc_id": instance.vpc,
    }
    for name, value in actual_values.items():
        if role.bounds.get(name) and value not in role.bounds[name]:
            raise _build_constraint_error(name)
    profiles, roles = role.bounds.get("bound_iam_instance_profile_arn"), role.bounds.get("bound_iam_role_arn")
    if profiles and not matches_bound_arn(instance.profile, profiles):
        raise _build_constraint_error("bound_iam_instance_profile_arn")
    if roles and (
        not instance.profile or not matches_bound_arn(await aws.fetch_profile_role(parse_arn(instance.profile)), roles)
    ):
        raise _build_constraint_error("bound_iam_role_arn")


def _build_constraint_error(name: str) -> PermissionDenied:
    return PermissionDenied(f"error validating instance: it does not satisfy {name} of the role")
