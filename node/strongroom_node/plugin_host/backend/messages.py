"""The protobuf messages of a backend plugin's gRPC service and of its callbacks to the node.

Each field is annotated with its field number in Vault's Go SDK. Durations are in nanoseconds.
No message has a `repr`, because most hold secrets.
"""

from dataclasses import dataclass, field
from typing import Annotated, Final

from strongroom_node.sdk.parsing.protobuf_messages import Timestamp
from strongroom_node.sdk.parsing.protobuf_struct import Struct

NANOSECONDS_PER_SECOND: Final = 10**9


@dataclass(repr=False)
class StringList:
    """The values of a header, or the keys of a storage listing."""

    values: Annotated[list[str], 1] = field(default_factory=list)


@dataclass(repr=False)
class ProtoError:
    """A Go error."""

    type: Annotated[int, 1] = 0
    text: Annotated[str, 2] = ""
    code: Annotated[int, 3] = 0


@dataclass(repr=False)
class SpecialPaths:
    """The path patterns that need sudo, or no token."""

    root: Annotated[list[str], 1] = field(default_factory=list)
    unauthenticated: Annotated[list[str], 2] = field(default_factory=list)


@dataclass(repr=False)
class SpecialPathsReply:
    """The reply of `SpecialPaths`."""

    paths: Annotated[SpecialPaths | None, 1] = None


@dataclass(repr=False)
class InitializeReply:
    """The reply of `Initialize`."""

    error: Annotated[ProtoError | None, 1] = None


@dataclass(repr=False)
class LeaseOptions:
    """The lifetime of a secret or a token. The Go SDK requires `issue_time`."""

    ttl: Annotated[int, 1] = 0
    renewable: Annotated[bool, 2] = False
    increment: Annotated[int, 3] = 0
    issue_time: Annotated[Timestamp | None, 4] = None
    max_ttl: Annotated[int, 5] = 0


@dataclass(repr=False)
class PluginSecret:
    """A leased secret. `internal_data` is JSON."""

    lease: Annotated[LeaseOptions | None, 1] = None
    internal_data: Annotated[str, 2] = ""
    lease_id: Annotated[str, 3] = ""


@dataclass(repr=False)
class PluginAlias:
    """An alias of an entity or a group."""

    mount_type: Annotated[str, 1] = ""
    mount_accessor: Annotated[str, 2] = ""
    name: Annotated[str, 3] = ""
    metadata: Annotated[dict[str, str], 4] = field(default_factory=dict)
    id: Annotated[str, 5] = ""
    namespace_id: Annotated[str, 6] = ""
    custom_metadata: Annotated[dict[str, str], 7] = field(default_factory=dict)


@dataclass(repr=False)
class PluginAuth:
    """The result of a login, or the token that is being renewed. `internal_data` is JSON."""

    lease: Annotated[LeaseOptions | None, 1] = None
    internal_data: Annotated[str, 2] = ""
    display_name: Annotated[str, 3] = ""
    policies: Annotated[list[str], 4] = field(default_factory=list)
    metadata: Annotated[dict[str, str], 5] = field(default_factory=dict)
    accessor: Annotated[str, 7] = ""
    period: Annotated[int, 8] = 0
    num_uses: Annotated[int, 9] = 0
    entity_id: Annotated[str, 10] = ""
    alias: Annotated[PluginAlias | None, 11] = None
    group_aliases: Annotated[list[PluginAlias], 12] = field(default_factory=list)
    bound_cidrs: Annotated[list[str], 13] = field(default_factory=list)
    token_policies: Annotated[list[str], 14] = field(default_factory=list)
    explicit_max_ttl: Annotated[int, 16] = 0
    token_type: Annotated[int, 17] = 0
    no_default_policy: Annotated[bool, 18] = False


@dataclass(repr=False)
class PluginWrapInfo:
    """A wrapping token. In a request or a response, only `ttl` is used."""

    ttl: Annotated[int, 1] = 0
    token: Annotated[str, 2] = ""
    accessor: Annotated[str, 3] = ""
    creation_time: Annotated[Timestamp | None, 4] = None
    creation_path: Annotated[str, 8] = ""


@dataclass(repr=False)
class PeerCertificate:
    """A certificate in DER."""

    der: Annotated[bytes, 1] = b""


@dataclass(repr=False)
class CertificateChain:
    """The certificates that a client sent."""

    certificates: Annotated[list[PeerCertificate], 1] = field(default_factory=list)


@dataclass(repr=False)
class TLSState:
    """The TLS connection of a client that sent a certificate."""

    is_handshake_complete: Annotated[bool, 2] = False
    peer_certificates: Annotated[CertificateChain | None, 8] = None


@dataclass(repr=False)
class ClientConnection:
    """The client's connection."""

    remote_address: Annotated[str, 1] = ""
    tls: Annotated[TLSState | None, 2] = None
    remote_port: Annotated[int, 3] = 0


@dataclass(repr=False)
class PluginRequest:
    """A request. `data` is JSON."""

    id: Annotated[str, 1] = ""
    operation: Annotated[str, 3] = ""
    path: Annotated[str, 4] = ""
    data: Annotated[str, 5] = "{}"
    secret: Annotated[PluginSecret | None, 6] = None
    auth: Annotated[PluginAuth | None, 7] = None
    headers: Annotated[dict[str, StringList], 8] = field(default_factory=dict)
    client_token: Annotated[str, 9] = ""
    client_token_accessor: Annotated[str, 10] = ""
    display_name: Annotated[str, 11] = ""
    mount_point: Annotated[str, 12] = ""
    mount_type: Annotated[str, 13] = ""
    mount_accessor: Annotated[str, 14] = ""
    wrap_info: Annotated[PluginWrapInfo | None, 15] = None
    entity_id: Annotated[str, 17] = ""
    is_unauthenticated: Annotated[bool, 19] = False
    connection: Annotated[ClientConnection | None, 20] = None


@dataclass(repr=False)
class RequestArgs:
    """The arguments of `HandleRequest` and `HandleExistenceCheck`."""

    request: Annotated[PluginRequest | None, 2] = None


@dataclass(repr=False)
class PluginResponse:
    """A response. `data` is JSON."""

    secret: Annotated[PluginSecret | None, 1] = None
    auth: Annotated[PluginAuth | None, 2] = None
    data: Annotated[str, 3] = ""
    redirect: Annotated[str, 4] = ""
    warnings: Annotated[list[str], 5] = field(default_factory=list)
    wrap_info: Annotated[PluginWrapInfo | None, 6] = None
    headers: Annotated[dict[str, StringList], 7] = field(default_factory=dict)


@dataclass(repr=False)
class RequestReply:
    """The reply of `HandleRequest`."""

    response: Annotated[PluginResponse | None, 1] = None
    error: Annotated[ProtoError | None, 2] = None


@dataclass(repr=False)
class ExistenceReply:
    """The reply of `HandleExistenceCheck`."""

    has_check: Annotated[bool, 1] = False
    exists: Annotated[bool, 2] = False
    error: Annotated[ProtoError | None, 3] = None


@dataclass(repr=False)
class StorageEntry:
    """A key below the mount, and its value."""

    key: Annotated[str, 1] = ""
    value: Annotated[bytes, 2] = b""


@dataclass(repr=False)
class EntryMessage:
    """The arguments of `Storage.Put`, and the reply of `Storage.Get`."""

    entry: Annotated[StorageEntry | None, 1] = None


@dataclass(repr=False)
class ListPageArgs:
    """The arguments of `Storage.List`, and of OpenBao's `Storage.ListPage`."""

    prefix: Annotated[str, 1] = ""
    after: Annotated[str, 2] = ""
    limit: Annotated[int, 3] = 0


@dataclass(repr=False)
class WrapDataArgs:
    """The arguments of `ResponseWrapData`. `data` is JSON."""

    data: Annotated[str, 1] = ""
    ttl: Annotated[int, 2] = 0
    is_jwt: Annotated[bool, 3] = False


@dataclass(repr=False)
class WrapDataReply:
    """The reply of `ResponseWrapData`."""

    wrap_info: Annotated[PluginWrapInfo | None, 1] = None


@dataclass(repr=False)
class PluginEntity:
    """An entity."""

    id: Annotated[str, 1] = ""
    name: Annotated[str, 2] = ""
    aliases: Annotated[list[PluginAlias], 3] = field(default_factory=list)
    metadata: Annotated[dict[str, str], 4] = field(default_factory=dict)
    disabled: Annotated[bool, 5] = False
    namespace_id: Annotated[str, 6] = ""


@dataclass(repr=False)
class EntityReply:
    """The reply of `EntityInfo`."""

    entity: Annotated[PluginEntity | None, 1] = None


@dataclass(repr=False)
class PluginGroup:
    """A group."""

    id: Annotated[str, 1] = ""
    name: Annotated[str, 2] = ""
    metadata: Annotated[dict[str, str], 3] = field(default_factory=dict)
    namespace_id: Annotated[str, 4] = ""


@dataclass(repr=False)
class GroupsReply:
    """The reply of `GroupsForEntity`."""

    groups: Annotated[list[PluginGroup], 1] = field(default_factory=list)


@dataclass(repr=False)
class EventData:
    """The content of an event."""

    id: Annotated[str, 1] = ""
    metadata: Annotated[Struct | None, 2] = None
    entity_ids: Annotated[list[str], 3] = field(default_factory=list)
    note: Annotated[str, 4] = ""


@dataclass(repr=False)
class SendEventArgs:
    """An event that a plugin emits."""

    event_type: Annotated[str, 1] = ""
    event: Annotated[EventData | None, 2] = None
