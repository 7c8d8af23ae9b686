"""The keys of a TOTP mount."""

from base64 import b32encode
from typing import Final

from strongroom_node.engines.totp.engine import KEYS, StoredTOTPKey
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.converters.route_names import require_routable_name
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.takeover.converters.engines.totp import ALGORITHMS

_TOTP: Final = Layout(TOTP, copied="period digits skew", custom="secret algorithm")
_KEY: Final = Layout(StoredTOTPKey, copied="issuer account=account_name", custom="totp used_time_steps")


def convert(mount: HandbackMount) -> None:
    """Convert the keys of a mount."""
    for record in mount.scan(KEYS.prefix):
        with mount.item(f"keys/{record.name}", "keys") as item:
            key = item.decode(record, _KEY)
            require_routable_name(mount.handback, item, record.name, allows_at=True)
            totp = key.totp
            secret = {"key": b32encode(totp.secret).decode(), "algorithm": ALGORITHMS.index(totp.algorithm)}
            item.put(f"key/{record.name}", _KEY.encode(key) | _TOTP.encode(totp) | secret)
            if any(step >= totp.counter(mount.handback.now) - totp.skew for step in key.used_time_steps):
                item.report_change("a used code that has not expired is accepted once more")


CONVERTER: Final = HandbackConverter(convert)
