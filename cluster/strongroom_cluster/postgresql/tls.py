"""Verify the database server's certificate. The driver handles only the modes that verify nothing.

The driver's own context can trust neither the system's CAs nor an intermediate CA without its root.
"""

import os
import ssl
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import path_exists
from strongroom_client.common.tls import Verification, create_client_context
from strongroom_storage.conninfo import SYSTEM_CAS, Conninfo

_VERSIONS: Final = {
    "TLSv1": ssl.TLSVersion.TLSv1_2,  # older versions are never offered
    "TLSv1.1": ssl.TLSVersion.TLSv1_2,
    "TLSv1.2": ssl.TLSVersion.TLSv1_2,
    "TLSv1.3": ssl.TLSVersion.TLSv1_3,
}


def needs_verification(info: Conninfo) -> bool:
    """Return whether the server's certificate must be verified. As in libpq, `require` does so if a CA file applies."""
    if info.sslmode == "require":
        return _find_file(info, "sslrootcert", "root.crt") is not None
    return info.sslmode in {"verify-ca", "verify-full"}


class VerifyingTLS:
    """Creates the TLS contexts that verify the server, with a CA file or else with the system's CAs."""

    def __init__(self, info: Conninfo) -> None:
        """Load the system's CAs if they apply: once, because that takes tens of ms. Raises OSError or ValueError."""
        self._info = info
        self._version_min = _parse_version(info.options.get("ssl_min_protocol_version", "TLSv1.2"))
        self._version_max = _parse_version(info.options.get("ssl_max_protocol_version", "TLSv1.3"))
        self._ca_file = _find_file(info, "sslrootcert", "root.crt")
        self._system_context = self._create_context(has_own_cas=False) if self._ca_file in {None, SYSTEM_CAS} else None

    def _create_context(self, *, has_own_cas: bool) -> ssl.SSLContext:
        verification = Verification.FULL if self._info.sslmode == "verify-full" else Verification.CHAIN
        context = create_client_context(verification, has_own_cas=has_own_cas, minimum_version=self._version_min)
        context.maximum_version = self._version_max
        context.set_alpn_protocols(["postgresql"])  # required with sslnegotiation=direct
        return context

    def load_context(self) -> ssl.SSLContext:
        """Return a context with the current CAs, client certificate and CRL, which may be renewed. Raises OSError."""
        context = self._system_context
        if context is None:
            context = self._create_context(has_own_cas=True)
            context.load_verify_locations(self._ca_file)
        if crl := _find_file(self._info, "sslcrl", "root.crl"):
            context.load_verify_locations(crl)
            # OpenSSL checks an intermediate CA against its issuer's CRL only if the chain continues to that issuer.
            context.verify_flags = context.verify_flags & ~ssl.VERIFY_X509_PARTIAL_CHAIN | ssl.VERIFY_CRL_CHECK_CHAIN
        if certificate := _find_file(self._info, "sslcert", "postgresql.crt"):
            key = _find_file(self._info, "sslkey", "postgresql.key")
            context.load_cert_chain(certificate, key, self._info.options.get("sslpassword", ""))
        return context


def _find_file(info: Conninfo, option: str, default_name: str) -> str | None:
    """Return the value of an option, else libpq's default file if that exists. Raises OSError."""
    if file := info.options.get(option):
        return file
    home = os.path.expanduser("~")  # noqa: PTH111 -- never raises
    default = Path(home, ".postgresql", default_name)
    is_own_home = os.access(home, os.X_OK)  # a container's HOME may belong to another user
    return str(default) if is_own_home and path_exists(default) else None


def _parse_version(name: str) -> ssl.TLSVersion:
    if name not in _VERSIONS:
        raise ValueError(f"the TLS version must be one of {', '.join(_VERSIONS)}")
    return _VERSIONS[name]
