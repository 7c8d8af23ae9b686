"""Publish the addresses that the listeners have really bound, for the container image's health check."""

from collections.abc import Iterable, Mapping
from pathlib import Path

import structlog

from strongroom_node.http.server.listener import Listener
from strongroom_node.server.plan import WILDCARD_HOSTS
from strongroom_storage.files import replace_file

_log = structlog.get_logger("server")


def format_local_address(listener: Listener) -> str:
    """Return the URL at which a client on this host reaches the listener."""
    settings = listener.settings
    if settings.path is not None:
        return f"unix://{settings.path}"
    scheme = "http" if settings.tls is None else "https"
    host = "127.0.0.1" if settings.host in WILDCARD_HOSTS else settings.host
    return f"{scheme}://{f'[{host}]' if ':' in host else host}:{listener.port}"


def write_address_file(listeners: Iterable[Listener], environment: Mapping[str, str]) -> None:
    """Write one URL per line to the file that STRONGROOM_ADDRESS_FILE names, if it is set."""
    if not (path := environment.get("STRONGROOM_ADDRESS_FILE")):
        return
    try:
        replace_file(Path(path), "".join(f"{format_local_address(listener)}\n" for listener in listeners).encode())
    except OSError as error:  # the health check then uses VAULT_ADDR
        _log.warning("address file was not written", path=path, reason=error.strerror)
