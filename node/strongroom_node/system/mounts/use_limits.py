"""Keep a change of an auth method's token type from lifting the use limits of its roles."""

from typing import Final

from strongroom_node.core.components import Components
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.mount import Mount

_REPORTED_PATHS_MAX: Final = 5
"""Keeps the error short for a mount with many users."""


async def require_enforceable_use_limits(components: Components, tuned: Mount) -> None:
    """Raise BadRequest if the tuned mount would ignore the `token_num_uses` of a stored record."""
    view = components.scope.view(tuned.storage_prefix)
    paths = [
        tuned.path + path
        for check in components.plugins.find_mount_type(tuned).build_use_limit_checks(tuned)
        async for path, _ in check.iter_rejections(view)
    ]
    if paths:
        omitted = f" and {len(paths) - _REPORTED_PATHS_MAX} more" if len(paths) > _REPORTED_PATHS_MAX else ""
        raise BadRequest(
            f"token_type=batch would lift the token_num_uses of {', '.join(paths[:_REPORTED_PATHS_MAX])}{omitted}, "
            "because the uses of batch tokens are not counted: use default-batch, or first set token_num_uses=0 there"
        )
