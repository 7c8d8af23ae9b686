"""Verify the database server with the system's CA certificates. The driver handles all other TLS configurations."""

import os
import ssl
from pathlib import Path
from typing import Final

from strongroom_storage.conninfo import SYSTEM_CAS, Conninfo

_VERSIONS: Final = {
    "TLSv1": ssl.TLSVersion.TLSv1_2,  # older versions are never offered
    "TLSv1.1": ssl.TLSVersion.TLSv1_2,
    "TLSv1.2": ssl.TLSVersion.TLSv1_2,
    "TLSv1.3": ssl.TLSVersion.TLSv1_3,
}


def needs_system_cas(info: Conninfo) -> bool:
    """Return whether the server must be verified with the system's CAs, because no CA file applies."""
    is_verified = info.sslmode in {"verify-ca", "verify-full"}
    return is_verified and _find_file(info, "sslrootcert", "root.crt") in {None, SYSTEM_CAS}


class SystemTLS:
    """A TLS context that trusts the system's CAs. It loads them only once, because loading takes tens of ms."""

    def __init__(self, info: Conninfo) -> None:
        """Load the CAs. Raises ValueError for an unknown TLS version."""
        self._info = info
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._context.check_hostname = info.sslmode == "verify-full"
        self._context.load_default_certs()
        self._context.set_alpn_protocols(["postgresql"])  # required with sslnegotiation=direct
        self._context.minimum_version = _parse_version(info.options.get("ssl_min_protocol_version", "TLSv1.2"))
        self._context.maximum_version = _parse_version(info.options.get("ssl_max_protocol_version", "TLSv1.3"))

    def load_context(self) -> ssl.SSLContext:
        """Return the context with the current client certificate and CRL, which may be renewed. Raises OSError."""
        if crl := _find_file(self._info, "sslcrl", "root.crl"):
            self._context.load_verify_locations(crl)
            self._context.verify_flags |= ssl.VERIFY_CRL_CHECK_CHAIN
        if certificate := _find_file(self._info, "sslcert", "postgresql.crt"):
            key = _find_file(self._info, "sslkey", "postgresql.key")
            self._context.load_cert_chain(certificate, key, self._info.options.get("sslpassword", ""))
        return self._context


def _find_file(info: Conninfo, option: str, default_name: str) -> str | None:
    """Return the value of an option, else libpq's default file if that exists."""
    default = Path(os.path.expanduser("~/.postgresql"), default_name)  # noqa: PTH111 -- never raises
    return info.options.get(option) or (str(default) if os.access(default, os.R_OK) else None)


def _parse_version(name: str) -> ssl.TLSVersion:
    if name not in _VERSIONS:
        raise ValueError(f"the TLS version must be one of {', '.join(_VERSIONS)}")
    return _VERSIONS[name]
