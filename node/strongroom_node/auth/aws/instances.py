"""Check an EC2 instance against the constraints of a role."""

from strongroom_node.auth.aws.api import AWSAccountClient, EC2Instance
from strongroom_node.auth.aws.arn import matches_bound_arn, parse_arn
from strongroom_node.auth.aws.engine import Role
from strongroom_node.sdk.errors import PermissionDenied


async def check_instance(aws: AWSAccountClient, role: Role, instance: EC2Instance, account: str, region: str) -> None:
    """Raise PermissionDenied unless the instance meets every constraint of the role.

    An attribute that the instance lacks, such as an instance profile, fails the constraint on that attribute.
    """
    actual_values = {
        "bound_account_id": account,
        "bound_ami_id": instance.image_id,
        "bound_ec2_instance_id": instance.id,
        "bound_region": region,
        "bound_subnet_id": instance.subnet_id,
        "bound_vpc_id": instance.vpc_id,
    }
    for name, value in actual_values.items():
        if role.constraints.get(name) and value not in role.constraints[name]:
            raise _build_constraint_error(name)
    profile_arns = role.constraints.get("bound_iam_instance_profile_arn")
    role_arns = role.constraints.get("bound_iam_role_arn")
    if profile_arns and not matches_bound_arn(instance.profile_arn, profile_arns):
        raise _build_constraint_error("bound_iam_instance_profile_arn")
    if role_arns and (
        not instance.profile_arn
        or not matches_bound_arn(await aws.fetch_profile_role(parse_arn(instance.profile_arn)), role_arns)
    ):
        raise _build_constraint_error("bound_iam_role_arn")


def _build_constraint_error(name: str) -> PermissionDenied:
    return PermissionDenied(f"error validating instance: it does not satisfy {name} of the role")
