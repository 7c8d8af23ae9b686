"""The two requests that the active node sends to the other nodes during a seal change. Neither carries a key."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, NamedTuple

from strongroom_cluster.forwarding.outcome import (
    ForwardedRequest,
    ForwardedResponse,
    ForwardOutcomeUnknown,
    ForwardRejected,
)
from strongroom_node.core.ceremonies.key_records import call_all_seals, wrap_and_verify
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.staged_seal import StagedSeal
from strongroom_node.core.ceremonies.stored_keys import JOIN_PURPOSE, parse_copies, unwrap_copies, unwrap_key
from strongroom_node.ha.forwarder import KIND_FIELD
from strongroom_node.sdk.errors import RequestError
from strongroom_node.seals.seal_set import NamedSeal, has_seal_type, list_members
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.errors import StorageError
from strongroom_storage.seal.copies import MULTISEAL_TYPE, SealCopy, encode_copies
from strongroom_storage.seal.protocol import Seal
from strongroom_storage.seal.shares import KEY_BYTES

CHECK_SEAL_REQUEST: Final = "seal-check"
"""Verify that the node's configured seal unwraps the payload: a test key (probe) that the new seal wrapped."""

ADOPT_SEAL_REQUEST: Final = "seal-adopt"
"""Apply the committed change and switch to the staged seal."""

REQUEST_KINDS: Final = frozenset({CHECK_SEAL_REQUEST, ADOPT_SEAL_REQUEST})

PEER_TIMEOUT_SECONDS: Final = 20.0
"""The timeout for a peer's response. It allows a few KMS calls, and both requests fit into a client's 60 s timeout."""

_PROBE_PURPOSE: Final = b"probe\x00"
_SEAL_TYPE_FIELD: Final = "seal"
_RESULT_FIELD: Final = "result"
_RESULT_OK: Final = "ok"
_REASON_BYTES_MAX: Final = 512


class Peer(NamedTuple):
    """Another node. Error messages include its API address too, because its id may be a generated UUID."""

    api_address: str
    send: Callable[[Mapping[str, str], bytes, float], Awaitable[ForwardedResponse]]
    """Sends a header and a payload, with a timeout in seconds. Raises ForwardRejected or ForwardOutcomeUnknown."""


async def wrap_probe(members: Sequence[NamedSeal], kept_copies: Sequence[SealCopy]) -> tuple[str, bytes]:
    """Return the new seal type and a probe: a random test key, wrapped by each new seal. Raises SealError.

    A seal that keeps its copy is represented by its pin, which is public.
    """
    if not members[0].seal.stores_keys:
        return members[0].seal.kind, b""
    test_key = random_bytes(KEY_BYTES)

    async def wrap(member: NamedSeal) -> SealCopy:
        return SealCopy(member.name, member.seal.kind, await wrap_and_verify(member.seal, _PROBE_PURPOSE + test_key))

    copies = await call_all_seals(members, wrap)
    copies += [copy._replace(blob=b"") for copy in kept_copies if not copy.is_stale]
    if len(copies) == 1:
        return copies[0].kind, copies[0].blob
    return MULTISEAL_TYPE, encode_copies(copies, test_key)


async def send_to_peers(peers: Mapping[str, Peer], kind: str, seal_type: str, probe: bytes = b"") -> list[str]:
    """Send one request to all peers concurrently, and return "node: reason" for each that failed."""

    async def send(node_id: str) -> str:
        peer = peers[node_id]
        name = f"{node_id} at {peer.api_address}" if peer.api_address else node_id
        try:
            response = await peer.send({KIND_FIELD: kind, _SEAL_TYPE_FIELD: seal_type}, probe, PEER_TIMEOUT_SECONDS)
        except ForwardRejected, ForwardOutcomeUnknown:
            response = ForwardedResponse({}, b"")
        if _RESULT_FIELD not in response.header:
            return f"{name}: unreachable or sealed"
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
            reason = "" if await staged.apply_change() else "the configured seal cannot unwrap the stored keys"
    except (StorageError, RequestError) as error:
        reason = str(error) or type(error).__name__
    return ForwardedResponse({_RESULT_FIELD: "failed" if reason else _RESULT_OK}, reason.encode())


async def _find_seal_problem(request: ForwardedRequest, key_store: RootKeyStore, staged: StagedSeal) -> str:
    """Return why this node could not restart under the new seal, or an empty string."""
    seal = staged.seal or key_store.seal  # a node that restarted with the new configuration has nothing staged
    reload_hint = "" if staged.seal else " (no new seal is staged on that node: change its configuration and reload it)"
    seal_type = request.header.get(_SEAL_TYPE_FIELD, "")
    if not has_seal_type(seal, seal_type) and not (seal_type == MULTISEAL_TYPE and seal.stores_keys):
        return f'the configured seal type is "{seal.kind}"{reload_hint}'
    try:
        if seal.stores_keys:  # a Shamir seal has no key of its own to check
            await _check_probe(seal, parse_copies(seal_type, request.payload))
    except StorageError as error:
        return f"the configured seal cannot unwrap a test key wrapped by the new seal: {error}{reload_hint}"
    return ""


async def _check_probe(seal: Seal, copies: tuple[SealCopy, ...]) -> None:
    """Raise SealError unless every new seal that this node configures works here, and it has at least one seal."""
    members = list_members(seal)
    blobs = {member.name: copy.blob for member in members if (copy := member.find_copy(copies)) and copy.blob}
    pins = tuple(SealCopy(copy.name, copy.kind, copy.pin) for copy in copies if copy.pin)
    if blobs:
        await call_all_seals(
            [member for member in members if member.name in blobs],
            lambda member: unwrap_key(blobs[member.name], _PROBE_PURPOSE, member.seal),
        )
    elif any(member.find_copy(pins) for member in members):
        await unwrap_copies(seal, pins, JOIN_PURPOSE)
    else:
        await unwrap_copies(seal, copies, _PROBE_PURPOSE)
