"""The joining node's side of a join: find a member, prove access to the seal, and receive a grant (its credentials).

Until it is unsealed, the node holds only an invitation, which identifies the cluster's seal and the key shares that it
needs.
"""

import base64
import binascii
import os
import re
import ssl
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

import msgspec
import structlog

from strongroom_client.common.urls import is_https
from strongroom_cluster.formats import PREVIOUS_RELEASE
from strongroom_cluster.network.join import (
    NEW_CHALLENGE_ADVICE,
    JoinCandidate,
    JoinFailed,
    JoinGrant,
    decrypt_grant,
    solve_challenge,
)
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.ha.log_limiter import LogLimiter
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.seal.shares import ShareConfig

if TYPE_CHECKING:
    import aiohttp

_log = structlog.get_logger("core.ha")

REQUEST_TIMEOUT_SECONDS: Final = 10.0
RESPONSE_BYTES_MAX: Final = 1 << 20
_SHARES_MAX: Final = 255
_CHALLENGE_PATH: Final = "sys/storage/raft/bootstrap/challenge"
_ANSWER_PATH: Final = "sys/storage/raft/bootstrap/answer"
ADDRESS_PATH: Final = "sys/storage/raft/bootstrap/address"
_RELEASE: Final = re.compile(rb"\+strongroom\.(\d{1,4}\.\d{1,4}\.\d{1,4})")  # in the `version` of a seal status

OLDER_CLUSTER_REMEDY: Final = (
    f"This version joins only members of {PREVIOUS_RELEASE} or later: run {PREVIOUS_RELEASE} on all nodes first,"
    " or stop all nodes and start them with this version"
)


class JoinUnavailable(Exception):
    """No member was reachable, or none accepted this node. The message gives the reason, for logs and the operator."""


@dataclass(frozen=True, slots=True)
class JoinInvitation:
    """A member's response to a join attempt: its address, the seal configuration, and the wrapped join key."""

    target: JoinTarget
    address: str
    seal_kind: str
    share_config: ShareConfig
    wrapped_join_key: bytes = field(repr=False)


class JoinClient:
    """The join client. It contacts `targets` in order on behalf of `candidate`."""

    def __init__(self, candidate: JoinCandidate, targets: Sequence[JoinTarget]) -> None:
        self.candidate = candidate
        self._targets = tuple(targets)
        self._log_limiter = LogLimiter(time.monotonic)

    async def request_invitation(self) -> JoinInvitation:
        """Return an invitation from the first target that provides one. Raises JoinUnavailable."""
        reasons = []
        for target in self._targets:
            try:
                addresses = await target.resolve_addresses()
            except OSError as error:
                reasons.append(f"{target.discovery and 'auto_join'}: {error}")
                continue
            for address in addresses:
                try:
                    invitation = _parse_invitation(target, address, await self._request_challenge(target, address))
                    await _require_supported_release(target, address)
                except (JoinUnavailable, RequestError) as error:
                    reasons.append(f"{address}: {_format_error(error)}")
                else:
                    return invitation
        raise JoinUnavailable("; ".join(reasons) or "there is no node to contact")

    async def request_grant(self, invitation: JoinInvitation, join_key: SecretBytes) -> JoinGrant:
        """Prove possession of the join key and return the grant. Raises JoinUnavailable."""
        try:
            return await self._request_grant(invitation, join_key)
        except JoinUnavailable as error:
            log_fields = {"address": invitation.address, "reason": str(error)}
            self._log_limiter.log(_log.info, "invitation is no longer valid; requesting another", **log_fields)
        invitation = await self.request_invitation()
        try:
            return await self._request_grant(invitation, join_key)
        except JoinUnavailable as error:
            # A snapshot restore may have caused the first failure. When the restore completes, it invalidates all
            # challenges, including that of the second attempt. In that case, try once more with a new challenge.
            if NEW_CHALLENGE_ADVICE not in str(error):
                raise
        return await self._request_grant(invitation, join_key)

    async def _request_grant(self, invitation: JoinInvitation, join_key: SecretBytes) -> JoinGrant:
        candidate = self.candidate
        challenge_response = await self._request_challenge(invitation.target, invitation.address)
        challenge = _decode_field(challenge_response, "challenge")
        try:
            proof = solve_challenge(join_key, challenge, candidate)
            body = {
                "server_id": candidate.node_id,
                "cluster_addr": candidate.address,
                "non_voter": candidate.non_voter,
                "format": candidate.max_format,
                "challenge": base64.b64encode(challenge).decode(),
                "answer": base64.b64encode(proof).decode(),
            }
            grant_response = await self._post(invitation.target, invitation.address, _ANSWER_PATH, body)
            return decrypt_grant(join_key, _decode_field(grant_response, "grant"), challenge, candidate)
        except JoinFailed as error:
            raise JoinUnavailable(str(error)) from error

    async def _request_challenge(self, target: JoinTarget, address: str) -> dict[str, Any]:
        return await self._post(target, address, _CHALLENGE_PATH, {"server_id": self.candidate.node_id})

    async def _post(self, target: JoinTarget, address: str, path: str, body: dict[str, Any]) -> dict[str, Any]:
        """Send a POST request and return the response's `data`. Raises JoinUnavailable."""
        return _parse_response(*await _send_request(target, address, path, body))


async def _require_supported_release(target: JoinTarget, address: str) -> None:
    """Raise JoinUnavailable if a member reports an older release, which would add this node and never connect to it."""
    try:
        _, content = await _send_request(target, address, "sys/seal-status", None)
    except JoinUnavailable:
        return  # a proxy may pass only the paths of a join
    match = _RELEASE.search(content)
    if match and tuple(map(int, match[1].split(b"."))) < tuple(map(int, PREVIOUS_RELEASE.split("."))):
        raise JoinUnavailable(f"the member runs {match[1].decode()}. {OLDER_CLUSTER_REMEDY}")


async def request_seal_status(
    target: JoinTarget, *, tls_context: ssl.SSLContext | None = None, allow_redirects: bool = True
) -> dict[str, Any]:
    """Return the body of a node's `sys/seal-status`. Raises JoinUnavailable."""
    status, content = await _send_request(
        target, target.api_address, "sys/seal-status", None, tls_context=tls_context, allow_redirects=allow_redirects
    )
    if status == 200:
        with suppress(*JSON_ERRORS):
            return msgspec.json.decode(content, type=dict[str, Any])
    raise JoinUnavailable(f"status {status}, and the response is not a seal status")


async def request_address_report(
    target: JoinTarget, address: str, queries: list[bytes], tls_context: ssl.SSLContext
) -> bytes:
    """Return a node's encrypted `AddressReport`. Raises JoinUnavailable."""
    status, content = await _send_request(
        target, address, ADDRESS_PATH, {"queries": queries}, tls_context=tls_context, allow_redirects=False
    )
    return _decode_field(_parse_response(status, content), "report")


async def _send_request(
    target: JoinTarget,
    address: str,
    path: str,
    body: dict[str, Any] | None,
    *,
    tls_context: ssl.SSLContext | None = None,
    allow_redirects: bool = True,
) -> tuple[int, bytes]:
    """Send a POST request, or a GET without a body, and return the status and content. Raises JoinUnavailable."""
    await import_in_thread("aiohttp")
    import aiohttp  # noqa: PLC0415  -- loaded above; only a joining node needs it

    from strongroom_node.sdk.web.transport import HEADER_BYTES_MAX  # noqa: PLC0415  -- imports aiohttp

    timeout = aiohttp.ClientTimeout(total=REQUEST_TIMEOUT_SECONDS)
    url = f"{address.rstrip('/')}/v1/{path}"
    tls: Any = (tls_context or target.create_tls_context()) if is_https(address) else False
    try:
        async with (
            aiohttp.ClientSession(timeout=timeout, max_field_size=HEADER_BYTES_MAX) as session,
            session.request(
                "GET" if body is None else "POST",
                url,
                data=None if body is None else msgspec.json.encode(body),
                headers={"Content-Type": "application/json", "X-Vault-Request": "true"},
                ssl=tls,
                server_hostname=target.tls_server_name or None if tls else None,
                allow_redirects=allow_redirects,
                max_redirects=2,
                middlewares=(_require_tls,) if tls else (),
            ) as reply,
        ):
            content = await _read_body(reply)
            status = reply.status
    except TimeoutError as error:
        raise JoinUnavailable("the request timed out") from error
    except (aiohttp.ClientError, OSError) as error:
        raise JoinUnavailable(_describe_connection_error(error)) from error
    return status, content


async def _require_tls(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Reject a redirect to plaintext, where any host on the network could respond as the cluster."""
    if not request.is_ssl():
        raise JoinUnavailable("the node redirects from HTTPS to HTTP; check the api_addr of the active node")
    return await send(request)


def _describe_connection_error(error: Exception) -> str:
    """Describe a connection error with a stable message. aiohttp's own messages contain memory addresses."""
    cause = getattr(error, "certificate_error", None) or getattr(error, "os_error", None)
    if isinstance(cause, OSError) and not isinstance(cause, ssl.SSLError) and cause.errno and cause.errno > 0:
        return os.strerror(cause.errno)
    return str(cause or error) or type(error).__name__


async def _read_body(reply: aiohttp.ClientResponse) -> bytes:
    body = bytearray()
    async for chunk in reply.content.iter_chunked(1 << 16):
        body += chunk
        if len(body) > RESPONSE_BYTES_MAX:
            raise JoinUnavailable("the response is too large")
    return bytes(body)


def _parse_response(status: int, content: bytes) -> dict[str, Any]:
    try:
        body = msgspec.json.decode(content)
    except JSON_ERRORS as error:
        raise JoinUnavailable(f"status {status}, and the response is not JSON") from error
    data = body.get("data") if isinstance(body, dict) else None
    if status != 200 or not isinstance(data, dict):
        errors = body.get("errors") if isinstance(body, dict) else None
        error_text = "; ".join(str(error) for error in errors[:4]) if isinstance(errors, list) else ""
        raise JoinUnavailable(f"status {status} {error_text}".strip()[:400])
    return data


def _parse_invitation(target: JoinTarget, address: str, body: dict[str, Any]) -> JoinInvitation:
    seal = body.get("seal_config")
    kind, shares, threshold = (
        (seal.get("type"), seal.get("secret_shares"), seal.get("secret_threshold"))
        if isinstance(seal, dict)
        else (None, None, None)
    )
    if not (
        isinstance(kind, str)
        and isinstance(shares, int)
        and isinstance(threshold, int)
        and 0 <= threshold <= shares <= _SHARES_MAX
    ):
        raise JoinUnavailable("the response has no valid seal_config")
    return JoinInvitation(target, address, kind, ShareConfig(shares, threshold), _decode_field(body, "join_key"))


def _decode_field(body: dict[str, Any], name: str) -> bytes:
    text = body.get(name)
    try:
        if isinstance(text, str):
            return base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        pass
    raise JoinUnavailable(f"the response has no {name}")


def _format_error(error: Exception) -> str:
    return "; ".join(error.messages) if isinstance(error, RequestError) else str(error)
