"""Parse the `connection_url` of each kind of database, and separate its password from it."""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final
from urllib.parse import parse_qsl

from strongroom_node.engines.database.plugins.port import USERNAME, ConnectionURL, DatabaseAddress
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.conninfo import (
    SYSTEM_CAS,
    ConninfoInvalid,
    parse_host,
    parse_parameters,
    replace_passwords,
    resolve_parameters,
)

PASSWORD: Final = "{{password}}"

HOSTS_MAX: Final = 8
URL_CHARACTERS_MAX: Final = 4096
"""Maximum length of `connection_url`. Parsing a MySQL DSN takes quadratic time."""

_FILE_OPTIONS: Final = {
    "sslrootcert": "provide the file's contents as tls_ca",
    "sslcert": "provide the file's contents as tls_certificate",
    "sslkey": "provide the file's contents as private_key",
    "sslpassword": "provide the decrypted key as private_key",
    "sslcrl": "CRLs are not supported",
    "passfile": "provide the password as a field",
    "service": "provide its parameters in connection_url",
    "servicefile": "provide its parameters in connection_url",
}
"""Options that are rejected, because a caller who may configure a connection must not be able to read node files."""

_MYSQL: Final = re.compile(
    r"\s*(?:(?P<user>[^:]*)(?::(?P<password>.*))?@)?(?:(?P<network>\w+)(?:\((?P<hosts>[^)]*)\))?)?"
    r"/(?P<database>[^?]*)(?:\?(?P<query>.*))?",
    re.DOTALL,
)
_MYSQL_PORT: Final = 3306
_MYSQL_SOCKET: Final = "/tmp/mysql.sock"  # noqa: S108 -- the default of Vault's driver
_MYSQL_TLS: Final = {
    **dict.fromkeys(("", "0", "false"), "disable"),
    **dict.fromkeys(("1", "true"), "verify-full"),
    "preferred": "prefer",
    "skip-verify": "require",
}


def parse_postgresql_url(url: str) -> ConnectionURL:
    """Parse a URL, or a keyword/value connection string such as `host=db dbname=app`. Raises BadRequest."""
    with _guard_parsing(url):
        info = resolve_parameters(parse_parameters(url))
        template = replace_passwords(url, PASSWORD)
    _reject_unsupported_options(info.options)
    username, username_format = _split_username(info.user)
    tls, settings = info.sslmode or "prefer", tuple(info.settings.items())
    address = DatabaseAddress(_check_host_count(info.hosts), info.dbname, tls, settings, username_format)
    is_percent_encoded = url.lstrip().startswith(("postgres://", "postgresql://"))
    return ConnectionURL(template, address, username, info.password, info.unsupported, is_percent_encoded)


def parse_mysql_dsn(url: str) -> ConnectionURL:
    """Parse a data source name in the format of Go's MySQL driver. Raises BadRequest."""
    with _guard_parsing(url):
        match = _MYSQL.fullmatch(url.rstrip())
        if match is None or match["network"] not in {None, "tcp", "tcp4", "tcp6", "unix"}:
            raise BadRequest("connection_url must have the form {{username}}:{{password}}@tcp(host:3306)/database")
        if match["network"] == "unix":
            names = [match["hosts"] or _MYSQL_SOCKET]
            if not names[0].startswith("/"):
                raise BadRequest("connection_url needs an absolute path in unix(...)")
        else:
            names = (match["hosts"] or "").split(",")
        hosts = tuple(parse_host(name, "", _MYSQL_PORT) for name in names)
    password = match["password"] or ""
    template = url[: match.start("password")] + PASSWORD + url[match.end("password") :] if password else url
    tls = _MYSQL_TLS.get(dict(parse_qsl(match["query"] or "")).get("tls", "").lower())
    if tls is None:
        raise BadRequest("tls must be true, false, skip-verify or preferred; set trusted CAs with tls_ca")
    username, username_format = _split_username(match["user"] or "")
    address = DatabaseAddress(_check_host_count(hosts), match["database"], tls, (), username_format)
    return ConnectionURL(template, address, username, password)


@contextmanager
def _guard_parsing(url: str) -> Iterator[None]:
    """Check the length of a URL, and translate the parser's errors."""
    if len(url) > URL_CHARACTERS_MAX:
        raise BadRequest(f"connection_url has more than {URL_CHARACTERS_MAX} characters")
    try:
        yield
    except ConninfoInvalid as error:
        raise BadRequest(str(error)) from error


def _reject_unsupported_options(options: Mapping[str, str]) -> None:
    for name, hint in _FILE_OPTIONS.items():
        if name in options and (name, options[name]) != ("sslrootcert", SYSTEM_CAS):
            raise BadRequest(f"{name} is not supported, because it reads a file on the node: {hint}")
    if options.get("ssl_min_protocol_version") == "TLSv1.3":
        raise BadRequest("ssl_min_protocol_version=TLSv1.3 is not supported: set it on the server")


def _split_username(user: str) -> tuple[str, str]:
    """Return a URL's user and `DatabaseAddress.username_format`; Azure, for example, needs `{{username}}@server`."""
    return (USERNAME, user) if USERNAME in user else (user, USERNAME)


def _check_host_count(hosts: tuple[tuple[str, int], ...]) -> tuple[tuple[str, int], ...]:
    if len(hosts) > HOSTS_MAX:
        raise BadRequest(f"connection_url has more than {HOSTS_MAX} hosts")
    return hosts
