"""Startup checks for resources that a node does not use until it is unsealed.

Without them, `operator init` would create the keys and only then find that the node cannot serve.
"""

from collections.abc import Collection

from strongroom_cluster.network.listener import bind_cluster_port
from strongroom_node.audit.declared import DeviceDeclaration
from strongroom_node.audit.devices import file
from strongroom_node.audit.manager import probe_sink
from strongroom_node.audit.options import parse_flag
from strongroom_node.config.addresses import split_address
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.memory_file import check_memory_file_support


def check_cluster_prerequisites(config: ServerConfig) -> None:
    """Raise ConfigInvalid unless the node can load its cluster certificate and bind its cluster port.

    Call it after the API listeners are bound, so that a conflict with one of them is detected too.
    """
    try:
        check_memory_file_support()
    except OSError as error:
        raise ConfigInvalid(f"cannot keep the cluster's TLS key in memory: {error.strerror}") from error
    address = next(listener.cluster_address for listener in config.listeners if listener.type == "tcp")
    try:
        bind_cluster_port(*split_address(address)).close()
    except OSError as error:
        raise ConfigInvalid(
            f"cannot bind the cluster address {address}: {error.strerror}; free it, or set the listener's"
            " cluster_address (by default the API port plus one) and cluster_addr to another one"
        ) from error


def check_audit_files(config: ServerConfig, unchanged: Collection[DeviceDeclaration] = ()) -> None:
    """Raise ConfigInvalid unless the file of each `audit` stanza can be opened, which creates it.

    Other device types are not tested, because an unreachable destination must not prevent the node from starting.
    Such a destination catches up once it is reachable.
    Stanzas in `unchanged` are skipped, so that a failing device does not block the reload of other settings.
    """
    for declaration in config.audit_devices:
        if declaration in unchanged or parse_flag(declaration.options, "skip_test"):
            continue
        if declaration.type == "file":
            try:
                probe_sink(file.create_sink(declaration.sink_options, declaration.directories))
            except BadRequest as error:
                raise ConfigInvalid(f'{declaration.location}: audit device "{declaration.path}": {error}') from None
