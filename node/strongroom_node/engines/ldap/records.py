"""The stored records of an ldap mount."""

import dataclasses
import hashlib
from functools import partial
from typing import Any, Final, Self

import msgspec

from strongroom_node.sdk.errors import BadRequest, UnsupportedPath
from strongroom_node.sdk.fields import PAGE_FIELDS
from strongroom_node.sdk.ldap.settings import Settings
from strongroom_node.sdk.names.validation import NAME_CHARACTERS_MAX, is_name
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import ROLES_MAX, Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_node.sdk.rotation.password_schedule import RESUME_DELAY_SECONDS, RotationTimes
from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_storage.transaction import Transaction

DAY_SECONDS: Final = 86400.0
MANAGED_INDEX: Final = "managed/"


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The connection to the directory. The bind account's password is in `passwords`, not in `settings`."""

    settings: Settings = Settings()
    passwords: Passwords = Passwords.for_account(Account(username=""))
    schema: str = "openldap"
    credential_type: str = "password"
    password_policy: str = ""
    length: int = 0
    skip_static_role_import_rotation: bool = False
    rotation_period: float = 0.0
    rotation_schedule: str = ""
    rotation_window: float = 0.0
    disable_automated_rotation: bool = False
    fallback_password: str = ""
    """A second candidate for the bind account's password, after a configuration write or an interrupted rotation.

    Active Directory accepts the previous password for an hour, so a bind does not show which of the two stays valid.
    """

    def __repr__(self) -> str:
        """Omit the passwords."""
        return f"<Config {self.settings}>"

    @property
    def bind_name(self) -> str:
        """Return the name to bind as: `binddn`, with `upndomain` if it is a bare account name."""
        name, domain = self.settings.binddn, self.settings.upndomain
        return f"{name}@{domain}" if domain and not set(name).intersection("=@\\") else name

    @property
    def bind_passwords(self) -> tuple[str, ...]:
        """Return the passwords that the bind account may have, in the order in which to try them."""
        return tuple(
            filter(
                None, (self.passwords.current_account.password, self.passwords.pending_password, self.fallback_password)
            )
        )

    @property
    def servers(self) -> set[tuple[str, int]]:
        """Return the hosts and ports that receive the bind account's password."""
        return {(address.host, address.port) for address in self.settings.addresses()}

    @property
    def rotation_times(self) -> RotationTimes:
        """Return when the bind account's password is rotated."""
        if self.disable_automated_rotation:
            return RotationTimes()
        return RotationTimes(self.rotation_period, self.rotation_schedule, self.rotation_window)

    def with_rotation_step(self, passwords: Passwords) -> Self:
        """Return a copy with the `passwords` from a root rotation step. A new current account clears the fallback."""
        fallback_password = (
            self.fallback_password if passwords.current_account == self.passwords.current_account else ""
        )
        return msgspec.structs.replace(self, passwords=passwords, fallback_password=fallback_password)

    def with_swapped_passwords(self, now: float) -> Self:
        """Return the configuration that binds with the fallback first.

        The rejected password becomes the fallback, because it may not have been replicated to the rejecting server yet.
        `changed_at` is set because the newly preferred password may come from a rotation. Without `changed_at`, a later
        configuration write could replace that password with an outdated `bindpass`.
        """
        account = msgspec.structs.replace(self.passwords.current_account, password=self.fallback_password)
        passwords = self.passwords.with_current_account(account, changed_at=self.passwords.changed_at or now)
        return msgspec.structs.replace(
            self, passwords=passwords, fallback_password=self.passwords.current_account.password
        )


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A role for dynamic accounts. The LDIF templates are stored as text, even if they were provided in base64."""

    creation_ldif: str = ""
    deletion_ldif: str = ""
    rollback_ldif: str = ""
    username_template: str = ""
    default_ttl: float = 0.0
    max_ttl: float = 0.0


class StaticRole(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An existing account whose password is rotated. `normalized_dn` is its DN when the role was created."""

    username: str = ""
    dn: str = ""
    normalized_dn: str = msgspec.field(name="entry", default="")
    rotation_period: float = 0.0
    rotation_schedule: str = ""
    rotation_window: float = 0.0
    passwords: Passwords = Passwords.for_account(Account(username=""))
    last_password: str = ""

    @property
    def rotation_times(self) -> RotationTimes:
        """Return when the password is rotated."""
        return RotationTimes(self.rotation_period, self.rotation_schedule, self.rotation_window)

    def with_rotation_step(self, passwords: Passwords) -> Self:
        """Return a copy with the `passwords` from a rotation step. A replaced password becomes `last_password`."""
        is_replaced = passwords.current_account != self.passwords.current_account
        last_password = self.passwords.current_account.password if is_replaced else self.last_password
        return msgspec.structs.replace(self, passwords=passwords, last_password=last_password)

    def __repr__(self) -> str:
        """Omit the passwords."""
        return f"<StaticRole {self.username}>"


class LibrarySet(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Accounts that callers check out one at a time. A TTL of 0 selects the mount's TTL."""

    service_account_names: tuple[str, ...] = ()
    ttl: float = DAY_SECONDS
    max_ttl: float = DAY_SECONDS
    disable_check_in_enforcement: bool = False


class CheckOut(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One check-out of an account. `id` is also in its lease, and the other fields identify the borrower."""

    id: str
    token_hash: str = msgspec.field(name="token")
    entity_id: str = ""


class LibraryAccount(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An account of a library set. `normalized_dn` is its DN when it was added."""

    set_name: str
    normalized_dn: str = msgspec.field(name="entry")
    passwords: Passwords
    check_out: CheckOut | None = None

    @property
    def needs_rotation(self) -> bool:
        """Return whether the stored password may not work, because a rotation is pending, failed or never ran."""
        return bool(self.passwords.pending_password or self.passwords.rejection_count or not self.passwords.changed_at)

    @property
    def is_available(self) -> bool:
        """Return whether the account can be checked out."""
        return self.check_out is None and not self.needs_rotation

    @property
    def rotation_times(self) -> RotationTimes:
        """Return a retry interval until the first rotation succeeds. Afterwards, only a check-in starts a rotation."""
        return RotationTimes(0.0 if self.passwords.changed_at else RESUME_DELAY_SECONDS)

    def with_rotation_step(self, passwords: Passwords) -> Self:
        """Return the account after one step of a rotation. A check-out ends when its password is replaced."""
        is_replaced = passwords.current_account != self.passwords.current_account
        return msgspec.structs.replace(self, passwords=passwords, check_out=None if is_replaced else self.check_out)


def hash_name(name: str) -> str:
    """Return a storage key for a name of any length, with any characters."""
    return hashlib.sha256(name.encode()).hexdigest()


def validate_nested_name(name: str) -> str:
    """Return a name that may have several segments, such as `team/app`. Raises UnsupportedPath if it is invalid."""
    if len(name) > NAME_CHARACTERS_MAX or not all(map(is_name, name.split("/"))):
        raise UnsupportedPath
    return name


def _index_managed_entry(
    tx: Transaction, _key: str, before: StaticRole | LibraryAccount | None, after: StaticRole | LibraryAccount | None
) -> None:
    """Allow one static role or library account per LDAP entry, because two would overwrite each other's passwords."""
    if before is not None:
        tx.delete(f"{MANAGED_INDEX}{hash_name(before.normalized_dn)}")
    if after is not None:
        key = f"{MANAGED_INDEX}{hash_name(after.normalized_dn)}"
        if tx.get(key) is not None:
            raise BadRequest(f'"{after.passwords.current_account.username}" is already managed by the secrets engine')
        tx.put(key, b"1")


CONFIG: Final = Records("config", Config)
ROLES: Final = Records("role/", Role, key=validate_nested_name, count_max=ROLES_MAX)
STATIC_ROLES: Final[Records[StaticRole]] = Records(
    "static-role/", StaticRole, key=validate_nested_name, on_change=_index_managed_entry, count_max=ROLES_MAX
)
LIBRARY_SETS: Final = Records("library/", LibrarySet, key=validate_nested_name, count_max=ROLES_MAX)
ACCOUNTS: Final[Records[LibraryAccount]] = Records("account/", LibraryAccount, on_change=_index_managed_entry)
"""Keyed by `hash_name` of the account's name."""


def with_nested_listing(records: Records[Any], paths: tuple[Path, ...]) -> tuple[Path, ...]:
    """Return the result of `Records.paths`, extended so that a LIST of a name returns the names below it."""
    list_path, item_path = paths
    return list_path, dataclasses.replace(
        item_path, fields={**item_path.fields, **PAGE_FIELDS}, list=partial(_list_prefix, records)
    )


async def _list_prefix(records: Records[Any], engine: Any, request: Request) -> Response | None:
    prefix = f"{records.prefix}{records.key(request)}/"
    return listing(engine.view.list_page(prefix, *request.page))
