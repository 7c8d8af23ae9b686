"""Fields of Vault Enterprise that Vault Community declares in several engines, and that clients therefore send."""

from typing import Final

from strongroom_node.sdk.fields import Field, Ignored

_IGNORED_REASON: Final = "scheduled root rotation is a feature of Vault Enterprise; call rotate-root on a schedule."

SCHEDULED_ROTATION_FIELDS: Final[dict[str, Field]] = {
    "disable_automated_rotation": Ignored(_IGNORED_REASON, default=False),
    "rotation_period": Ignored(_IGNORED_REASON, default=0),
    "rotation_policy": Ignored(_IGNORED_REASON, default=""),
    "rotation_schedule": Ignored(_IGNORED_REASON, default=""),
    "rotation_window": Ignored(_IGNORED_REASON, default=0),
}
NO_SCHEDULED_ROTATION: Final = {name: field.default for name, field in SCHEDULED_ROTATION_FIELDS.items()}
"""The values of `SCHEDULED_ROTATION_FIELDS` in a read response."""
