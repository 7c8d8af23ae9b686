"""Reject a stanza that has TLS files but connects without TLS, because its token would cross the network readable.

Unlike a write through the API, a stanza may connect to loopback: that leaks nothing, and rejecting it stops a server.
"""

from collections.abc import Mapping
from typing import Any, Final

from strongroom_node.config.addresses import is_remote_http_url
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.registration.agent import resolve_consul_address

_TLS_FILES: Final = ("tls_ca_cert", "tls_client_cert", "tls_ca_file", "tls_cert_file")


def check_tls_is_used(config: ServerConfig, environ: Mapping[str, str]) -> None:
    """Check the transit seals and the connections to Consul. Raises ConfigInvalid."""
    for seal in config.seals:
        if seal.type == "transit":
            _check_stanza('seal "transit"', str(seal.settings.get("address", "")), seal.settings)
    if (settings := config.service_registration.get("consul")) and not settings.get("disable_registration"):
        _check_stanza('service_registration "consul"', resolve_consul_address(settings, environ), settings)
    if (stanza := config.ha_storage) is not None and stanza.type == "consul":
        _check_stanza('ha_storage "consul"', resolve_consul_address(stanza.settings, environ), stanza.settings)


def _check_stanza(stanza: str, address: str, settings: Mapping[str, Any]) -> None:
    if (names := [name for name in _TLS_FILES if settings.get(name)]) and is_remote_http_url(address):
        raise ConfigInvalid(
            f"{stanza} has {names[0]}, but would connect without TLS: start its address with https://, or remove"
            f" {' and '.join(names)} to send its token in plaintext"
        )
