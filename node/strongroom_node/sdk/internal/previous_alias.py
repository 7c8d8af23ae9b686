"""What the `jwt` auth method and the identity store share to keep entities when a role's `user_claim` changes."""

from typing import Final

PREVIOUS_ALIAS_KEY: Final = "previous_alias"
"""The metadata key to which a role maps its former user claim."""

JWT_MOUNT_TYPES: Final = frozenset({"jwt", "oidc"})
"""Only their metadata is trusted with that key. In other auth methods, callers may choose their own metadata."""
