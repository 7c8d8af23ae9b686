"""Find an LDAP entry by its bind name, or by its unique ID, which does not change when the entry is moved."""

import re
from typing import Final, NamedTuple

from strongroom_node.sdk.ldap import filters
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, Entry, Scope, Search
from strongroom_node.sdk.ldap.results import ResultCode

NO_ATTRIBUTES: Final = ("1.1",)
"""Requests only the DNs of search results (RFC 4511, section 4.5.1.8)."""

ID_ATTRIBUTES: Final = ("objectGUID", "entryUUID", "nsUniqueId")
"""The attributes that hold an entry's ID in Active Directory, in RFC 4530, and in 389 Directory Server."""

_ANY_ENTRY: Final = "(objectClass=*)"
_NOT_VISIBLE_CODES: Final = frozenset(
    {
        ResultCode.REFERRAL,
        ResultCode.NO_SUCH_OBJECT,
        ResultCode.INVALID_DN_SYNTAX,
        ResultCode.INSUFFICIENT_ACCESS_RIGHTS,
    }
)
_SEPARATOR: Final = re.compile(r" ?([,=+]) ?")
_RDN: Final = re.compile(r"(?:[^,\\]|\\.)+", re.DOTALL)
_GUID: Final = re.compile(r"\{([0-9A-Fa-f-]{36})\}")
_SID: Final = re.compile(r"S-1(-[0-9]{1,15}){2,16}")


class EntryID(NamedTuple):
    """The attribute that identifies an entry, and its value in hexadecimal."""

    attribute: str
    value: str


def normalize_dn(dn: str) -> str:
    """Return a DN in lower case and without the spaces that directories ignore, for comparison."""
    return _SEPARATOR.sub(r"\1", " ".join(dn.lower().split()))


async def read_entry_id(connection: Connection, dn: str) -> EntryID | None:
    """Return an entry's ID, or None if the entry or its ID is not visible. Raises DirectoryErrorResult."""
    entry = await _read_entry(connection, dn, *ID_ATTRIBUTES)
    for attribute in ID_ATTRIBUTES:
        if values := entry.attributes.get(attribute.lower()):
            return EntryID(attribute, values[0].hex())
    return None


async def find_moved_entry(connection: Connection, dn: str, entry_id: EntryID) -> str | None:
    """Return the new DN of the entry that was at `dn`, or None if it is still there or was deleted.

    The search starts at the highest ancestor that the connection may search. Raises DirectoryErrorResult.
    """
    if await read_entry_id(connection, dn) == entry_id:
        return None
    value = "".join(f"\\{byte:02x}" for byte in bytes.fromhex(entry_id.value))
    for base in await _list_ancestors(connection, dn):
        entries = await _search_visible(connection, base, f"({entry_id.attribute}={value})")
        if entries is not None:
            return entries[0].dn if entries else None
    return None


async def find_domain_accounts(connection: Connection, name: str) -> list[str] | None:
    """Return the DNs for a bind name that is not a DN, or None if the directory is not Active Directory.

    The name forms, such as a UPN, are tried in the order of MS-ADTS, section 5.1.1.1.1. Raises DirectoryErrorResult.
    """
    root_dse = await _read_entry(connection, "", "defaultNamingContext", "configurationNamingContext")
    domain = "".join(root_dse.texts("defaultNamingContext"))
    configuration = "".join(root_dse.texts("configurationNamingContext"))
    if not domain or not configuration:
        return None

    async def find(attribute: str, value: str) -> list[str]:
        entries = await _search_visible(connection, domain, f"({attribute}={filters.escape(value)})")
        return [entry.dn for entry in entries or ()]

    if account_dns := await find("userPrincipalName", name):
        return account_dns
    if "\\" in name or "@" in name:
        domain_name, _, account = name.partition("\\") if "\\" in name else name.rpartition("@")[::-1]
        if await _is_own_domain(connection, configuration, domain, domain_name):  # a trusted domain may reuse the name
            return await find("sAMAccountName", account)
    if (guid := _GUID.fullmatch(name)) or _SID.fullmatch(name):
        entry = await _read_entry(connection, f"<GUID={guid[1]}>" if guid else f"<SID={name}>", *NO_ATTRIBUTES)
        return [entry.dn] if entry.dn else []
    if "/" in name:
        leaf = filters.escape(name.rpartition("/")[2])
        entries = await _search_visible(connection, domain, f"(name={leaf})", "canonicalName") or []
        if account_dns := [
            entry.dn for entry in entries if name.lower() in map(str.lower, entry.texts("canonicalName"))
        ]:
            return account_dns
    return (
        await find("displayName", name)
        or await find("servicePrincipalName", name)
        or await find("sAMAccountName", name)
    )


async def _is_own_domain(connection: Connection, configuration: str, domain: str, name: str) -> bool:
    """Return whether `name` is the domain's NetBIOS name, its DNS name, or a UPN suffix of the forest."""
    name = filters.escape(name)
    domain_filter = f"(&(nCName={filters.escape(domain)})(|(nETBIOSName={name})(dnsRoot={name})))"
    return bool(
        await _search_visible(connection, f"CN=Partitions,{configuration}", f"(|{domain_filter}(uPNSuffixes={name}))")
    )


async def _list_ancestors(connection: Connection, dn: str) -> list[str]:
    """Return the ancestors of a DN from its naming context downwards, or all ancestors if the root DSE lists none."""
    contexts = set(map(normalize_dn, (await _read_entry(connection, "", "namingContexts")).texts("namingContexts")))
    ancestors: list[str] = []
    for rdn in list(_RDN.finditer(dn))[1:]:
        ancestors.insert(0, dn[rdn.start() :].lstrip())
        if normalize_dn(ancestors[0]) in contexts:
            break
    return ancestors


async def _read_entry(connection: Connection, dn: str, *attributes: str) -> Entry:
    """Return an entry, or one without a DN and attributes if it is not visible."""
    entries = await _search_visible(connection, dn, _ANY_ENTRY, *attributes, scope=Scope.BASE)
    return entries[0] if entries else Entry("", {})


async def _search_visible(
    connection: Connection, base: str, search_filter: str, *attributes: str, scope: Scope = Scope.SUBTREE
) -> list[Entry] | None:
    """Return the matching entries, or None if the base does not exist on this server or may not be searched."""
    try:
        return await connection.search(Search(base, filters.encode(search_filter), attributes or NO_ATTRIBUTES, scope))
    except DirectoryErrorResult as error:
        if error.code in _NOT_VISIBLE_CODES:
            return None
        raise
