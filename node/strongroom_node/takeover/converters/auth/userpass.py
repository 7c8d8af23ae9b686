"""The userpass auth method."""

from typing import Final

from strongroom_node.auth.userpass.engine import USERS, User, validate_username
from strongroom_node.auth.userpass.passwords import COST_MAX, hash_password, validate_hash, validate_password
from strongroom_node.takeover.context import MountConverter, SourceMount
from strongroom_node.takeover.converters.auth.records import convert_records
from strongroom_node.takeover.converters.auth.token_fields import GO_STRUCT_FIELD_NAMES, read_token_params
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item


def convert(mount: SourceMount) -> None:
    """Convert the users."""
    convert_records(mount, "user/", "users/", "users", USERS, _read_user, build_key=validate_username)


def _read_user(_item: Item, fields: JSONFields, corrections: Corrections) -> User:
    token = read_token_params(corrections, fields, stored_as=GO_STRUCT_FIELD_NAMES)
    password = fields.text("Password")  # Vault before 0.2 stored the password itself
    if password_hash := fields.data("PasswordHash"):
        with corrections.omit_on_error("password", f"has no bcrypt hash with a cost of at most {COST_MAX}"):
            return User(password_hash=validate_hash(password_hash.decode()), token=token, is_password_carried=True)
    if not password:
        raise corrections.build_omission("password", "is missing")
    with corrections.omit_on_error("password", "is too long for bcrypt"):
        validate_password(password)
    return User(password_hash=hash_password(password), token=token)


CONVERTER: Final = MountConverter(convert)
