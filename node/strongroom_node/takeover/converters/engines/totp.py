"""Converts the keys of a TOTP engine from a Vault or OpenBao backup."""

from typing import Final

from strongroom_node.engines.totp.engine import KEYS, StoredTOTPKey
from strongroom_node.engines.totp.keys import LABEL_CHARACTERS_MAX, decode_secret
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.takeover.context import MountConverter, SourceMount
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields

_ALGORITHMS: Final = ("SHA1", "SHA256", "SHA512")


def convert(mount: SourceMount) -> None:
    """Convert the keys of a mount."""
    has_keys = False
    for record in mount.scan("key/"):
        with mount.item(f"keys/{record.name}", "keys") as item:
            KEYS.put(item.tx, record.name, None, _read_key(item.read_json(record)))
        has_keys |= item.is_converted
    if has_keys:
        mount.report_change(
            "code", "used codes are not carried over, so one that has not expired is accepted once more"
        )


def _read_key(fields: JSONFields) -> StoredTOTPKey:
    with omit_on_error("its secret, period, digits or skew is invalid"):
        totp = TOTP(
            secret=decode_secret(fields.text("key").strip()),
            period=fields.integer("period"),
            algorithm=fields.choice("algorithm", _ALGORITHMS),
            digits=fields.integer("digits"),
            skew=fields.integer("skew"),
        ).validate()
    key = StoredTOTPKey(totp=totp, issuer=fields.text("issuer"), account=fields.text("account_name"))
    if max(len(key.issuer), len(key.account)) > LABEL_CHARACTERS_MAX:
        raise Omitted(f"its issuer or account_name has more than {LABEL_CHARACTERS_MAX} characters")
    return key


CONVERTER: Final = MountConverter(convert)
