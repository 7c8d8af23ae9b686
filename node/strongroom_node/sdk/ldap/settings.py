"""Parsing and validation of Vault's LDAP parameters: connection settings, and user and group searches."""

import ssl
from collections.abc import Iterable
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

import msgspec

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_node.sdk.crypto.certificates import load_certificate, trust_certificates
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Int, Text
from strongroom_node.sdk.internal.list_fields import CommaSeparatedText
from strongroom_node.sdk.ldap import filters
from strongroom_node.sdk.request import Request

SERVERS_MAX: Final = 8
"""Maximum addresses in `url`. A login tries them in order."""

_TLS_VERSIONS: Final = {
    "tls10": ssl.TLSVersion.TLSv1,
    "tls11": ssl.TLSVersion.TLSv1_1,
    "tls12": ssl.TLSVersion.TLSv1_2,
    "tls13": ssl.TLSVersion.TLSv1_3,
}
_DEFAULT_PORTS: Final = {"ldap": 389, "ldaps": 636}
DEREF_ALIASES_VALUES: Final = {"never": 0, "searching": 1, "finding": 2, "always": 3}
"""The `derefAliases` value of each `dereference_aliases` setting (RFC 4511, section 4.5.1.3)."""
_SECRET_FIELDS: Final = frozenset({"bindpass", "client_tls_cert", "client_tls_key"})

GROUP_FILTER: Final = "(|(memberUid={{.Username}})(member={{.UserDN}})(uniqueMember={{.UserDN}}))"
NO_GROUPS_FILTER: Final = "(!(objectClass=*))"
"""The stored form of an empty `groupfilter`. It matches nothing, so nodes of earlier releases find no groups either."""
USER_FILTER: Final = "({{.UserAttr}}={{.Username}})"

FIELDS: Final[dict[str, Field]] = {
    "url": CommaSeparatedText(
        "URLs of the LDAP servers, tried in order: ldap://host:389,ldaps://other.", ignores_null=True, common=True
    ),
    "starttls": Bool("Use StartTLS on ldap:// connections.", label="StartTLS"),
    "insecure_tls": Bool("Skip verification of the server's certificate. An attacker could intercept passwords."),
    "certificate": Text("CA certificates that verify the server, in PEM. Defaults to the system's CAs.", syntax="file"),
    "client_tls_cert": Text("Client certificate for TLS, in PEM.", syntax="file"),
    "client_tls_key": Text("Private key of the client certificate, in PEM.", secret=True, syntax="file"),
    "tls_min_version": Text(
        "Minimum TLS version: tls10, tls11, tls12 or tls13.", options=("tls10", "tls11", "tls12", "tls13")
    ),
    "tls_max_version": Text(
        "Maximum TLS version: tls10, tls11, tls12 or tls13.", options=("tls10", "tls11", "tls12", "tls13")
    ),
    "connection_timeout": Duration("Connection timeout, after which the next server is tried."),
    "request_timeout": Duration("Timeout of each request."),
    "binddn": Text("DN of the account that searches for users and groups.", common=True, label="Bind DN"),
    "bindpass": Text("Password of `binddn`.", secret=True, common=True, label="Bind password"),
    "discoverdn": Bool("Search for users with an anonymous bind, without `binddn`.", label="Discover the DN"),
    "userdn": Text("Base DN of the user search.", common=True, label="User DN"),
    "userattr": Text("Attribute that holds the username.", label="User attribute"),
    "userfilter": Text("Filter of the user search, with {{.UserAttr}} and {{.Username}}.", label="User filter"),
    "upndomain": Text("Bind as username@domain (an Active Directory userPrincipalName).", label="UPN domain"),
    "groupdn": Text(
        "Base DN of the group search. Without it, users have no LDAP groups.", common=True, label="Group DN"
    ),
    "groupattr": Text("Attribute of a group search result that holds the group's name.", label="Group attribute"),
    "groupfilter": Text(
        "Filter of the group search, with {{.UserDN}} and {{.Username}}; empty for no search.", label="Group filter"
    ),
    "anonymous_group_search": Bool("Search for groups with an anonymous bind."),
    "use_token_groups": Bool("Read direct and nested groups from Active Directory's tokenGroups; ignores groupdn."),
    "use_pre111_group_cn_behavior": Bool("Extract a group's name from its DN only if `CN` is in upper case."),
    "dereference_aliases": Text(
        "Follow aliases: never, finding, searching or always.", options=("never", "finding", "searching", "always")
    ),
    "max_page_size": Int("Page size of the group search; 0 or less disables paging."),
    "case_sensitive_names": Bool("Treat the names of local users and groups as case-sensitive."),
    "deny_null_bind": Bool("Has no effect: empty passwords are always rejected.", default=True),
    "username_as_alias": Bool(
        "Use the username from the login request as the alias name, instead of the value of `userattr`."
    ),
}


class Address(NamedTuple):
    """The address of one LDAP server."""

    url: str
    host: str
    port: int
    has_tls: bool


class Settings(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The LDAP settings, as described in `FIELDS`. Durations are in seconds."""

    url: str = "ldap://127.0.0.1"
    starttls: bool = False
    insecure_tls: bool = False
    certificate: str = ""
    client_tls_cert: str = ""
    client_tls_key: str = ""
    tls_min_version: str = "tls12"
    tls_max_version: str = "tls12"
    connection_timeout: float = 30.0
    request_timeout: float = 90.0
    binddn: str = ""
    bindpass: str = ""
    discoverdn: bool = False
    userdn: str = ""
    userattr: str = "cn"
    userfilter: str = USER_FILTER
    upndomain: str = ""
    groupdn: str = ""
    groupattr: str = "cn"
    groupfilter: str = GROUP_FILTER
    anonymous_group_search: bool = False
    use_token_groups: bool = False
    use_pre111_group_cn_behavior: bool = False
    dereference_aliases: str = "never"
    max_page_size: int = 0
    case_sensitive_names: bool = False
    deny_null_bind: bool = True
    username_as_alias: bool = False

    def __repr__(self) -> str:
        """Omit passwords and keys."""
        return f"<Settings {self.url}>"

    def describe(self) -> dict[str, Any]:
        """Return the settings for a read response, without passwords and keys."""
        data = {name: getattr(self, name) for name in self.__struct_fields__ if name not in _SECRET_FIELDS}
        if self.groupfilter == NO_GROUPS_FILTER:
            data["groupfilter"] = ""
        return {name: int(value) if isinstance(value, float) else value for name, value in data.items()}

    def addresses(self) -> list[Address]:
        """Return the servers in the order in which to try them. Raises ValueError."""
        parsed_addresses = [_parse_address(text.strip()) for text in self.url.split(",") if text.strip()]
        if not 1 <= len(parsed_addresses) <= SERVERS_MAX:
            raise ValueError(f"'url' must list 1 to {SERVERS_MAX} servers")
        return parsed_addresses

    def tls(self) -> ssl.SSLContext:
        """Create the client TLS context for these servers. Raises ValueError for an invalid certificate or key."""
        context = create_client_context(
            Verification.NONE if self.insecure_tls else Verification.FULL,
            has_own_cas=bool(self.certificate),
            minimum_version=_TLS_VERSIONS[self.tls_min_version],
        )
        context.maximum_version = _TLS_VERSIONS[self.tls_max_version]
        try:
            if self.certificate:
                trust_certificates(context, self.certificate)
        except ValueError:
            raise ValueError("failed to parse server tls cert: failed to decode PEM block in the certificate") from None
        if self.client_tls_cert:
            try:
                load_certificate(context, self.client_tls_cert, self.client_tls_key)
            except ValueError:
                raise ValueError("client_tls_cert and client_tls_key are not a valid key pair") from None
        return context


def parse_settings(request: Request, before: Settings, names: Iterable[str] = FIELDS) -> Settings:
    """Apply the request's fields listed in `names` to the old settings, and validate them. Raises BadRequest."""
    changes = {name: request.fields[name] for name in names if request.has(name)}
    new_settings = msgspec.structs.replace(before, **changes)
    new_settings = msgspec.structs.replace(
        new_settings,
        userfilter=new_settings.userfilter or USER_FILTER,
        groupfilter=new_settings.groupfilter or NO_GROUPS_FILTER,
        dereference_aliases=new_settings.dereference_aliases or "never",
    )
    for name in ("tls_min_version", "tls_max_version"):
        if getattr(new_settings, name) not in _TLS_VERSIONS:
            raise BadRequest(f"invalid '{name}'")
    if new_settings.tls_max_version < new_settings.tls_min_version:
        raise BadRequest("'tls_max_version' must be greater than or equal to 'tls_min_version'")
    if new_settings.dereference_aliases not in DEREF_ALIASES_VALUES:
        raise BadRequest("'dereference_aliases' must be never, finding, searching or always")
    if bool(new_settings.client_tls_cert) != bool(new_settings.client_tls_key):
        raise BadRequest("both client_tls_cert and client_tls_key must be set in client_tls_config")
    try:
        new_settings.addresses()
        if new_settings.certificate or new_settings.client_tls_cert:
            new_settings.tls()
        filters.encode(filters.fill(new_settings.userfilter, {"UserAttr": "cn", "Username": "a"}))
    except ValueError as error:
        raise BadRequest(str(error)) from None
    return new_settings


def check_group_filter(settings: Settings) -> str:
    """Return a warning if the group filter is invalid or empty, or "". Vault does not reject such a filter."""
    if settings.groupdn and settings.groupfilter == NO_GROUPS_FILTER and not settings.use_token_groups:
        return "groupfilter is empty, so users get no groups from the directory"
    try:
        filters.encode(filters.fill(settings.groupfilter, {"UserDN": "a", "Username": "a"}))
    except ValueError as error:
        return f"every login will fail with this groupfilter: {error}"
    return ""


def _parse_address(url: str) -> Address:
    parts = urlsplit(url)
    if parts.scheme not in _DEFAULT_PORTS or not parts.hostname:
        raise ValueError("'url' must list addresses such as ldap://host:389 or ldaps://host")
    return Address(url, parts.hostname, parts.port or _DEFAULT_PORTS[parts.scheme], parts.scheme == "ldaps")
