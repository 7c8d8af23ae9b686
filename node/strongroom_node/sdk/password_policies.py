"""Use the password policy that a setting names. The policy may not exist yet, or may have been deleted."""

from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.system import SystemView


def generate_policy_password(system: SystemView, policy: str) -> str:
    """Generate a password. Raises BadRequest if the policy is missing, because a default could be weaker."""
    try:
        return system.generate_password(policy)
    except NotFound:
        raise BadRequest(f'password policy "{policy}" does not exist') from None


def check_password_policy(system: SystemView, policy: str) -> str:
    """Return a warning if the policy does not exist yet, or "". Terraform may create the policy later."""
    try:
        if policy:
            system.generate_password(policy)
    except NotFound:
        return f'password policy "{policy}" does not exist, so no password can be generated until it is created'
    return ""
