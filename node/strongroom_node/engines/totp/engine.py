"""A TOTP mount and its key records."""

from typing import Final

import msgspec

from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.records import Records


class StoredTOTPKey(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A stored key. `used_time_steps` holds the time steps of accepted codes while those codes could be replayed."""

    totp: TOTP
    issuer: str = ""
    account: str = ""
    used_time_steps: tuple[int, ...] = msgspec.field(name="used", default=())


KEYS: Final = Records("key/", StoredTOTPKey, key=str)


class TOTPEngine(Engine):
    """A TOTP mount."""

    def get_key(self, name: str) -> StoredTOTPKey | None:
        """Return a key's record, or None if the key does not exist."""
        return KEYS.get(self.view, name)
