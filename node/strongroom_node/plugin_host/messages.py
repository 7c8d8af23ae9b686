"""The protobuf messages that start and identify a plugin. Each field is annotated with its number in the Go SDK."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Annotated, Any

Callbacks = Mapping[str, tuple[type, Callable[[Any], Awaitable[object]]]]
"""The methods that a plugin may call: for each full name, the type of its message and its handler."""

BACKEND_KINDS = {1: "secret", 2: "auth"}
"""The kind of backend for each number that `Backend.Type` returns."""


@dataclass
class ConnInfo:
    """Tells the plugin's go-plugin broker the address of a socket on which the node serves callbacks."""

    service_id: Annotated[int, 1] = 0
    network: Annotated[str, 2] = ""
    address: Annotated[str, 3] = ""


@dataclass
class StdioData:
    """A chunk of what the plugin has written to its standard output (1) or standard error (2)."""

    channel: Annotated[int, 1] = 0
    data: Annotated[bytes, 2] = b""


@dataclass
class SetupArgs:
    """The arguments that create a backend. `broker_id` is the `service_id` under which its callbacks are served."""

    broker_id: Annotated[int, 1] = 0
    config: Annotated[dict[str, str], 2] = field(default_factory=dict)
    backend_uuid: Annotated[str, 3] = ""


@dataclass
class TextMessage:
    """Any message whose first field is a string, and whose other fields are not needed."""

    value: Annotated[str, 1] = ""


@dataclass
class NumberMessage:
    """Any message whose first field is an integer or a boolean, and whose other fields are not needed."""

    value: Annotated[int, 1] = 0


@dataclass
class PluginEnvReply:
    """The server's version."""

    environment: Annotated[TextMessage | None, 1] = None


@dataclass
class ClusterInfoReply:
    """The cluster's name and ID."""

    name: Annotated[str, 1] = ""
    id: Annotated[str, 2] = ""
