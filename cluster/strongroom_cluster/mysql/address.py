"""The server's address, the credentials and the TLS settings of `storage "mysql"`."""

import ssl
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from strongroom_client.common.tls import Verification, create_client_context
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.network.tcp_ports import parse_port

DEFAULT_PORT: Final = 3306


class MySQLSettingInvalid(ClusterError):
    """A setting cannot be used. The message names it."""


@dataclass(frozen=True, slots=True)
class MySQLAddress:
    """A server's address and the credentials for it. If `tls` is set, every connection must use TLS."""

    host: str
    port: int
    username: str
    password: str = field(repr=False)
    tls: ssl.SSLContext | None = None


def split_server_address(address: str) -> tuple[str, int]:
    """Split `host`, `host:port` or `[v6]:port`.

    Raises MySQLSettingInvalid. Its message omits the address, which may be a DSN with a password.
    """
    host, separator, port = address.rpartition(":")
    if not separator or address.endswith("]"):
        host, port = address, str(DEFAULT_PORT)
    is_bracketed = host.startswith("[") and host.endswith("]")
    host, port_number = host[1:-1] if is_bracketed else host, parse_port(port)
    allowed = ".-_:%" if is_bracketed else ".-_"
    if not port_number or not host or not all(character.isalnum() or character in allowed for character in host):
        raise MySQLSettingInvalid("address must be one host with an optional port, such as db.example.com:3306")
    return host, port_number


def load_tls_context(ca_file: str) -> ssl.SSLContext:
    """Create a context that verifies the server's chain and name with the CAs in a file. Raises MySQLSettingInvalid."""
    context = create_client_context(Verification.FULL, has_own_cas=True)
    try:
        # Bytes outside ASCII can only be a byte order mark or comments.
        context.load_verify_locations(cadata=Path(ca_file).read_text(encoding="ascii", errors="ignore"))
    except (ssl.SSLError, ValueError) as error:
        raise MySQLSettingInvalid(f"tls_ca_file {ca_file} has no certificate in PEM format") from error
    except OSError as error:
        raise MySQLSettingInvalid(f"tls_ca_file {ca_file} cannot be read: {error.strerror}") from error
    return context
