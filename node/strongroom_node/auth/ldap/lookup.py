"""Finds a user and their groups in a directory. Typed names are always escaped."""

import re
import unicodedata
from dataclasses import dataclass
from typing import Final

import structlog

from strongroom_node.auth.ldap.engine import Config
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.ldap import filters
from strongroom_node.sdk.ldap.connection import Connection, DirectoryRefused, Entry, Scope, Search
from strongroom_node.sdk.ldap.settings import ALIASES, USER_FILTER, Settings
from strongroom_node.sdk.names import former_spellings, is_plain, list_equivalent_spellings, lower_case, without_accents

BIND_FAILED: Final = "ldap operation failed: failed to bind as user"
TOKEN_GROUPS_MAX: Final = 1015
"""As many as Active Directory lets anybody have."""

_WRONG: Final = frozenset({32, 34, 48, 49})
"""Result codes of a bind that speak of the name or the password; others are the directory's own trouble."""

_TOO_MANY: Final = 4
"""Result code of a search that found more than it may."""

_ANYTHING: Final = filters.encode("(objectClass=*)")
_NOT_IN_UPN: Final = frozenset('"/\\[]:;|=,+*?<>@')
_RDN: Final = re.compile(r"([A-Za-z0-9.-]+)=((?:[^,+\\]|\\.)*)(?:[,+]\s*|$)", re.DOTALL)
_ESCAPED: Final = re.compile(rb"\\(?:([0-9A-Fa-f]{2})|(.))", re.DOTALL)

_log = structlog.get_logger("ldap")


@dataclass(frozen=True, slots=True)
class Person:
    """Somebody whose password was right: the name that nobody else has in the directory, and their groups.

    `former_names` are what identity may have called them before, when another might have had that name too.
    `spellings` are the equivalents of the typed name, if the directory folds them and did not show the user's own.
    """

    name: str
    groups: list[str]
    former_names: tuple[str, ...] = ()
    spellings: tuple[str, ...] = ()


def may_be(username: str, settings: Settings) -> bool:
    """Whether the directory may be asked for somebody of this name."""
    return is_plain(username) and (not settings.upndomain or _NOT_IN_UPN.isdisjoint(username))


async def authenticate(connection: Connection, config: Config, username: str, password: str) -> Person | None:
    """Who somebody is; None for a wrong name or password, after as many questions for either.

    Raises BadRequest for a configuration that the directory does not go along with, DirectoryFailed.
    """
    settings = config.settings
    is_searched = settings.discoverdn or _has_account(settings)
    found = None
    if is_searched:
        await become_searcher(connection, config)
        found = await _find(connection, settings, username)
    dn = _login_name(settings, username) if found is None else found.dn
    try:
        await connection.bind(dn, password)
    except DirectoryRefused as error:
        if error.code in _WRONG:
            return None
        _log.warning("directory refused a login", code=error.code)
        raise BadRequest(BIND_FAILED) from None
    may_be_hidden = bool(settings.upndomain) and settings.userfilter == USER_FILTER
    if is_searched and found is None and not may_be_hidden:
        return None  # the bind was for the time it takes
    if _has_account(settings):
        await become_searcher(connection, config)
    elif found is None and settings.username_as_alias and not settings.upndomain:
        found = Entry(dn, {})  # needs no right to search
    found = found or await _find(connection, settings, username)
    if found is None and may_be_hidden:
        found = Entry(dn, {})  # the directory let them in by user principal name, and groups go by that
    if found is None or _is_spelled_otherwise(username, found.texts(settings.userattr)):
        return None
    name, former_names = await _names(connection, settings, found, username)
    is_spelling_known = bool(found.texts(settings.userattr)) or settings.case_sensitive_names
    spellings = () if is_spelling_known else await _list_folded_spellings(connection, settings, username)
    if settings.anonymous_group_search:
        await connection.bind_anonymously()
    return Person(name, await _groups(connection, settings, found.dn, username), former_names, spellings)


async def _list_folded_spellings(connection: Connection, settings: Settings, username: str) -> tuple[str, ...]:
    """Return the equivalent spellings of a name if the directory finds the same entry under another one.

    Active Directory treats `weiß` and `weiss` as one user. In OpenLDAP they are two, who must not share policies.
    """
    spellings = list_equivalent_spellings(username)
    other = await _find(connection, settings, spellings[1]) if len(spellings) > 1 else None
    own = None if other is None else await _find(connection, settings, username)
    return spellings if other is not None and own is not None and own.dn == other.dn else ()


def _is_spelled_otherwise(username: str, names: list[str]) -> bool:
    """Whether the directory took what was typed for another name, as it takes `strasse` for `straße`.

    Each spelling would have its own tries, and perhaps an entity. Source: RFC 4518, section 2.2; RFC 3454, table B.2.
    """
    plain = [unicodedata.normalize("NFKC", name) for name in names]
    same = [name for name in plain if name.casefold() == username.casefold()]
    return bool(same) and all(name.lower() != username.lower() for name in same)


def _has_account(settings: Settings) -> bool:
    return bool(settings.binddn and settings.bindpass)


def _login_name(settings: Settings, username: str) -> str:
    """Whom to bind as without looking."""
    if settings.upndomain:
        return f"{username}@{settings.upndomain}"
    return f"{settings.userattr}={filters.escape(username)},{settings.userdn}"


async def become_searcher(connection: Connection, config: Config) -> str:
    """Bind as the account that looks people up, else as nobody; the password that was right.

    While that password is being changed either one may be. Raises BadRequest if none is.
    """
    settings = config.settings
    if not _has_account(settings):
        await connection.bind_anonymously()
        return ""
    refusal = None
    for password in filter(None, (settings.bindpass, config.next_bindpass)):
        try:
            await connection.bind(settings.binddn, password)
        except DirectoryRefused as error:
            refusal = error
        else:
            return password
    _log.error("directory refused binddn", code=None if refusal is None else refusal.code)
    raise BadRequest(BIND_FAILED)


async def _find(connection: Connection, settings: Settings, username: str) -> Entry | None:
    """The one entry of a name; None also if there are several, or the directory does not let us look.

    Everybody in Active Directory may log in as `sAMAccountName@domain`, also where no userPrincipalName says so
    (Microsoft, "User Name Formats").
    """
    if not settings.upndomain:
        return await _only(connection, settings, settings.userattr, username)
    upn = _login_name(settings, username)
    explicit = await _only(connection, settings, "userPrincipalName", upn)
    if explicit is not None or await _search(connection, settings, f"(userPrincipalName={filters.escape(upn)})"):
        return explicit  # somebody has the name whom the filter leaves out
    return await _only(connection, settings, "sAMAccountName", username)


async def _only(connection: Connection, settings: Settings, attribute: str, value: str) -> Entry | None:
    """The one entry that `userfilter` finds with an attribute's value."""
    values = {"UserAttr": attribute, "Username": value}
    found = await _search(connection, settings, filters.fill(settings.userfilter, values))
    return found[0] if len(found) == 1 else None


async def _search(connection: Connection, settings: Settings, wanted: str) -> list[Entry]:
    """Two people at most."""
    asked = Search(
        base=settings.userdn,
        filter=filters.encode(wanted),
        attributes=[settings.userattr],
        aliases=ALIASES[settings.dereference_aliases],
        entries_max=2,
    )
    try:
        return await connection.search(asked)
    except DirectoryRefused as error:
        if error.code == _TOO_MANY:
            return [Entry("", {}), Entry("", {})]
        _log.warning("directory refused a search for a user", code=error.code)
        return []


async def _names(
    connection: Connection, settings: Settings, found: Entry, username: str
) -> tuple[str, tuple[str, ...]]:
    """What nobody else is called, and what the person may have been called before. Raises BadRequest.

    `userattr` is such a name if people are found by it. If not, two may have the same value, as `cn` is unique among
    siblings only; then it is the distinguished name.
    """
    names = found.texts(settings.userattr)
    kept = _as_kept(settings, names, username)
    if settings.username_as_alias:
        return lower_case(kept), (*former_spellings(kept), *former_spellings(username))
    if settings.upndomain:
        name, before = (_login_name(settings, each) for each in (lower_case(kept), username.lower()))
        return name, (*names, before) if before != name else tuple(names)
    if len(names) != 1:
        raise BadRequest(f'the user has {len(names)} values of "{settings.userattr}"; username_as_alias does without')
    if settings.userfilter == USER_FILTER:
        return names[0], ()
    # People may write some attributes themselves: what reads as a distinguished name could be another's.
    is_dn = _RDN.match(names[0]) is not None
    sees_others = settings.discoverdn or _has_account(settings)  # who looks for themselves may see nobody else
    same = (
        []
        if is_dn or not sees_others
        else await _search(connection, settings, f"({settings.userattr}={filters.escape(names[0])})")
    )
    is_only_one = len(same) == 1  # none: the directory does not tell, and there may be others
    return (names[0], (found.dn,)) if is_only_one else (found.dn, (names[0],))


def _as_kept(settings: Settings, names: list[str], username: str) -> str:
    """What was typed, but with the accents that the name has in the directory: without, it would be another entity.

    Only names by which the person was found tell that: somebody called José may well log in as `jose`.
    """
    is_account = settings.userattr.lower() == "samaccountname"
    if not (is_account if settings.upndomain else settings.userfilter == USER_FILTER):
        return username
    plain = [unicodedata.normalize("NFKC", name) for name in names]
    same = [name for name in plain if without_accents(name.lower()) == without_accents(username.lower())]
    return username if not same or username.lower() in map(str.lower, same) else same[0]


async def _groups(connection: Connection, settings: Settings, dn: str, username: str) -> list[str]:
    """Names of somebody's groups, each once. Raises BadRequest if the directory refuses to tell."""
    try:
        if settings.use_token_groups and "=" in dn:  # a user principal name is no place to look at
            found = await _token_groups(connection, settings, dn)
        elif settings.groupdn:
            found = await connection.search(
                Search(
                    base=settings.groupdn,
                    filter=filters.encode(filters.fill(settings.groupfilter, {"UserDN": dn, "Username": username})),
                    attributes=[settings.groupattr],
                    aliases=ALIASES[settings.dereference_aliases],
                    page_size=max(settings.max_page_size, 0),
                )
            )
        else:
            found = []
    except (DirectoryRefused, filters.FilterInvalid) as error:
        raise BadRequest(f"ldap operation failed: search for groups: {error}") from None
    names = [name for entry in found for name in _names_of(entry, settings, dn)]
    return list(dict.fromkeys(names))


async def _token_groups(connection: Connection, settings: Settings, dn: str) -> list[Entry]:
    """Active Directory's own account of somebody's groups, those within groups too."""
    person = await connection.search(Search(dn, _ANYTHING, ["tokenGroups"], Scope.BASE))
    sids = [sid for entry in person for sid in entry.attributes.get("tokengroups", [])]
    found: list[Entry] = []
    for sid in sids[:TOKEN_GROUPS_MAX]:
        try:
            found += await connection.search(Search(f"<SID={sid.hex()}>", _ANYTHING, [settings.groupattr], Scope.BASE))
        except DirectoryRefused as error:  # a group of another domain, or one that we may not read
            _log.warning("directory does not show a group", code=error.code)
    return found


def _names_of(entry: Entry, settings: Settings, person: str) -> list[str]:
    """What a group is called: its `groupattr`, or the CN in that if it is a DN, as memberOf; else the CN of its DN.

    Where `groupfilter` finds the person, whose memberOf names the groups, that last one would be the person's own name.
    """
    values = entry.texts(settings.groupattr)
    if not values and entry.dn.lower() == person.lower():
        return []
    if values and settings.groupattr.lower() == "cn":
        return values  # a group may be called `cn=admins`, and is not admins
    return [common_name(value, capitals_only=settings.use_pre111_group_cn_behavior) for value in values or [entry.dn]]


def common_name(dn: str, *, capitals_only: bool = False) -> str:
    """The first CN of a distinguished name; the text itself if it is none, or has none."""
    names: list[str] = []
    at = 0
    while at < len(dn):
        found = _RDN.match(dn, at)
        if found is None:
            return dn
        if found[1] == "CN" or (not capitals_only and found[1].lower() == "cn"):
            names.append(found[2])
        at = found.end()
    if not names:
        return dn
    raw = _ESCAPED.sub(lambda pair: bytes.fromhex(pair[1].decode()) if pair[1] else pair[2], names[0].encode())
    return raw.decode("utf-8", "replace")
