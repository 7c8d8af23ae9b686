"""The servers that receive a connection's credentials, and how TLS protects them. See `sdk/internal/recipients.py`."""

from typing import Any, Final

from strongroom_client.common.tls import Verification
from strongroom_node.engines.database.address import parse_address
from strongroom_node.engines.database.external.details import REDACTED_SETTINGS
from strongroom_node.engines.database.plugins import registry
from strongroom_node.engines.database.plugins.tls import resolve_mysql_tls, select_verification
from strongroom_node.engines.database.records import Config
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal.recipients import Protection, Recipient, require_sudo_for_new_recipients
from strongroom_node.sdk.request import Request

_PROTECTION_BY_VERIFICATION: Final = {
    Verification.NONE: Protection.UNVERIFIED,
    Verification.CHAIN: Protection.VERIFIED_CHAIN,
    Verification.FULL: Protection.VERIFIED_HOST,
}
_PROTECTION_WITHOUT_CERTIFICATES: Final = {"allow": Protection.PLAINTEXT, "prefer": Protection.OPPORTUNISTIC}
_ROTATED_PASSWORD: Final = (
    "the password that rotate-root has set",
    "set a new password in the database, and provide it in the same write",
)

_NON_ADDRESS_SETTINGS: Final = REDACTED_SETTINGS | {
    *("max_open_connections", "max_idle_connections", "max_connection_lifetime", "username_template"),
    "backend",  # Terraform sends it, and no plugin reads it
}
"""The settings of Vault's plugin SDK that select no server. Any other setting of an external plugin may select one."""


def list_recipients(config: Config) -> list[Recipient]:
    """Return the servers of a connection with a built-in plugin. Raises BadRequest."""
    address = parse_address(config).address
    protocol = registry.find_protocol(config.plugin_name)  # another protocol may send the password unhashed
    mode = address.tls
    files = config.tls_files
    has_certificates = bool(files.ca_certificates or files.certificate)
    if protocol == "mysql":
        mode, files = resolve_mysql_tls(mode, files)
    if protocol == "mongodb" and has_certificates:
        protection = Protection.UNVERIFIED if mode == "require" else Protection.VERIFIED_HOST
    elif mode == "disable":
        protection = Protection.PLAINTEXT
    elif mode in _PROTECTION_WITHOUT_CERTIFICATES and not has_certificates:
        protection = _PROTECTION_WITHOUT_CERTIFICATES[mode]
    else:
        protection = _PROTECTION_BY_VERIFICATION[select_verification(mode, files)]
    options = dict(address.settings)
    # With MongoDB, the first option selects the SRV records that name the servers, and PLAIN reveals the password.
    login = protocol, options.get("srvservicename"), options.get("authmechanism") == "PLAIN"
    return [Recipient((*host, *login), protection, files.ca_certificates, files.server_name) for host in address.hosts]


def protect_stored_password(request: Request, before: Config, after: Config) -> None:
    """Raise BadRequest if a write that keeps a built-in plugin's stored password redirects it without `sudo`."""
    try:
        previous_recipients = list_recipients(before)
    except BadRequest:  # an earlier release accepted that URL
        previous_recipients = []
    credential = _ROTATED_PASSWORD if before.replaced_password_hash else ("password",)
    require_sudo_for_new_recipients(request, previous_recipients, list_recipients(after), *credential)


def protect_external_secret(request: Request, before: Config, after: Config, name: str) -> None:
    """Raise BadRequest if a write that keeps an external plugin's secret setting may redirect it without `sudo`."""
    require_sudo_for_new_recipients(
        request, [_build_external_recipient(before)], [_build_external_recipient(after)], name
    )


def _build_external_recipient(config: Config) -> Recipient:
    details: dict[str, Any] = config.details or {}
    return Recipient({name: value for name, value in details.items() if name not in _NON_ADDRESS_SETTINGS})
