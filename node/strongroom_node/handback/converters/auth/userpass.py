"""The userpass auth method."""

from typing import Any, Final

from strongroom_node.auth.userpass.engine import USERS, User
from strongroom_node.auth.userpass.passwords import DUMMY_HASH
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.converters.auth.records import convert_records
from strongroom_node.handback.converters.auth.token_fields import encode_token_params
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.takeover.converters.auth.token_fields import GO_STRUCT_FIELD_NAMES

# The target compares only the first 72 bytes of any password, as we do for a carried one.
_USER: Final = Layout(User, copied="password_hash=PasswordHash", custom="token", ignored="is_password_carried")


def convert(mount: HandbackMount) -> None:
    """Convert the users."""
    convert_records(mount, USERS.prefix, "users/", "users", _USER, _encode_user)


def _encode_user(mount: HandbackMount, item: HandbackItem, user: User) -> dict[str, Any]:
    if user.password_hash == DUMMY_HASH:
        item.report_change("it still has no password, which a read no longer shows")
    return encode_token_params(mount, item, user.token, GO_STRUCT_FIELD_NAMES)


CONVERTER: Final = HandbackConverter(convert)
