"""Build the requests that a plugin receives. No I/O."""

import hmac
from typing import Any, Final

import msgspec

from strongroom_node.plugin_host.backend import messages
from strongroom_node.plugin_host.backend.messages import NANOSECONDS_PER_SECOND, PluginRequest
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.parsing.protobuf_messages import Timestamp
from strongroom_node.sdk.request import LeaseTerms, Operation, Request
from strongroom_node.sdk.token import TokenEntry

RESPONSE_DATA_KEY: Final = "strongroom_response_data"
"""The key in a lease's internal data that holds the JSON data of the response that created the lease.

As in Vault, the plugin receives this JSON as the request data of a renewal or revocation.
"""


def encode_json(value: object) -> str:
    """Encode a value as JSON text, for a string field of a protobuf message."""
    return msgspec.json.encode(value).decode()


def build_timestamp(seconds: float) -> Timestamp:
    """Convert Unix seconds to a protobuf timestamp."""
    return Timestamp(*divmod(int(seconds * NANOSECONDS_PER_SECOND), NANOSECONDS_PER_SECOND))


def build_mount_request(mount: Mount, operation: Operation, relative: str = "", data: str = "{}") -> PluginRequest:
    """Build a request without client information. `relative` is the path relative to the mount."""
    return PluginRequest(
        operation=operation.value,
        path=relative,
        data=data,
        mount_point=mount.path,
        mount_type=mount.type,
        mount_accessor=mount.accessor,
    )


def build_client_request(mount: Mount, request: Request) -> PluginRequest:
    """Build a client's request. The plugin gets a salted token, and only the headers that the mount passes through."""
    data = request.data
    if request.operation is Operation.LIST and "list" in data:
        data = {name: value for name, value in data.items() if name != "list"}
    message = build_mount_request(mount, request.operation, request.relative, encode_json(data))
    message.id = request.id
    message.connection = _describe_connection(request)
    message.is_unauthenticated = request.declaration is not None and request.declaration.unauthenticated
    for name in mount.config.passthrough_request_headers:
        if value := request.header(name):
            message.headers["-".join(map(str.capitalize, name.split("-")))] = messages.StringList([value])
    if request.wrap_ttl:
        message.wrap_info = messages.PluginWrapInfo(int(request.wrap_ttl * NANOSECONDS_PER_SECOND))
    if (entry := request.auth) is not None:
        # Hash the salted ID: the plugin knows the mount's UUID, and could otherwise guess an operator-chosen token.
        message.client_token = hmac.digest(mount.uuid.encode(), (entry.key or request.token).encode(), "sha256").hex()
        message.client_token_accessor = entry.accessor
        message.display_name = entry.display_name
        message.entity_id = entry.entity_id
    return message


def _describe_connection(request: Request) -> messages.ClientConnection:
    connection = messages.ClientConnection(request.remote_address, remote_port=request.remote_port)
    if request.client_certificate:
        chain = [messages.PeerCertificate(der) for der in (request.client_certificate, *request.client_chain)]
        connection.tls = messages.TLSState(
            is_handshake_complete=True, peer_certificates=messages.CertificateChain(chain)
        )
    return connection


def build_lease_request(mount: Mount, request: Request) -> PluginRequest:
    """Build the request that renews or revokes a secret's lease."""
    internal = dict(request.secret_data)
    terms = request.lease or LeaseTerms()
    message = build_mount_request(mount, request.operation, request.relative, internal.pop(RESPONSE_DATA_KEY, "{}"))
    options = messages.LeaseOptions(
        ttl=int(terms.ttl * NANOSECONDS_PER_SECOND),
        renewable=terms.renewable,
        increment=int(request.increment * NANOSECONDS_PER_SECOND),
        issue_time=build_timestamp(terms.issue_time),
        max_ttl=int(terms.max_ttl * NANOSECONDS_PER_SECOND),
    )
    message.secret = messages.PluginSecret(options, encode_json(internal), terms.id)
    return message


def build_token_renewal_request(mount: Mount, request: Request, entry: TokenEntry) -> PluginRequest:
    """Build the request that renews a token, from the internal data that `responses.build_login` has stored."""
    internal_data: dict[str, Any] = request.secret_data
    message = build_mount_request(mount, Operation.RENEW, entry.path.removeprefix(mount.path))
    message.connection = _describe_connection(request)
    options = messages.LeaseOptions(
        ttl=int((entry.ttl or entry.creation_ttl) * NANOSECONDS_PER_SECOND),
        renewable=entry.renewable,
        increment=int(request.increment * NANOSECONDS_PER_SECOND),
        issue_time=build_timestamp(entry.creation_time),
        max_ttl=int(entry.max_ttl * NANOSECONDS_PER_SECOND),
    )
    message.auth = messages.PluginAuth(
        lease=options,
        internal_data=encode_json(internal_data.get("plugin")),
        display_name=entry.display_name,
        policies=list(entry.policies),
        metadata=entry.meta,
        accessor=entry.accessor,
        period=int(entry.period * NANOSECONDS_PER_SECOND),
        entity_id=entry.entity_id,
        group_aliases=[_build_alias(mount, name, {}) for name in internal_data.get("groups", ())],
        bound_cidrs=list(entry.bound_cidrs),
        token_policies=list(entry.policies),
        explicit_max_ttl=int(entry.explicit_max_ttl * NANOSECONDS_PER_SECOND),
        no_default_policy=entry.no_default_policy,
    )
    if internal_data.get("alias"):
        message.auth.alias = _build_alias(mount, internal_data["alias"], internal_data.get("alias_metadata", {}))
    return message


def _build_alias(mount: Mount, name: str, metadata: dict[str, str]) -> messages.PluginAlias:
    return messages.PluginAlias(mount.type, mount.accessor, name, metadata)
