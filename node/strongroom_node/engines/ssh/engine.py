"""One SSH mount, and its roles."""

from typing import Final

import msgspec

from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names import NAME_MARKS
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_storage.transaction import Transaction


class SigningRole(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, tag_field="key_type", tag="ca"):
    """What may be signed. Fields are those of the API; durations are seconds, 0 meaning the mount's."""

    algorithm_signer: str = "default"
    allow_bare_domains: bool = False
    allow_host_certificates: bool = False
    allow_subdomains: bool = False
    allow_user_certificates: bool = False
    allow_user_key_ids: bool = False
    allowed_critical_options: str = ""
    allowed_domains: str = ""
    allowed_domains_template: bool = False
    allowed_extensions: str = ""
    allowed_user_key_lengths: dict[str, tuple[int, ...]] = {}
    allowed_users: str = ""
    allowed_users_template: bool = False
    default_critical_options: dict[str, str] = {}
    default_extensions: dict[str, str] = {}
    default_extensions_template: bool = False
    default_user: str = ""
    default_user_template: bool = False
    key_id_format: str = ""
    max_ttl: int = 0
    not_before_duration: int = 30
    ttl: int = 0
    allow_empty_principals: bool = False


class PasswordRole(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, tag_field="key_type", tag="otp"):
    """For whom and for which hosts passwords are made."""

    allowed_users: str = ""
    cidr_list: str = ""
    default_user: str = ""
    exclude_cidr_list: str = ""
    port: int = 22
    allowed_users_template: bool = False


Role = SigningRole | PasswordRole


def _forget_hosts(tx: Transaction, name: str, before: Role | None, after: Role | None) -> None:
    """Take a name from the roles for every host when its role is made or goes: the next one of that name is another."""
    names = ZERO_ADDRESS.get(tx) or ()
    if name in names and isinstance(before, PasswordRole) != isinstance(after, PasswordRole):
        kept = tuple(other for other in names if other != name and isinstance(ROLES.get(tx, other), PasswordRole))
        ZERO_ADDRESS.put(tx, "", names, kept or None)


def _check_names(tx: Transaction, _key: str, _before: object, names: tuple[str, ...] | None) -> None:
    """Raise BadRequest for roles that give no passwords."""
    for name in names or ():
        if not isinstance(ROLES.get(tx, name), PasswordRole):
            raise BadRequest(f'Role "{name}" not found, or not of type otp')


ROLES: Final[Records[Role]] = Records("role/", Role, field="role", key=str, on_change=_forget_hosts)
ZERO_ADDRESS: Final[Records[tuple[str, ...]]] = Records("zero-address", tuple[str, ...], on_change=_check_names)
"""Names of the roles that give passwords for every host."""


class SSHEngine(Engine):
    """An SSH mount."""

    def role(self, name: str) -> Role | None:
        """A role by its name."""
        return ROLES.get(self.view, name)

    def fill(self, request: Request, text: str, refused: str = NAME_MARKS) -> str | None:
        """A text with its templates filled in for the caller; None if that cannot be.

        A name with a comma would be several, and `*` is everybody to whoever reads a certificate: whoever chooses a
        metadata value could become root.
        """
        entity_id = "" if request.auth is None else request.auth.entity_id
        return self.system.fill_template(text, entity_id, refused)


def role_type(role: Role) -> str:
    """`ca` or `otp`."""
    return str(role.__struct_config__.tag)


def words(text: str) -> list[str]:
    """The items of a list written with commas."""
    return [word.strip() for word in text.split(",") if word.strip()]


def unknown_role(name: str) -> BadRequest:
    """What signing with a role that is not there is answered."""
    return BadRequest(f"Unknown role: {name}")
