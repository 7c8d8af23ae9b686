"""Converts the keys of a TOTP engine from a Vault or OpenBao backup."""

from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.totp.engine import KEYS, StoredTOTPKey
from strongroom_node.engines.totp.keys import LABEL_CHARACTERS_MAX, decode_secret
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.takeover.context import MountConverter, SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.fields import JSONFields

ALGORITHMS: Final = ("SHA1", "SHA256", "SHA512")


def convert(mount: SourceMount) -> None:
    """Convert the keys of a mount."""
    has_keys = False
    for record in mount.scan("key/"):
        with mount.item(f"keys/{record.name}", "keys") as item:
            KEYS.put(item.tx, record.name, None, _read_key(Corrections(mount, item, "replace"), item.read_json(record)))
        has_keys |= item.is_converted
    if has_keys:
        mount.report_change(
            "code", "used codes are not carried over, so one that has not expired is accepted once more"
        )


def _read_key(corrections: Corrections, fields: JSONFields) -> StoredTOTPKey:
    with corrections.omit_on_error("key"):
        totp = TOTP(secret=decode_secret(fields.text("key").strip())).validate()
    settings: dict[str, Any] = {name: fields.integer(name) for name in ("period", "digits", "skew")}
    for name, value in (settings | {"algorithm": fields.choice("algorithm", ALGORITHMS)}).items():
        with corrections.omit_on_error(name):
            totp = replace(totp, **{name: value}).validate()
    issuer = fields.text("issuer")
    account = fields.text("account_name")
    if max(len(issuer), len(account)) > LABEL_CHARACTERS_MAX:
        corrections.item.report_change(f"its labels are shortened to {LABEL_CHARACTERS_MAX} characters")
    return StoredTOTPKey(totp=totp, issuer=issuer[:LABEL_CHARACTERS_MAX], account=account[:LABEL_CHARACTERS_MAX])


CONVERTER: Final = MountConverter(convert)
