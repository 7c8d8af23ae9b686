"""Find a user and their groups in an LDAP directory. User input is always escaped."""

import re
import unicodedata
from dataclasses import dataclass
from typing import Final

import structlog

from strongroom_node.auth.ldap.engine import Config
from strongroom_node.sdk.diagnosis.notes import note_claims, note_failure
from strongroom_node.sdk.errors import BadRequest, LoginSystemFailed
from strongroom_node.sdk.ldap import filters
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, Entry, Scope, Search
from strongroom_node.sdk.ldap.failures import is_transient
from strongroom_node.sdk.ldap.settings import DEREF_ALIASES_VALUES, NO_GROUPS_FILTER, USER_FILTER, Settings
from strongroom_node.sdk.names.validation import (
    is_normalized_username,
    list_equivalent_spellings,
    list_legacy_spellings,
    lower_case,
    strip_accents,
)

BIND_FAILED_MESSAGE: Final = "ldap operation failed: failed to bind as user"
TOKEN_GROUPS_MAX: Final = 1015
"""Active Directory's limit on the group memberships of one user."""

_INVALID_CREDENTIAL_CODES: Final = frozenset({32, 34, 48, 49})
"""Bind result codes for a wrong name or password. All other codes indicate a problem in the directory."""

_TLS_REQUIRED_CODES: Final = frozenset({8, 13})
"""The result codes strongerAuthRequired, from Active Directory, and confidentialityRequired, from OpenLDAP."""

_SIZE_LIMIT_EXCEEDED: Final = 4
"""The result code sizeLimitExceeded."""

_ANY_ENTRY: Final = filters.encode("(objectClass=*)")
_INVALID_UPN_CHARACTERS: Final = frozenset('"/\\[]:;|=,+*?<>@')
_RDN: Final = re.compile(r"([A-Za-z0-9.-]+)=((?:[^,+\\]|\\.)*)(?:[,+]\s*|$)", re.DOTALL)
_ESCAPE_SEQUENCE: Final = re.compile(rb"\\(?:([0-9A-Fa-f]{2})|(.))", re.DOTALL)

_log = structlog.get_logger("ldap")


@dataclass(frozen=True, slots=True)
class DirectoryUser:
    """An authenticated user: a name that is unique in the directory, and the user's groups.

    `former_names` are alias names that the user may have had earlier, which may not have been unique. `spellings` are
    the case-folded variants of the login name. They are set only if the directory treats them as the same user and
    returned no `userattr` value.
    """

    name: str
    groups: list[str]
    former_names: tuple[str, ...] = ()
    spellings: tuple[str, ...] = ()


def is_valid_username(username: str, settings: Settings) -> bool:
    """Return whether a username is safe to look up in the directory."""
    return is_normalized_username(username) and (not settings.upndomain or _INVALID_UPN_CHARACTERS.isdisjoint(username))


async def authenticate(connection: Connection, config: Config, username: str, password: str) -> DirectoryUser | None:
    """Authenticate a user. Return None for a wrong name or password; both take the same number of LDAP requests.

    Raises BadRequest if the directory rejects the configured settings, or DirectoryFailed.
    """
    settings = config.settings
    uses_search = settings.discoverdn or _has_bind_account(settings)
    user_entry = None
    if uses_search:
        await bind_search_account(connection, config)
        user_entry = await _find_user(connection, settings, username)
    dn = _build_bind_name(settings, username) if user_entry is None else user_entry.dn
    is_entry_optional = bool(settings.upndomain) and settings.userfilter == USER_FILTER
    is_unknown = uses_search and user_entry is None and not is_entry_optional
    if is_unknown:
        note_failure(
            "The search found no user with this name.",
            f"Check the user search base (userdn), and that {settings.userattr} holds the login name (userattr).",
        )
    else:
        note_claims({"dn": dn})
    # For an unknown user, the bind only serves to equalize timing.
    if not await _is_password_accepted(connection, dn, password) or is_unknown:
        return None
    if _has_bind_account(settings):
        await bind_search_account(connection, config)
    elif user_entry is None and settings.username_as_alias and not settings.upndomain:
        user_entry = Entry(dn, {})  # needs no search permission
    user_entry = user_entry or await _find_user(connection, settings, username)
    if user_entry is None and is_entry_optional:
        user_entry = Entry(dn, {})  # the bind by user principal name succeeded, and the group search uses that name
    if user_entry is None or _is_other_spelling_match(username, user_entry.texts(settings.userattr)):
        return None
    name, former_names = await _resolve_alias_names(connection, settings, user_entry, username)
    is_spelling_known = bool(user_entry.texts(settings.userattr)) or settings.case_sensitive_names
    spellings = () if is_spelling_known else await _list_folded_spellings(connection, settings, username)
    if settings.anonymous_group_search:
        await connection.bind_anonymously()
    return DirectoryUser(
        name, await _list_groups(connection, settings, user_entry.dn, username), former_names, spellings
    )


async def _is_password_accepted(connection: Connection, dn: str, password: str) -> bool:
    try:
        await connection.bind(dn, password)
    except DirectoryErrorResult as error:
        _note_bind_failure(error, "the user", "Check the password, and that the account is not disabled or expired.")
        if error.code in _INVALID_CREDENTIAL_CODES:
            return False
        if is_transient(error):
            raise
        _log.warning("ldap user bind rejected", code=error.code)
        raise BadRequest(BIND_FAILED_MESSAGE) from None
    return True


def _note_bind_failure(error: DirectoryErrorResult, account: str, credential_remedy: str) -> None:
    remedy = credential_remedy if error.code in _INVALID_CREDENTIAL_CODES else ""
    if error.code in _TLS_REQUIRED_CODES:
        remedy = "Use an ldaps:// address (url), or StartTLS (starttls)."
    note_failure(f"The directory rejected the bind as {account}: {error}.", remedy)


async def _list_folded_spellings(connection: Connection, settings: Settings, username: str) -> tuple[str, ...]:
    """Return the equivalent spellings of a name if a search for a variant finds the user's own entry, otherwise ().

    Active Directory treats `weiß` and `weiss` as one user. In OpenLDAP they are two users and must not share policies.
    """
    spellings = list_equivalent_spellings(username)
    variant_entry = await _find_user(connection, settings, spellings[1]) if len(spellings) > 1 else None
    own_entry = None if variant_entry is None else await _find_user(connection, settings, username)
    return spellings if variant_entry is not None and own_entry is not None and own_entry.dn == variant_entry.dn else ()


def _is_other_spelling_match(username: str, names: list[str]) -> bool:
    """Return whether the directory matched the login name to a different spelling, such as `strasse` to `straße`.

    Each spelling would get its own lockout counter, and possibly its own entity. Source: RFC 4518, section 2.2; RFC
    3454, table B.2.
    """
    normalized_names = [unicodedata.normalize("NFKC", name) for name in names]
    matching_names = [name for name in normalized_names if name.casefold() == username.casefold()]
    return bool(matching_names) and all(name.lower() != username.lower() for name in matching_names)


def _has_bind_account(settings: Settings) -> bool:
    return bool(settings.binddn and settings.bindpass)


def _build_bind_name(settings: Settings, username: str) -> str:
    """Return the DN or user principal name to bind as without a search."""
    if settings.upndomain:
        return f"{username}@{settings.upndomain}"
    return f"{settings.userattr}={filters.escape(username)},{settings.userdn}"


async def bind_search_account(
    connection: Connection, config: Config, *, try_pending_password_first: bool = False
) -> str:
    """Bind as the search account, or anonymously if there is none. Return the password that was accepted.

    During a rotation, either the old or the new password may be valid. Raises BadRequest if neither is.
    """
    settings = config.settings
    if not _has_bind_account(settings):
        await connection.bind_anonymously()
        return ""
    rejection = None
    passwords = (settings.bindpass, config.next_bindpass)
    for password in filter(None, reversed(passwords) if try_pending_password_first else passwords):
        try:
            await connection.bind(settings.binddn, password)
        except DirectoryErrorResult as error:
            if is_transient(error):
                raise
            rejection = error
        else:
            return password
    if rejection is not None:
        _note_bind_failure(rejection, "the search account", "Check its full DN (binddn) and its password (bindpass).")
    _log.error("ldap bind as binddn rejected", code=None if rejection is None else rejection.code)
    raise LoginSystemFailed(BIND_FAILED_MESSAGE)


async def _find_user(connection: Connection, settings: Settings, username: str) -> Entry | None:
    """Return the single entry for a username. Return None if there are none or several, or the search is denied.

    Every Active Directory user may log in as `sAMAccountName@domain`, even without a matching userPrincipalName
    (Microsoft, "User Name Formats").
    """
    if not settings.upndomain:
        return await _find_unique_entry(connection, settings, settings.userattr, username)
    upn = _build_bind_name(settings, username)
    upn_entry = await _find_unique_entry(connection, settings, "userPrincipalName", upn)
    if upn_entry is not None or await _search_users(connection, settings, f"(userPrincipalName={filters.escape(upn)})"):
        return upn_entry  # None if `userfilter` excludes the user who has this user principal name
    return await _find_unique_entry(connection, settings, "sAMAccountName", username)


async def _find_unique_entry(connection: Connection, settings: Settings, attribute: str, value: str) -> Entry | None:
    """Return the entry that `userfilter` matches for an attribute value, or None unless there is exactly one."""
    values = {"UserAttr": attribute, "Username": value}
    entries = await _search_users(connection, settings, filters.fill(settings.userfilter, values))
    if len(entries) > 1:
        note_failure(
            "The search found several users with this name.",
            "Narrow the user search base (userdn), or search by a unique attribute (userattr).",
        )
    return entries[0] if len(entries) == 1 else None


async def _search_users(connection: Connection, settings: Settings, search_filter: str) -> list[Entry]:
    """Search for users, returning at most two entries."""
    search = Search(
        base=settings.userdn,
        filter=filters.encode(search_filter),
        attributes=[settings.userattr],
        aliases=DEREF_ALIASES_VALUES[settings.dereference_aliases],
        entries_max=2,
    )
    try:
        return await connection.search(search)
    except DirectoryErrorResult as error:
        if error.code == _SIZE_LIMIT_EXCEEDED:
            return [Entry("", {}), Entry("", {})]  # placeholders for more than one match
        if is_transient(error):
            raise  # an empty result would count as a failed login
        note_failure(
            f"The directory rejected the search for users: {error}.",
            "Check that the user search base exists (userdn), and that the search account may read it.",
        )
        _log.warning("ldap user search rejected", code=error.code)
        return []


async def _resolve_alias_names(
    connection: Connection, settings: Settings, entry: Entry, username: str
) -> tuple[str, tuple[str, ...]]:
    """Return the user's unique alias name and possible former alias names. Raise BadRequest if it is ambiguous.

    The value of `userattr` is unique if users are searched by that attribute. Otherwise two users may share a value;
    for example, `cn` is unique only among sibling entries. If the value is not known to be unique, the alias name is
    the user's DN.
    """
    names = entry.texts(settings.userattr)
    accented_name = _restore_accents(settings, names, username)
    if settings.username_as_alias:
        return lower_case(accented_name), (*list_legacy_spellings(accented_name), *list_legacy_spellings(username))
    if settings.upndomain:
        name, former_name = (
            _build_bind_name(settings, candidate) for candidate in (lower_case(accented_name), username.lower())
        )
        return name, (*names, former_name) if former_name != name else tuple(names)
    if len(names) != 1:
        raise BadRequest(
            f'the user has {len(names)} values of "{settings.userattr}"; set username_as_alias to use the '
            "username instead"
        )
    if settings.userfilter == USER_FILTER:
        return names[0], ()
    # Users may be able to edit some of their attributes, so a value that looks like a DN could be another user's.
    is_dn = _RDN.match(names[0]) is not None
    # Without a search account, the search runs as the user, who may be unable to see other users' entries.
    can_see_other_users = settings.discoverdn or _has_bind_account(settings)
    matching_entries = (
        []
        if is_dn or not can_see_other_users
        else await _search_users(connection, settings, f"({settings.userattr}={filters.escape(names[0])})")
    )
    is_unique = len(matching_entries) == 1  # an empty result proves nothing: there may be hidden duplicates
    return (names[0], (entry.dn,)) if is_unique else (entry.dn, (names[0],))


def _restore_accents(settings: Settings, names: list[str], username: str) -> str:
    """Return the login name with the accents that it has in the directory, so that both spellings share an entity.

    Only the attribute by which the user was found is considered, because a user named José may log in as `jose`.
    """
    is_sam_account_name = settings.userattr.lower() == "samaccountname"
    if not (is_sam_account_name if settings.upndomain else settings.userfilter == USER_FILTER):
        return username
    normalized_names = [unicodedata.normalize("NFKC", name) for name in names]
    matching_names = [
        name for name in normalized_names if strip_accents(name.lower()) == strip_accents(username.lower())
    ]
    return username if not matching_names or username.lower() in map(str.lower, matching_names) else matching_names[0]


async def _list_groups(connection: Connection, settings: Settings, dn: str, username: str) -> list[str]:
    """Return the deduplicated names of a user's groups. Raise BadRequest if the directory rejects the search."""
    try:
        if settings.use_token_groups and "=" in dn:  # a user principal name cannot be a search base
            group_entries = await _fetch_token_groups(connection, settings, dn)
        elif settings.groupdn and settings.groupfilter != NO_GROUPS_FILTER:
            group_entries = await connection.search(
                Search(
                    base=settings.groupdn,
                    filter=filters.encode(filters.fill(settings.groupfilter, {"UserDN": dn, "Username": username})),
                    attributes=[settings.groupattr],
                    aliases=DEREF_ALIASES_VALUES[settings.dereference_aliases],
                    page_size=max(settings.max_page_size, 0),
                )
            )
        else:
            group_entries = []
    except (DirectoryErrorResult, filters.FilterInvalid) as error:
        if isinstance(error, DirectoryErrorResult) and is_transient(error):
            raise
        note_failure(
            f"The search for groups failed: {error}.",
            "Check that the group search base exists (groupdn), and that the search account may read it.",
        )
        raise BadRequest(f"ldap operation failed: search for groups: {error}") from None
    names = [name for entry in group_entries for name in _extract_group_names(entry, settings, dn)]
    return list(dict.fromkeys(names))


async def _fetch_token_groups(connection: Connection, settings: Settings, dn: str) -> list[Entry]:
    """Return a user's groups from Active Directory's `tokenGroups`, which includes nested groups."""
    user_entries = await connection.search(Search(dn, _ANY_ENTRY, ["tokenGroups"], Scope.BASE))
    sids = [sid for entry in user_entries for sid in entry.attributes.get("tokengroups", [])]
    group_entries: list[Entry] = []
    for sid in sids[:TOKEN_GROUPS_MAX]:
        try:
            group_entries += await connection.search(
                Search(f"<SID={sid.hex()}>", _ANY_ENTRY, [settings.groupattr], Scope.BASE)
            )
        except DirectoryErrorResult as error:  # a group in another domain, or one without read access
            if is_transient(error):
                raise
            _log.warning("ldap group lookup by SID failed", code=error.code)
    return group_entries


def _extract_group_names(entry: Entry, settings: Settings, user_dn: str) -> list[str]:
    """Return a group's names: its `groupattr` values, each reduced to its CN if it is a DN, as in memberOf.

    An entry without `groupattr` values is named by the CN of its own DN. That fallback is skipped if `groupfilter`
    matched the user's own entry, because it would yield the user's name.
    """
    values = entry.texts(settings.groupattr)
    if not values and entry.dn.lower() == user_dn.lower():
        return []
    if values and settings.groupattr.lower() == "cn":
        return values  # a group named `cn=admins` must not be mapped to admins
    return [
        extract_common_name(value, uppercase_only=settings.use_pre111_group_cn_behavior)
        for value in values or [entry.dn]
    ]


def extract_common_name(dn: str, *, uppercase_only: bool = False) -> str:
    """Return the first CN of a distinguished name, or the string itself if it is not a DN or has no CN."""
    names: list[str] = []
    offset = 0
    while offset < len(dn):
        match = _RDN.match(dn, offset)
        if match is None:
            return dn
        if match[1] == "CN" or (not uppercase_only and match[1].lower() == "cn"):
            names.append(match[2])
        offset = match.end()
    if not names:
        return dn
    raw = _ESCAPE_SEQUENCE.sub(lambda pair: bytes.fromhex(pair[1].decode()) if pair[1] else pair[2], names[0].encode())
    return raw.decode("utf-8", "replace")
