"""Fields of Vault Enterprise that Vault Community declares in several engines, and that clients therefore send."""

from typing import Final

from strongroom_node.sdk.fields import Field, Ignored, Unsupported

_REASON: Final = "scheduled root rotation is a feature of Vault Enterprise; call rotate-root on a schedule."

SCHEDULED_ROTATION_FIELDS: Final[dict[str, Field]] = {
    "disable_automated_rotation": Ignored(_REASON, default=False),
    "rotation_period": Unsupported(_REASON, default=0),
    "rotation_policy": Ignored(_REASON, default=""),
    "rotation_schedule": Unsupported(_REASON, default=""),
    "rotation_window": Ignored(_REASON, default=0),
}
NO_SCHEDULED_ROTATION: Final = {name: field.default for name, field in SCHEDULED_ROTATION_FIELDS.items()}
"""The values of `SCHEDULED_ROTATION_FIELDS` in a read response."""
