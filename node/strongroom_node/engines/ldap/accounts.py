"""Find existing accounts in the directory, and rotate their passwords."""

import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from strongroom_node.engines.ldap.engine import ChangeRejected, LDAPSecretsEngine, is_bind_accepted
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.ldap import filters
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, Scope, Search
from strongroom_node.sdk.ldap.passwords import change_password
from strongroom_node.sdk.ldap.results import ResultCode
from strongroom_node.sdk.ldap.settings import ALIASES
from strongroom_node.sdk.rotation import PasswordRefused, Passwords, RotationRefused, rotate

ACCOUNT_NAME_CHARACTERS_MAX: Final = 512
"""Escaped, a name of four-byte characters still fits in a search filter."""
DN_CHARACTERS_MAX: Final = 4096

NO_ATTRIBUTES: Final = ("1.1",)
"""Requests only the DNs of search results (RFC 4511, section 4.5.1.8)."""

_ANY_ENTRY: Final = filters.encode("(objectClass=*)")
_SEPARATOR: Final = re.compile(r" ?([,=+]) ?")

StorePasswords = Callable[[Passwords, Passwords], Awaitable[None]]


def normalize_dn(dn: str) -> str:
    """Return a DN without the case and the spaces that directories ignore."""
    return _SEPARATOR.sub(r"\1", " ".join(dn.lower().split()))


async def search_entries(engine: LDAPSecretsEngine, base: str, attribute: str = "", value: str = "") -> list[str]:
    """Return the DN of `base` if it exists or, with `attribute`, the DNs of up to two matching entries below it."""
    search = Search(base, _ANY_ENTRY, NO_ATTRIBUTES, Scope.BASE)
    if attribute:
        aliases = ALIASES[engine.get_config().settings.dereference_aliases]
        encoded = filters.encode(f"({attribute}={filters.escape(value)})")
        search = Search(base, encoded, NO_ATTRIBUTES, aliases=aliases, entries_max=2)
    try:
        return [entry.dn for entry in await engine.call("search", lambda connection: connection.search(search))]
    except DirectoryErrorResult as error:
        if error.code == ResultCode.SIZE_LIMIT_EXCEEDED:
            return [base, base]
        if error.code == ResultCode.NO_SUCH_OBJECT:
            return []
        raise ChangeRejected(f'search "{base}"', error) from None


async def find_by_bind_name(engine: LDAPSecretsEngine, name: str) -> str:
    """Return the DN of the account with this DN, user principal name or down-level logon name. Raises BadRequest."""
    settings = engine.get_config().settings
    if "=" in name:
        return _require_one(await search_entries(engine, name), f'"{name}"')
    if "\\" in name:
        return await _find_by_attribute(engine, "sAMAccountName", name.partition("\\")[2])
    suffix = f"@{settings.upndomain}" if settings.upndomain and "@" not in name else ""
    return await _find_by_attribute(engine, "userPrincipalName", name + suffix)


async def find_managed_account(engine: LDAPSecretsEngine, username: str, dn: str = "") -> str:
    """Return the current DN of a static role's or a library's account. Raises BadRequest, also for the bind account."""
    config = engine.get_config()
    dn = await (find_by_bind_name(engine, dn) if dn else _find_by_attribute(engine, config.settings.userattr, username))
    try:
        root_dn = await find_by_bind_name(engine, config.bind_name)  # a DN has many spellings, such as `\,` and `\2C`
    except BadRequest:
        root_dn = config.bind_name  # the bind account has no entry that it can find
    if normalize_dn(dn) == normalize_dn(root_dn):
        raise BadRequest(f'"{username}" is the bind account of this mount: use rotate-root for its password')
    return dn


async def _find_by_attribute(engine: LDAPSecretsEngine, attribute: str, value: str) -> str:
    base = engine.get_config().settings.userdn
    if not base:
        raise BadRequest(f'userdn must be configured to search for "{value}"')
    return _require_one(await search_entries(engine, base, attribute, value), f'with {attribute} "{value}" in "{base}"')


def _require_one(dns: list[str], description: str) -> str:
    if len(dns) != 1:
        raise BadRequest(f"the directory has {'more than one' if dns else 'no'} entry {description}")
    return dns[0]


@dataclass(slots=True)
class AccountRotation:
    """Implements `sdk.rotation.RotationTarget` for the entry `dn`.

    One request sets a password atomically, so its result is reliable. Only the bind account also has to log in
    afterwards: other accounts may be disabled or locked.
    """

    engine: LDAPSecretsEngine
    dn: str
    store_step: StorePasswords
    is_root: bool = False
    was_set: bool = False
    refusal: str = ""

    async def run(self, passwords: Passwords) -> None:
        """Rotate the password, or resume a rotation. Raises BadRequest if the directory rejects it."""
        try:
            await rotate(passwords, self, self.engine.system.now)
        except RotationRefused:
            raise BadRequest(self.refusal) from None

    def make_password(self) -> str:
        """Generate a password by the mount's policy."""
        return self.engine.generate_password()

    async def store(self, before: Passwords, after: Passwords) -> None:
        """Store the record."""
        await self.store_step(before, after)

    async def set_password(self, _username: str, password: str) -> None:
        """Change the password as the bind account."""
        config = self.engine.get_config()

        async def change(connection: Connection) -> None:
            await self.engine.system.require_active()
            await change_password(
                connection, config.schema, self.dn, password, is_phrase=config.credential_type == "phrase"
            )

        try:
            await self.engine.call("rotate", change, is_change=True)
        except DirectoryErrorResult as error:
            self.refusal = ChangeRejected(f'set the password of "{self.dn}"', error, password).messages[0]
            raise PasswordRefused from None
        self.was_set = True

    async def log_in(self, username: str, password: str) -> None:
        """Verify a password that was just set, or that an interrupted rotation may have set."""
        if self.was_set and not self.is_root:
            return
        config = self.engine.get_config()
        with self.engine.system.connection().asking("login"):
            is_accepted = await is_bind_accepted(config, config.bind_name if self.is_root else self.dn, password)
        if not is_accepted:
            self.refusal = (
                f"the password of {username} was changed, but the directory rejects a bind with it; "
                "the old and the new one are both stored until a retry succeeds"
            )
            raise PasswordRefused
