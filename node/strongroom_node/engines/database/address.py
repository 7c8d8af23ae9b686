"""A connection's address, which a plugin takes either from `connection_url` or from `host` and `port`."""

from dataclasses import replace
from typing import Any, Final

from strongroom_node.engines.database.plugins import registry
from strongroom_node.engines.database.plugins.mongodb_url import parse_write_concern
from strongroom_node.engines.database.plugins.port import ConnectionURL, DatabaseAddress
from strongroom_node.engines.database.records import Config
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, FieldInvalid, Int, Text


class _TLSFlag(Bool):
    """The `tls` field. An invalid value becomes None, because earlier releases accepted any value.

    `parse_address` rejects None only for the plugins that use the field.
    """

    __slots__ = ()

    def coerce(self, value: Any) -> Any:
        """Parse a boolean, and return None for any other value."""
        try:
            return super().coerce(value)
        except FieldInvalid:
            return None


HOST_FIELDS: Final = {
    "host": Text("Host of a Redis server."),
    "port": Int("Port of a Redis server."),
    "tls": _TLSFlag("Whether to connect to Redis with TLS."),
    "insecure_tls": Bool("Whether to skip verification of a Redis server's certificate."),
    "ca_cert": Text("CA certificates that verify a Redis server, in PEM. Default: the system's.", syntax="file"),
}


def parse_address(config: Config) -> ConnectionURL:
    """Return a connection's address. Raises BadRequest."""
    parse_url = registry.load_plugin(config.plugin_name).parse_url
    if parse_url is not None:
        if not config.connection_url:
            raise BadRequest("error creating database object: connection_url cannot be empty")
        return _apply_write_concern(parse_url(config.connection_url), config)
    if config.connection_url:
        raise BadRequest(f"{config.plugin_name} takes host and port instead of connection_url")
    if not config.host or "/" in config.host:
        raise BadRequest("error creating database object: host must be a hostname or an IP address")
    if not 0 < config.port < 1 << 16:
        raise BadRequest("error creating database object: port must be between 1 and 65535")
    if config.tls is None:
        raise BadRequest("tls must be true or false")
    mode = "require" if config.insecure_tls or config.tls_skip_verify else "verify-full"
    address = DatabaseAddress(((config.host, config.port),), tls=mode if config.tls else "disable")
    return ConnectionURL(template="", address=address, username="", password="")


def _apply_write_concern(url: ConnectionURL, config: Config) -> ConnectionURL:
    """Append MongoDB's `write_concern` to the URL's settings, which it overrides."""
    if config.plugin_name != registry.MONGODB or not config.write_concern:
        return url
    settings = (*url.address.settings, *parse_write_concern(config.write_concern))
    return replace(url, address=replace(url.address, settings=settings))
