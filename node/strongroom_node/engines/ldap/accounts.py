"""Find existing accounts in the directory, and rotate their passwords."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from strongroom_node.engines.ldap.engine import LDAPRequestRejected, LDAPSecretsEngine, is_bind_accepted
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.ldap import filters
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, Scope, Search
from strongroom_node.sdk.ldap.entries import NO_ATTRIBUTES, find_domain_accounts, normalize_dn
from strongroom_node.sdk.ldap.passwords import change_password
from strongroom_node.sdk.ldap.results import ResultCode
from strongroom_node.sdk.ldap.settings import DEREF_ALIASES_VALUES
from strongroom_node.sdk.rotation.passwords import PasswordRejected, Passwords, RotationRejected, rotate

ACCOUNT_NAME_CHARACTERS_MAX: Final = 512
"""Maximum length of an account name. Even a name of four-byte characters fits in a search filter after escaping."""
DN_CHARACTERS_MAX: Final = 4096

_ANY_ENTRY: Final = filters.encode("(objectClass=*)")
_ACCESS_ERRORS: Final = frozenset(
    {
        ResultCode.STRONGER_AUTH_REQUIRED,
        ResultCode.REFERRAL,
        ResultCode.CONFIDENTIALITY_REQUIRED,
        ResultCode.NO_SUCH_OBJECT,
        ResultCode.INSUFFICIENT_ACCESS_RIGHTS,
    }
)
"""Result codes that indicate an access problem, and say nothing about the password."""

StorePasswords = Callable[[Passwords, Passwords], Awaitable[None]]


async def search_entries(engine: LDAPSecretsEngine, base: str, attribute: str = "", value: str = "") -> list[str]:
    """Return the DN of `base` if it exists or, with `attribute`, the DNs of up to two matching entries below it."""
    search = Search(base, _ANY_ENTRY, NO_ATTRIBUTES, Scope.BASE)
    if attribute:
        aliases = DEREF_ALIASES_VALUES[engine.get_config().settings.dereference_aliases]
        search_filter = filters.encode(f"({attribute}={filters.escape(value)})")
        search = Search(base, search_filter, NO_ATTRIBUTES, aliases=aliases, entries_max=2)
    try:
        return [entry.dn for entry in await engine.call("search", lambda connection: connection.search(search))]
    except DirectoryErrorResult as error:
        if error.code == ResultCode.SIZE_LIMIT_EXCEEDED:
            return [base, base]  # placeholders: callers only need to know that several entries match
        if error.code == ResultCode.NO_SUCH_OBJECT:
            return []
        raise LDAPRequestRejected(f'search "{base}"', error) from None


async def find_by_bind_name(engine: LDAPSecretsEngine, name: str) -> str:
    """Return the DN of the account with this DN, or with this bind name, such as a UPN. Raises BadRequest."""
    settings = engine.get_config().settings
    if "=" in name:
        return _require_one_dn(await search_entries(engine, name), f'"{name}"')
    if settings.upndomain and not set(name).intersection("@\\"):
        name = f"{name}@{settings.upndomain}"
    try:
        account_dns = await engine.call("search", lambda connection: find_domain_accounts(connection, name))
    except DirectoryErrorResult as error:
        raise LDAPRequestRejected(f'search for "{name}"', error) from None
    if account_dns is not None:
        return _require_one_dn(account_dns, f'that binds as "{name}"')
    if "\\" in name:
        return await _find_by_attribute(engine, "sAMAccountName", name.partition("\\")[2])
    return await _find_by_attribute(engine, "userPrincipalName", name)


async def find_managed_account(engine: LDAPSecretsEngine, username: str, dn: str = "") -> str:
    """Return the current DN of a static role's or a library's account.

    Raises BadRequest if the search fails, if it does not find exactly one entry, or if that entry is the bind account.
    """
    config = engine.get_config()
    dn = await (find_by_bind_name(engine, dn) if dn else _find_by_attribute(engine, config.settings.userattr, username))
    try:
        root_dn = await find_by_bind_name(engine, config.bind_name)  # a DN has many spellings, such as `\,` and `\2C`
    except BadRequest:
        root_dn = config.bind_name  # the search did not find the bind account's own entry
    if normalize_dn(dn) == normalize_dn(root_dn):
        raise BadRequest(f'"{username}" is the bind account of this mount: use rotate-root to rotate its password')
    return dn


async def _find_by_attribute(engine: LDAPSecretsEngine, attribute: str, value: str) -> str:
    base = engine.get_config().settings.userdn
    if not base:
        raise BadRequest(f'userdn must be configured to search for "{value}"')
    entry_dns = await search_entries(engine, base, attribute, value)
    return _require_one_dn(entry_dns, f'with {attribute} "{value}" in "{base}"')


def _require_one_dn(entry_dns: list[str], description: str) -> str:
    if len(entry_dns) != 1:
        raise BadRequest(f"the directory has {'more than one' if entry_dns else 'no'} entry {description}")
    return entry_dns[0]


@dataclass(slots=True)
class AccountRotation:
    """Implements `sdk.rotation.RotationTarget` for the entry `dn`.

    One request sets a password atomically, so its result is reliable. The new password is verified by a login only for
    the bind account, because other accounts may be disabled or locked. An interrupted rotation sends its password again
    instead of trying a login, because failed logins lock an account.
    """

    engine: LDAPSecretsEngine
    dn: str
    store_step: StorePasswords
    is_root: bool = False
    expires_previous_password: bool = False
    """Whether to change the password twice, which ends Active Directory's one-hour grace period for the old one."""
    is_resumed: bool = False
    was_set: bool = False
    rejection_reason: str = ""

    async def run(self, passwords: Passwords) -> None:
        """Rotate the password, or resume a rotation. Raises BadRequest if the directory rejects it."""
        self.is_resumed = bool(passwords.pending_password)
        try:
            await rotate(passwords, self, self.engine.system.now)
        except RotationRejected:
            raise BadRequest(self.rejection_reason) from None

    def make_password(self) -> str:
        """Generate a password by the mount's policy."""
        return self.engine.generate_password()

    async def store(self, before: Passwords, after: Passwords) -> None:
        """Store the passwords after one step of the rotation."""
        await self.store_step(before, after)

    async def set_password(self, _username: str, password: str) -> None:
        """Change the password as the bind account."""
        try:
            if self.expires_previous_password and self.engine.get_config().schema == "ad":
                await self._change_password(self.make_password())
                self.is_resumed = False  # whatever an earlier attempt set has been replaced
            await self._change_password(password)
        except LDAPRequestRejected as error:
            if self.is_resumed and error.result.code in _ACCESS_ERRORS:
                raise  # the earlier attempt may have set the password, so it stays pending
            # If the earlier attempt set this password, the directory's password history policy rejects it as reused.
            if not (self.is_resumed and await self._is_password_accepted(password)):
                if self.is_resumed and self.is_root:  # the password may be set but not replicated yet
                    await self.engine.store_fallback_password(password)
                self.rejection_reason = error.messages[0]
                raise PasswordRejected from None
        self.was_set = True

    async def log_in(self, username: str, password: str) -> None:
        """Verify the bind account's new password."""
        if not self.was_set:
            raise PasswordRejected  # makes the rotation set the password again
        if self.is_root and not await self._is_password_accepted(password):
            self.rejection_reason = (
                f"the password of {username} was changed, but a bind with the new password failed; "
                "both the old and the new password are stored until a retry succeeds"
            )
            raise PasswordRejected

    async def _change_password(self, password: str) -> None:
        config = self.engine.get_config()

        async def change(connection: Connection) -> None:
            await self.engine.system.require_active()
            await change_password(
                connection, config.schema, self.dn, password, is_phrase=config.credential_type == "phrase"
            )

        try:
            await self.engine.call("rotate", change, is_write=True)
        except DirectoryErrorResult as error:
            raise LDAPRequestRejected(f'set the password of "{self.dn}"', error, password) from None

    async def _is_password_accepted(self, password: str) -> bool:
        config = self.engine.get_config()
        with self.engine.system.get_health_tracker().track_call("login"):
            return await is_bind_accepted(config, config.bind_name if self.is_root else self.dn, password)
