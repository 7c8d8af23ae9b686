"""The two requests that the active node sends to the other nodes during a seal change. Neither carries a key."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, NamedTuple

from strongroom_cluster.forwarding.outcome import (
    ForwardedRequest,
    ForwardedResponse,
    ForwardOutcomeUnknown,
    ForwardRejected,
)
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore, check_probe
from strongroom_node.core.ceremonies.staged_seal import StagedSeal
from strongroom_node.ha.forwarder import KIND_FIELD
from strongroom_node.sdk.errors import RequestError
from strongroom_storage.errors import StorageError

CHECK_SEAL_REQUEST: Final = "seal-check"
"""Verify that the node's configured seal unwraps the payload: a test key (probe) that the new seal wrapped."""

ADOPT_SEAL_REQUEST: Final = "seal-adopt"
"""Apply the committed change and switch to the staged seal."""

REQUEST_KINDS: Final = frozenset({CHECK_SEAL_REQUEST, ADOPT_SEAL_REQUEST})

PEER_TIMEOUT_SECONDS: Final = 20.0
"""The timeout for a peer's response. It allows a few KMS calls, and both requests fit into a client's 60 s timeout."""

_SEAL_TYPE_FIELD: Final = "seal"
_RESULT_FIELD: Final = "result"
_RESULT_OK: Final = "ok"
_REASON_BYTES_MAX: Final = 512


class Peer(NamedTuple):
    """Another node. Error messages include its API address too, because its id may be a generated UUID."""

    api_address: str
    send: Callable[[Mapping[str, str], bytes, float], Awaitable[ForwardedResponse]]
    """Sends a header and a payload, with a timeout in seconds. Raises ForwardRejected or ForwardOutcomeUnknown."""


async def send_to_peers(peers: Mapping[str, Peer], kind: str, seal_type: str, probe: bytes = b"") -> list[str]:
    """Send one request to all peers concurrently, and return "node: reason" for each that failed."""

    async def send(node_id: str) -> str:
        peer = peers[node_id]
        name = f"{node_id} at {peer.api_address}" if peer.api_address else node_id
        try:
            response = await peer.send({KIND_FIELD: kind, _SEAL_TYPE_FIELD: seal_type}, probe, PEER_TIMEOUT_SECONDS)
        except (ForwardRejected, ForwardOutcomeUnknown):
            response = ForwardedResponse({}, b"")
        if _RESULT_FIELD not in response.header:
            return f"{name}: unreachable, sealed or of an older version"
        reason = response.payload[:_REASON_BYTES_MAX].decode(errors="replace")
        return "" if response.header[_RESULT_FIELD] == _RESULT_OK else f"{name}: {reason}"

    return [failure for failure in await asyncio.gather(*map(send, sorted(peers))) if failure]


async def handle_peer_request(
    request: ForwardedRequest, key_store: RootKeyStore, staged: StagedSeal, catch_up: Callable[[], Awaitable[object]]
) -> ForwardedResponse:
    """Handle a request of `REQUEST_KINDS`. `catch_up` waits until this node has applied all acknowledged writes."""
    try:
        if request.header[KIND_FIELD] == CHECK_SEAL_REQUEST:
            reason = await _find_seal_problem(request, key_store, staged)
        else:
            await catch_up()
            await staged.adopt_if_current()
            can_unwrap = await key_store.is_wrapped_by(key_store.seal)
            reason = "" if can_unwrap else "the configured seal cannot unwrap the stored keys"
    except (StorageError, RequestError) as error:
        reason = str(error) or type(error).__name__
    return ForwardedResponse({_RESULT_FIELD: "failed" if reason else _RESULT_OK}, reason.encode())


async def _find_seal_problem(request: ForwardedRequest, key_store: RootKeyStore, staged: StagedSeal) -> str:
    """Return why this node could not restart under the new seal, or an empty string."""
    seal = staged.seal or key_store.seal  # a node that restarted with the new configuration has nothing staged
    reload_hint = "" if staged.seal else " (no new seal is staged on that node: change its configuration and reload it)"
    if seal.kind != request.header.get(_SEAL_TYPE_FIELD):
        return f'the configured seal type is "{seal.kind}"{reload_hint}'
    try:
        await check_probe(seal, request.payload)
    except StorageError as error:
        return f"the configured seal cannot unwrap a test key wrapped by the new seal: {error}{reload_hint}"
    return ""
