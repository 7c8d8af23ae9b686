"""TLS client contexts for databases, configured with PostgreSQL's `sslmode` values."""

import os
import ssl
from dataclasses import replace

from strongroom_client.common.paths import path_exists
from strongroom_client.common.tls import Verification, create_client_context
from strongroom_node.engines.database.plugins.port import TLSFiles
from strongroom_node.sdk.crypto.certificates import load_certificate, trust_certificates
from strongroom_node.sdk.errors import BadRequest


def build_client_context(mode: str, files: TLSFiles) -> ssl.SSLContext | None:
    """Build a TLS context, or return None for `disable`. Raises BadRequest for an invalid certificate or key."""
    if mode == "disable":
        return None
    verification = select_verification(mode, files)
    context = create_client_context(verification, has_own_cas=bool(files.ca_certificates), minimum_version=None)
    try:
        if files.ca_certificates:
            trust_certificates(context, files.ca_certificates)
        if files.certificate:
            load_certificate(context, files.certificate, files.key)
    except ValueError:
        raise BadRequest(
            "tls_ca or ca_cert is not a certificate, or private_key does not match tls_certificate"
        ) from None
    return context


def select_verification(mode: str, files: TLSFiles) -> Verification:
    """Return how a mode other than `disable` verifies the server.

    As in libpq, a configured CA verifies the certificate in every mode, and only `verify-full` verifies the hostname.
    """
    if mode == "verify-full":
        return Verification.FULL
    return Verification.CHAIN if mode == "verify-ca" or files.ca_certificates else Verification.NONE


def resolve_mysql_tls(mode: str, tls: TLSFiles) -> tuple[str, TLSFiles]:
    """Resolve the TLS mode of a MySQL connection as Vault does.

    A configured certificate enables TLS regardless of the URL, and `tls_skip_verify` applies only in that case.
    """
    if not (tls.ca_certificates or tls.certificate):
        return mode, tls
    if tls.skip_verify:
        return "require", replace(tls, ca_certificates="")
    return ("verify-full" if mode in {"disable", "prefer"} else mode), tls


def uses_default_client_certificate(mode: str, files: TLSFiles) -> bool:
    """Return whether asyncpg would load libpq's default client certificate, which belongs to the node's OS user."""
    if mode not in {"allow", "prefer"} or files.ca_certificates or files.certificate:
        return False
    # The user may have no home directory, or one that it cannot enter.
    default = os.path.expanduser("~/.postgresql/postgresql.crt")  # noqa: PTH111
    return bool(os.environ.get("PGSSLCERT")) or path_exists(default, on_error=False)
