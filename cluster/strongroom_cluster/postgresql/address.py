"""Turn the storage's `connection_url` and libpq's environment variables into arguments for the driver."""

import configparser
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import quote, urlencode

from strongroom_client.common.paths import path_exists
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.postgresql.tls import VerifyingTLS, needs_verification
from strongroom_storage.conninfo import SYSTEM_CAS, Conninfo, ConninfoInvalid, parse_parameters, resolve_parameters

# The connection parameter that each of libpq's environment variables sets.
_PARAMETER_NAMES: Final = {
    "PGDATABASE": "dbname",
    "PGHOST": "host",
    "PGPASSWORD": "password",
    "PGPORT": "port",
    "PGSERVICE": "service",
    "PGSERVICEFILE": "servicefile",
    "PGSSLCERT": "sslcert",
    "PGSSLCRL": "sslcrl",
    "PGSSLKEY": "sslkey",
    "PGSSLMAXPROTOCOLVERSION": "ssl_max_protocol_version",
    "PGSSLMINPROTOCOLVERSION": "ssl_min_protocol_version",
    "PGSSLMODE": "sslmode",
    "PGSSLROOTCERT": "sslrootcert",
    "PGUSER": "user",
}


class ConnectionURLInvalid(ClusterError):
    """A connection URL cannot be used. The message repeats none of its values, since one may be a password."""


@dataclass(frozen=True, slots=True)
class DatabaseAddress:
    """A database address: its candidate servers, in order, and a driver URL with all other parameters."""

    url: str = field(repr=False)
    servers: tuple[tuple[str, int], ...]
    tls: VerifyingTLS | None = None
    """Set if the server's certificate is verified."""


def parse_connection_url(text: str, environ: Mapping[str, str] = os.environ) -> DatabaseAddress:
    """Parse a connection string. Raises ConnectionURLInvalid.

    As in libpq, a missing parameter comes from the service file, else from the environment.
    """
    defaults = {name: environ[variable] for variable, name in _PARAMETER_NAMES.items() if environ.get(variable)}
    try:
        parameters = parse_parameters(text, strict=True, shell_quoting=True)
        info = resolve_parameters(defaults | _read_service(defaults | parameters) | parameters, strict=True)
    except ConninfoInvalid as error:
        raise ConnectionURLInvalid(str(error)) from error
    if info.unsupported:
        raise ConnectionURLInvalid(info.unsupported)
    _require_files(info)
    try:
        tls = VerifyingTLS(info) if needs_verification(info) else None
    except (OSError, ValueError) as error:
        raise ConnectionURLInvalid(f"the TLS parameters of connection_url cannot be used: {error}") from error
    login = {"user": info.user, "password": info.password, "dbname": info.dbname, "sslmode": info.sslmode}
    query = {**login, **info.options, **info.settings, "service": "", "servicefile": ""}
    url = "postgresql://?" + urlencode({name: value for name, value in query.items() if value}, quote_via=quote)
    return DatabaseAddress(url, info.hosts, tls)


def _read_service(parameters: Mapping[str, str]) -> dict[str, str]:
    """Read the service file's section for the `service` parameter, if it is set. Raises ConnectionURLInvalid."""
    if "service" not in parameters:
        return {}
    file = os.path.expanduser(parameters.get("servicefile", "~/.pg_service.conf"))  # noqa: PTH111 -- never raises
    services = configparser.ConfigParser(interpolation=None)
    try:
        services.read(file, encoding="utf-8")
        return dict(services[parameters["service"]])
    except configparser.Error, UnicodeDecodeError, KeyError:  # their messages quote lines of the file
        raise ConnectionURLInvalid(f"{file} is malformed, or does not define the requested service") from None


def _require_files(info: Conninfo) -> None:
    """Raise ConnectionURLInvalid if a certificate file is missing. The driver's error would not say which one."""
    if info.sslmode not in {"require", "verify-ca", "verify-full"}:
        return
    for name in ("sslrootcert", "sslcert"):
        file = info.options.get(name, SYSTEM_CAS)
        try:
            if file != SYSTEM_CAS and not path_exists(file):
                raise ConnectionURLInvalid(f"{name} in connection_url refers to a file that does not exist")
        except OSError as error:
            raise ConnectionURLInvalid(f"{name} in connection_url cannot be read: {error.strerror}") from None
