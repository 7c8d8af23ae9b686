"""Parse the connection string and the `write_concern` of a MongoDB connection, without the driver.

Only known options reach the driver. Others could read the node's files, or log in with the node's cloud identity.
Sources: https://www.mongodb.com/docs/manual/reference/connection-string-options/, and `connstring.go` of the Go
driver, which Vault uses.
"""

import re
from contextlib import suppress
from typing import Any, Final
from urllib.parse import unquote, unquote_plus

import msgspec

from strongroom_node.engines.database.plugins.connection_url import PASSWORD, URL_CHARACTERS_MAX
from strongroom_node.engines.database.plugins.port import ConnectionURL, DatabaseAddress
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

DEFAULT_DATABASE: Final = "admin"
DEFAULT_PORT: Final = 27017
SRV_PORT: Final = 0
"""The placeholder port that identifies a `mongodb+srv` host, whose SRV records name the servers and their ports."""
HOSTS_MAX: Final = 50
"""Maximum number of hosts in a URL, which is MongoDB's limit for the members of a replica set."""
X509: Final = "MONGODB-X509"

_URL_FORMAT_ERROR: Final = (
    "connection_url must have the form mongodb://{{username}}:{{password}}@host:27017/database?options"
)
_URL: Final = re.compile(
    r"\s*mongodb(?P<srv>\+srv)?://(?:(?P<user>[^:/@]*)(?::(?P<password>[^/]*))?@)?(?P<hosts>[^/?@]+)"
    r"(?:/(?P<database>[^/?@\s]*))?(?:\?(?P<query>\S*))?\s*"
)
_HOST: Final = re.compile(r"(?:\[(?P<ipv6>[0-9a-f:.]+)\]|(?P<name>[a-z0-9_.-]+))(?::(?P<port>[0-9]{1,5}))?")

_TLS_OPTIONS: Final = ("tls", "ssl")
_INSECURE_OPTIONS: Final = ("tlsinsecure", "sslinsecure", "tlsallowinvalidcertificates")
_OCSP_OPTION: Final = "tlsdisableocspendpointcheck"
"""The Go driver enables TLS for any value of this option. It has no other effect here."""
_TLS_REQUEST: Final = re.compile(
    r"(?:ssl|tls)(?:=true|[-_]?mode=(?:require|verify))|[?&;](?:ssl|tls)=?(?:[&;]|$)", re.IGNORECASE
)
"""Matches a request for TLS anywhere in a URL: even after a wrong separator, without a value, or as SQL drivers do."""

_BOOLEAN_PATTERN: Final = "true|false"
_NUMBER_PATTERN: Final = "[0-9]{1,9}"
_OPTIONS: Final = {
    **dict.fromkeys(("appname", "authsource", "replicaset", "srvservicename", "w"), r"[^\x00-\x1f]{1,128}"),
    **dict.fromkeys(("directconnection", "journal", "loadbalanced"), _BOOLEAN_PATTERN),
    **dict.fromkeys((*_TLS_OPTIONS, *_INSECURE_OPTIONS, _OCSP_OPTION), _BOOLEAN_PATTERN),
    **dict.fromkeys(("srvmaxhosts", "wtimeoutms"), _NUMBER_PATTERN),
    "authmechanism": f"SCRAM-SHA-1|SCRAM-SHA-256|PLAIN|{X509}",
}
"""The supported options in lower case, with the patterns of their values."""
_TUNING_OPTIONS: Final = frozenset(
    {
        *("compressors", "zlibcompressionlevel", "zstdcompressionlevel", "retryreads", "retrywrites"),
        *("maxconnecting", "maxidletimems", "maxpoolsize", "minpoolsize", "waitqueuetimeoutms"),
        *("connecttimeoutms", "serverselectiontimeoutms", "sockettimeoutms", "timeoutms", "heartbeatfrequencyms"),
        *("heartbeatintervalms", "maxstaleness", "servermonitoringmode"),
        *("localthresholdms", "maxstalenessseconds", "readconcernlevel", "readpreference", "readpreferencetags"),
    }
)
"""Options that are accepted and ignored. They tune an application's traffic, not a session that manages users."""
_REJECTED_OPTION: Final = re.compile(r"file|password|authmechanismproperties")
"""Matches the options that name a file of the node, select its identity, or have a secret that reads would return."""
_ALIASES: Final = {"wtimeout": "wtimeoutms"}
_CONNECT_MODES: Final = {"direct": "true", "automatic": "false"}
"""The value of `directConnection` for each value of the Go driver's option `connect`."""


class _WriteConcern(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    w: int = 0
    wmode: str = ""
    wtimeout: int = 0
    fsync: bool = False
    j: bool = False


def parse_mongodb_url(url: str) -> ConnectionURL:
    """Parse a `mongodb` or `mongodb+srv` URL. Raises BadRequest."""
    match = _URL.fullmatch(url) if len(url) <= URL_CHARACTERS_MAX else None
    if match is None:
        raise BadRequest(_URL_FORMAT_ERROR)
    hosts = tuple(_parse_host(text) for text in match["hosts"].split(","))
    if len(hosts) > HOSTS_MAX:
        raise BadRequest(f"connection_url has more than {HOSTS_MAX} hosts")
    if match["srv"]:
        if hosts != ((match["hosts"].lower(), DEFAULT_PORT),):
            raise BadRequest("a mongodb+srv URL must have one hostname and no port")
        hosts = ((hosts[0][0], SRV_PORT),)
    options, ignored_options = _parse_options(match["query"] or "")
    tls = _pop_tls_mode(options, is_enabled_by_default=bool(match["srv"]))
    if tls == "disable" and _TLS_REQUEST.search(unquote(url[match.end("hosts") :].rstrip())):
        raise BadRequest("connection_url mentions TLS but does not enable it: write tls=true once, after ?, & or ;")
    password = match["password"] or ""
    template = url[: match.start("password")] + PASSWORD + url[match.end("password") :] if password else url
    address = DatabaseAddress(hosts, unquote(match["database"] or ""), tls, tuple(options.items()))
    return ConnectionURL(
        template,
        address,
        unquote(match["user"] or ""),
        unquote(password),
        is_never_escaped=True,  # Vault does not escape the password that it inserts into a MongoDB URL
        ignored_options=ignored_options,
    )


def _parse_host(text: str) -> tuple[str, int]:
    match = _HOST.fullmatch(text.lower())
    if unquote(text).lower().partition(":")[0].endswith(".sock"):  # the driver treats this as a socket path
        raise BadRequest("connection_url must name TCP hosts, not a Unix socket")
    if match is None or not 0 < int(match["port"] or DEFAULT_PORT) < 1 << 16:
        raise BadRequest(_URL_FORMAT_ERROR)
    return match["ipv6"] or match["name"], int(match["port"] or DEFAULT_PORT)


def _parse_options(query: str) -> tuple[dict[str, str], tuple[str, ...]]:
    """Return the supported options, and the names of the unknown ones. Both `&` and `;` separate options."""
    options: dict[str, str] = {}
    ignored_names: set[str] = set()
    for pair in filter(None, re.split("[&;]", query)):
        name, value = _parse_option(pair)
        if value and _REJECTED_OPTION.search(name):
            advice = ": provide certificates as tls_ca and tls_certificate_key" if "file" in name else ""
            raise BadRequest(f"the option {name[:40]} in connection_url is not supported{advice}")
        if value and name in _OPTIONS:
            options[name] = value
        elif name not in _TUNING_OPTIONS:
            ignored_names.add(name[:40])
    for name, value in options.items():
        if not re.fullmatch(_OPTIONS[name], value):
            raise BadRequest(f"the option {name} in connection_url must match {_OPTIONS[name]}")
    return options, tuple(sorted(ignored_names))


def _parse_option(pair: str) -> tuple[str, str]:
    """Return an option's standard name in lower case, and its value."""
    name, _, value = map(unquote_plus, pair.partition("="))
    name = name.lower()
    if name in {"connect", "directconnection"}:
        return "directconnection", _CONNECT_MODES.get(value.lower(), value.lower())
    return _ALIASES.get(name, name), value


def _pop_tls_mode(options: dict[str, str], *, is_enabled_by_default: bool) -> str:
    """Remove the TLS options, and return the mode that they select."""
    tls_flags = [options.pop(name) for name in _TLS_OPTIONS if name in options]
    if options.pop(_OCSP_OPTION, ""):
        tls_flags.append("true")
    insecure = [options.pop(name, "") for name in _INSECURE_OPTIONS]
    if "true" in insecure:
        return "require"
    return "verify-full" if "true" in tls_flags or (is_enabled_by_default and not tls_flags) else "disable"


def parse_write_concern(text: str) -> tuple[tuple[str, str], ...]:
    """Convert `write_concern`, which is JSON or JSON in base64, to URL options. Raises BadRequest."""
    with suppress(Base64Invalid, UnicodeDecodeError):
        text = decode_base64(text).decode()
    try:
        fields = msgspec.json.decode(text, type=dict[str, bool | int | str])
        concern = msgspec.convert({name.lower(): value for name, value in fields.items()}, _WriteConcern)
    except JSON_ERRORS as error:
        raise BadRequest(f"error unmarshalling write_concern: {str(error)[:200]}") from None
    if not (0 <= concern.w <= HOSTS_MAX and 0 <= concern.wtimeout < 1 << 31):
        raise BadRequest("w or wtimeout in write_concern is out of range")
    return (
        ("w", str(concern.w or concern.wmode or "majority")),
        ("wtimeoutms", str(concern.wtimeout)),
        ("journal", "true" if concern.j or concern.fsync else "false"),
    )


def build_write_concern(options: dict[str, str]) -> dict[str, Any]:
    """Return the `writeConcern` of commands. `w` is never 0. It defaults to `majority`, so writes survive failover."""
    mode = options.get("w", "majority")
    concern: dict[str, Any] = {"w": max(int(mode), 1) if re.fullmatch(_NUMBER_PATTERN, mode) else mode}
    if timeout := int(options.get("wtimeoutms", 0)):
        concern["wtimeout"] = timeout
    if options.get("journal") == "true":
        concern["j"] = True
    return concern
