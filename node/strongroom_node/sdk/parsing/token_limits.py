"""Reject a use limit on a mount that issues only batch tokens, whose uses are not counted.

A batch token keeps the other restrictions: it has the bound CIDRs, and its TTL is within the period and both maximums.
"""

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.mount import Mount


def require_enforceable_uses(num_uses: int, mount: Mount) -> None:
    """Raise BadRequest if the mount's tokens would ignore a use limit."""
    if num_uses and mount.config.token_type == "batch":
        raise BadRequest(
            "token_num_uses cannot apply, because the mount issues only batch tokens, whose uses are not counted: "
            "set token_num_uses=0, or tune the mount to token_type=default-batch"
        )
