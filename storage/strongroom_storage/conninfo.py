"""Parse PostgreSQL connection strings, as URLs and as `keyword=value` lists. No I/O.

The PostgreSQL storage and the database engine share this parser, and this is the only layer that both may import.
The grammar is libpq's. Where Vault's driver pgx reads a URL differently, pgx wins: the last `@` ends the credentials,
and `+` in the query is a space. No error repeats a value, because the string may hold a password.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple
from urllib.parse import unquote

DEFAULT_PORT: Final = 5432
CHARACTERS_MAX: Final = 16_384
SSL_MODES: Final = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
SYSTEM_CAS: Final = "system"
"""The value of `sslrootcert` that selects the system's CA certificates."""

IGNORED_PARAMETERS: Final = frozenset({
    # libpq
    "connect_timeout", "fallback_application_name", "gssdelegation", "keepalives", "keepalives_count",
    "keepalives_idle", "keepalives_interval", "load_balance_hosts", "max_protocol_version", "sslcompression",
    "sslsni", "target_session_attrs", "tcp_user_timeout",
    # pgx and lib/pq
    "binary_parameters", "default_query_exec_mode", "description_cache_capacity", "disable_prepared_binary_result",
    "krbspn", "min_read_buffer_size", "pool_health_check_period", "pool_max_conn_idle_time", "pool_max_conn_lifetime",
    "pool_max_conn_lifetime_jitter", "pool_max_conns", "pool_min_conns", "pool_min_idle_conns",
    "prefer_simple_protocol", "statement_cache_capacity", "statement_cache_mode",
})  # fmt: skip
"""Parameters that tune other drivers. PostgreSQL would reject them as settings."""

_DRIVER_OPTIONS: Final = frozenset({
    "gsslib", "krbsrvname", "passfile", "service", "servicefile", "ssl_max_protocol_version",
    "ssl_min_protocol_version", "sslcert", "sslcrl", "sslkey", "sslnegotiation", "sslpassword", "sslrootcert",
})  # fmt: skip
_UNENFORCEABLE_PARAMETERS: Final[Mapping[str, tuple[tuple[str, ...], str]]] = {
    "channel_binding": (("disable", "prefer"), "use channel_binding=prefer with sslmode=verify-full"),
    "gssencmode": (("disable", "prefer"), "use gssencmode=prefer with sslmode=verify-full"),
    "hostaddr": ((), "put the address in host"),
    "min_protocol_version": (("3.0",), "the driver supports only protocol version 3.0"),
    "require_auth": ((), "authenticate the server with sslmode=verify-full"),
    "requirepeer": ((), "protect the directory of the socket instead"),
    "sslcertmode": (("allow",), "a client certificate is sent if one is configured"),
    "sslcrldir": ((), "use sslcrl with a single CRL file"),
}
"""Parameters that asyncpg cannot enforce, each with its accepted values and the hint in the error for other values."""
_TARGET_PARAMETERS: Final = frozenset({"dbname", "host", "password", "port", "sslmode", "user"})
_CLIENT_PARAMETERS: Final = IGNORED_PARAMETERS | _DRIVER_OPTIONS | _UNENFORCEABLE_PARAMETERS.keys() | _TARGET_PARAMETERS

_URL: Final = re.compile(
    r"\s*postgres(?:ql)?://(?:(?P<user>[^/?:]*)(?::(?P<password>[^/?]*))?@)?(?P<hosts>[^/?@]*)"
    r"(?:/(?P<dbname>[^?]*))?(?:\?(?P<query>.*))?",
    re.DOTALL,
)
_QUERY_ITEM: Final = re.compile(r"(?=[^&])([^&=]*)(?:=([^&]*))?")
_KEYWORD: Final = re.compile(r"\s*+([\w.]++)\s*+=\s*+")
_VALUE: Final = re.compile(r"'((?:\\.|[^'\\])*+)'|(?!')((?:\\.?|[^\s\\])*+)", re.DOTALL | re.ASCII)
_EMPTY_VALUE_BEFORE_KEYWORD: Final = re.compile(r"=\s++[\w.]++=")
_DOUBLE_QUOTED: Final = re.compile(r'"((?:\\.|[^"\\])*+)"(?!\S)', re.DOTALL)
_ESCAPE: Final = re.compile(r"\\(.?)", re.DOTALL)
_QUOTED_ESCAPES: Final = {quote: re.compile(rf"\\([\\{quote}])") for quote in "'\""}
_HOST: Final = re.compile(r"(?:\[([^\]]*)\]|([^:\[\]]*))(?::([^:]*))?")
_PORT: Final = re.compile(r"[0-9]{1,5}")
_PORT_MAX: Final = 65_535


class ConninfoInvalid(ValueError):
    """A connection string is malformed."""


@dataclass(frozen=True, slots=True)
class Conninfo:
    """The parameters of a connection, grouped by what consumes them. An empty string means "not given"."""

    hosts: tuple[tuple[str, int], ...]
    dbname: str
    user: str
    password: str = field(repr=False)
    sslmode: str
    options: Mapping[str, str] = field(repr=False)
    """Parameters for the driver, such as the files for TLS."""
    settings: Mapping[str, str]
    """Run-time settings for the server, which rejects those that it does not know."""
    unsupported: str
    """The error message for parameters that the driver cannot enforce; empty if there are none."""


class _Token(NamedTuple):
    name: str
    value: str | None  # None for a query item without `=`
    span: tuple[int, int]  # of the value in the text, with its quotes


def parse_parameters(text: str, *, strict: bool = False, shell_quoting: bool = False) -> dict[str, str]:
    """Return the non-empty parameters by name. If one is repeated, its last value wins. Raises ConninfoInvalid.

    `strict` rejects a query item without `=`, as libpq does and pgx does not. `shell_quoting` selects the
    syntax of the storage's configuration. In it, a value may be in double quotes, and `name= next=1` leaves `name`
    empty. Inside quotes, a backslash is literal unless it escapes the enclosing quote character or another backslash.
    """
    parameters: dict[str, str] = {}
    for name, value, _ in _tokenize(text, shell_quoting=shell_quoting):
        if value is None and strict:
            raise ConninfoInvalid("connection_url has a query parameter that is not of the form name=value")
        if (name, value) in {("ssl", "true"), ("requiressl", "1")}:
            parameters["sslmode"] = "require"
        elif value and name != "requiressl":
            parameters["dbname" if name == "database" else name] = value
    return parameters


def replace_passwords(text: str, placeholder: str) -> str:
    """Return the connection string with `placeholder` in place of every password. Raises ConninfoInvalid."""
    for name, value, (start, end) in reversed(_tokenize(text, shell_quoting=False)):
        if name == "password" and value and value != placeholder:
            text = text[:start] + placeholder + text[end:]
    return text


def resolve_parameters(parameters: Mapping[str, str], *, strict: bool = False) -> Conninfo:
    """Validate and group the parameters. Raises ConninfoInvalid.

    `strict` rejects lists of hosts and ports of different lengths, as libpq does and pgx does not.
    """
    sslmode = parameters.get("sslmode", "")
    if sslmode and sslmode not in SSL_MODES:
        raise ConninfoInvalid(f"sslmode must be one of {', '.join(SSL_MODES)}")
    if parameters.get("sslrootcert") == SYSTEM_CAS:
        sslmode = "verify-full"  # a public CA issues certificates to anyone, so the host name must be verified
    unsupported = [
        f"connection_url requires {name}, which is not supported: {hint}"
        for name, (accepted_values, hint) in _UNENFORCEABLE_PARAMETERS.items()
        if name in parameters and parameters[name] not in accepted_values
    ]
    return Conninfo(
        hosts=_pair_hosts_with_ports(parameters.get("host", ""), parameters.get("port", ""), strict=strict),
        dbname=parameters.get("dbname", ""),
        user=parameters.get("user", ""),
        password=parameters.get("password", ""),
        sslmode=sslmode,
        options={name: value for name, value in parameters.items() if name in _DRIVER_OPTIONS},
        settings={name: value for name, value in parameters.items() if name not in _CLIENT_PARAMETERS},
        unsupported="; ".join(unsupported),
    )


def parse_host(text: str, port: str, default_port: int) -> tuple[str, int]:
    """Parse a host name, an IP address or a socket path; its own `:port` overrides `port`. Raises ConninfoInvalid."""
    match = None if text.startswith("/") else _HOST.fullmatch(text)
    if match is not None:
        text, port = match[1] or match[2] or "", match[3] or port
    if port and not (_PORT.fullmatch(port) and 0 < int(port) <= _PORT_MAX):
        raise ConninfoInvalid("connection_url has an invalid port: use a number from 1 to 65535")
    if not _is_host(text):
        raise ConninfoInvalid("connection_url has an invalid host")
    return text or "localhost", int(port or default_port)


def _is_host(name: str) -> bool:
    try:
        name.encode("idna")
    except UnicodeError:
        return name.startswith("/")
    return name.isprintable()


def _pair_hosts_with_ports(host_list: str, port_list: str, *, strict: bool) -> tuple[tuple[str, int], ...]:
    hosts, ports = host_list.split(","), port_list.split(",")
    if strict and len(ports) not in {1, len(hosts)}:
        raise ConninfoInvalid(f"connection_url has {len(ports)} ports for {len(hosts)} hosts")
    ports += ports[:1] * len(hosts)
    return tuple(parse_host(host, port, DEFAULT_PORT) for host, port in zip(hosts, ports, strict=False))


def _tokenize(text: str, *, shell_quoting: bool) -> list[_Token]:
    if len(text) > CHARACTERS_MAX:
        raise ConninfoInvalid(f"connection_url has more than {CHARACTERS_MAX} characters")
    url = _URL.fullmatch(text.rstrip())
    tokens = list(_tokenize_url(url) if url else _tokenize_keywords(text, shell_quoting=shell_quoting))
    if any("\0" in name + (value or "") for name, value, _ in tokens):
        raise ConninfoInvalid("connection_url has a NUL character")  # it would end the value in the startup message
    return tokens


def _tokenize_url(url: re.Match[str]) -> Iterator[_Token]:
    for name in ("user", "password", "dbname"):
        yield _Token(name, _percent_decode(url[name] or ""), url.span(name))
    hosts = [_HOST.fullmatch(host) for host in url["hosts"].split(",")]
    names, ports = [], []
    for host in hosts:
        if host is None:
            raise ConninfoInvalid("connection_url has an invalid host")
        names.append(_percent_decode(host[1] or host[2] or ""))
        ports.append(_percent_decode(host[3] or ""))
    yield _Token("host", ",".join(names), url.span("hosts"))
    yield _Token("port", ",".join(ports) if any(ports) else "", url.span("hosts"))
    if url["query"]:
        for item in _QUERY_ITEM.finditer(url.string, *url.span("query")):
            value = None if item[2] is None else _percent_decode(item[2].replace("+", " "))
            yield _Token(_percent_decode(item[1]), value, item.span(2))


def _percent_decode(text: str) -> str:
    try:
        return unquote(text, errors="strict")
    except UnicodeDecodeError:
        raise ConninfoInvalid("connection_url has percent escapes that are not UTF-8: write % as %25") from None


def _tokenize_keywords(text: str, *, shell_quoting: bool) -> Iterator[_Token]:
    position, end = 0, len(text.rstrip())
    while position < end or not position:
        keyword = _KEYWORD.match(text, position)
        if keyword is None:
            raise ConninfoInvalid(
                "connection_url must be a URL (postgresql://user:password@host:5432/database)"
                " or a list of keyword=value pairs"
            )
        if shell_quoting and _EMPTY_VALUE_BEFORE_KEYWORD.match(text, keyword.end(1)):
            position = keyword.end()
            continue
        value = _DOUBLE_QUOTED.match(text, keyword.end()) if shell_quoting else None
        value = value or _VALUE.match(text, keyword.end())
        if value is None:
            raise ConninfoInvalid("connection_url has a quoted value without a closing quote")
        escape = _QUOTED_ESCAPES.get(value[0][:1], _ESCAPE) if shell_quoting else _ESCAPE
        yield _Token(keyword[1], escape.sub(r"\1", "".join(value.groups(default=""))), value.span())
        position = value.end()
