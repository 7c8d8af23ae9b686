"""Reject the write of a connection whose TLS settings cannot apply, before it sends a password without them."""

import re
from typing import Final

from strongroom_node.engines.database.plugins import registry
from strongroom_node.engines.database.recipients import list_recipients
from strongroom_node.engines.database.records import Config
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal.recipients import Protection
from strongroom_node.sdk.internal.unused_certificates import is_pem, reject_certificates_without_tls
from strongroom_node.sdk.request import Request

_FOREIGN_TLS_OPTION: Final = re.compile(
    r"[?&;]((?:use|require)?(?:ssl|tls|tsl)(?:[-_]?mode)?)=(?:true|require|verify|skip-verify)", re.IGNORECASE
)
"""Matches a request for TLS in the spelling of another driver. PostgreSQL's server rejects such options itself."""


def require_tls_settings_to_apply(config: Config) -> None:
    """Raise BadRequest if a plaintext connection has certificates, or a URL option that was meant to enable TLS."""
    if config.is_external or list_recipients(config)[0].protection is not Protection.PLAINTEXT:
        return
    reject_certificates_without_tls(
        "set tls=true" if config.host else "set sslmode=verify-full in connection_url",
        ca_cert=config.ca_cert,
        tls_ca=config.tls_ca,
        tls_certificate=config.tls_certificate,
    )
    is_postgresql = registry.find_protocol(config.plugin_name) == "postgresql"
    if not is_postgresql and (option := _FOREIGN_TLS_OPTION.search(config.connection_url)):
        raise BadRequest(f"{option[1]} in connection_url does not enable TLS: write tls=true there, or remove it")


def reject_redis_tls_fields(request: Request, config: Config) -> None:
    """Raise BadRequest if a connection with a URL lacks the protection that the request's Redis fields ask for."""
    if config.host:
        return
    if is_pem(request.get("ca_cert", "")) and not config.tls_ca:
        raise BadRequest(f"{config.plugin_name} does not use ca_cert: provide the certificates as tls_ca")
    if request.get("tls") and list_recipients(config)[0].protection < Protection.UNVERIFIED:
        raise BadRequest(f"{config.plugin_name} does not use the field tls: enable TLS in connection_url")
