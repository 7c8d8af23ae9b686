"""Send requests to another site's API port, and verify the responses."""

import asyncio
import ssl
import time
from functools import partial
from typing import Final

import msgspec
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_client.common.urls import is_https
from strongroom_cluster.shipping.envelope import REQUEST, RESPONSE, EnvelopeInvalid
from strongroom_cluster.shipping.session import KeyAgreement, LinkSession
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.web import WebClient, WebRequestFailed, WebResponse, create_tls_context
from strongroom_node.sites.context import SiteContext, run_in_thread_if_large
from strongroom_node.sites.messages import (
    LINK_PATH,
    MEDIA_TYPE,
    RESPONSE_BYTES_MAX,
    SESSION_REQUESTS,
    LinkRequest,
    LinkResponse,
    Rejection,
    RequestBody,
    SiteStatus,
    UsageReport,
    explain_outdated_site,
)
from strongroom_node.sites.state import Link
from strongroom_storage.crypto.aead import KEY_BYTES
from strongroom_storage.crypto.entropy import random_bytes

REQUEST_TIMEOUT_SECONDS: Final = 10.0
"""Default timeout per address: enough for an election at the other site, and then 1 MiB at 2 Mbit/s."""

NONCE_BYTES: Final = 16

_ATTEMPTS_MAX: Final = 4
"""Maximum attempts per address. An unknown session, a missing replay nonce and a new active node each cost a retry."""

_REASON_CHARACTERS_MAX: Final = 300
_HEADERS: Final = {"Content-Type": MEDIA_TYPE, "X-Vault-Request": "true"}
_decode_response: Final = msgpack.Decoder(LinkResponse).decode


class LinkFailed(Unavailable):
    """The other site did not respond, or its response is not authentic. The request may have had an effect."""


class LinkRejected(LinkFailed):
    """The other site rejected the request."""


class SiteOutdated(LinkRejected):
    """The other site's storage format is too old, so its response was discarded."""


class LinkClient:
    """Sends this node's requests to other sites, over any replication link."""

    def __init__(self, context: SiteContext) -> None:
        self._context = context
        self._web = WebClient()
        self._replay_nonces: dict[bytes, bytes] = {}
        self._sessions: dict[bytes, LinkSession] = {}
        self._tls_contexts: dict[str, ssl.SSLContext] = {}

    async def call[T](
        self, link: Link, body: RequestBody, response_type: type[T], timeout_seconds: float = REQUEST_TIMEOUT_SECONDS
    ) -> tuple[T, SiteStatus]:
        """Send a request to the first address that responds, and return the response with the other site's status.

        The timeout applies to each address. Raises LinkRejected or LinkFailed.
        """
        link_status = self._context.get_link_status(link.id)
        addresses = link.addresses
        first = addresses.index(link_status.address) if link_status.address in addresses else 0
        addresses = (*addresses[first:], *addresses[:first])
        failure = LinkFailed("the other site has no api_addr")
        # A usage report goes to one address only, because a retry at another address could count the usage twice.
        for address in addresses[:1] if isinstance(body, UsageReport) else addresses:
            link_status.address = address
            try:
                response = await self._exchange(link, address, body, timeout_seconds)
            except LinkFailed as error:
                failure = failure if isinstance(failure, LinkRejected) else error
                continue
            link_status.time = self._context.now()  # the time of the last contact
            if isinstance(response.body, response_type) and response.site_status is not None:
                if reason := explain_outdated_site(response.site_status, body):
                    failure = SiteOutdated(reason)
                    break
                link_status.error = ""
                return response.body, response.site_status
            failure = LinkRejected(
                response.body.reason if isinstance(response.body, Rejection) else "unexpected response type"
            )
            break
        link_status.error = str(failure)
        raise failure

    async def close(self) -> None:
        """Close the connections. Later requests open new ones."""
        web = self._web
        self._web = WebClient()
        self._replay_nonces.clear()
        self._tls_contexts.clear()
        await web.close()

    def drop_sessions(self) -> None:
        """Discard all link sessions, including those of requests in flight."""
        self._sessions = {}

    async def _exchange(self, link: Link, address: str, body: RequestBody, timeout_seconds: float) -> LinkResponse:
        """Send a request, and retry until its replay nonce is accepted. A failure discards the link session."""
        sessions = self._sessions  # `drop_sessions` may replace the attribute meanwhile
        session = sessions.pop(link.public_keys, None) if isinstance(body, SESSION_REQUESTS) else None
        if session is not None and session.is_expired(time.monotonic()):
            session = None
        replay_nonce = self._replay_nonces.pop(link.public_keys, b"")
        for _ in range(_ATTEMPTS_MAX):
            request = LinkRequest(random_bytes(NONCE_BYTES), replay_nonce, self._context.build_site_status(), body)
            try:
                response, session = await self._send(link, address, request, session, timeout_seconds)
            except LinkRejected:
                if session is None:
                    raise
                session = None  # the other site does not know the session, so retry with a signed request
                continue
            replay_nonce = response.replay_nonce
            if not (isinstance(response.body, Rejection) and response.body.needs_replay_nonce):
                self._replay_nonces[link.public_keys] = replay_nonce
                if session is not None:
                    sessions[link.public_keys] = session
                return response
        raise LinkFailed(f"{address}: the active node keeps changing")

    async def _send(
        self, link: Link, address: str, request: LinkRequest, session: LinkSession | None, timeout_seconds: float
    ) -> tuple[LinkResponse, LinkSession | None]:
        """Send a request, and return the response and the session for later requests.

        The session's symmetric keys authenticate the request. Without a session, the request is signed instead.
        """
        keys = self._context.load_keys(link.private_keys)
        encrypt = partial(keys.seal, link.peer_keys, REQUEST) if session is None else session.seal
        decrypt = partial(keys.open, link.peer_keys, RESPONSE) if session is None else session.open
        agreement = None
        if session is None and isinstance(request.body, SESSION_REQUESTS):
            agreement = KeyAgreement(link.public_keys, link.peer_keys, random_bytes(KEY_BYTES))
            request = replace(request, key_share=agreement.key_share)
        plaintext = msgpack.encode(request)
        try:
            message = await run_in_thread_if_large(len(plaintext), partial(encrypt, plaintext))
            encrypted_response = await self._post(link, address, message, timeout_seconds)
            decrypted = await run_in_thread_if_large(len(encrypted_response), partial(decrypt, encrypted_response))
            response = _decode_response(decrypted)
            if response.nonce != request.nonce:
                raise LinkFailed(f"{address}: the response belongs to another request")
            if agreement is not None and response.key_share:  # a rejection has no key share
                session = agreement.derive_client_session(response.key_share, time.monotonic())
        except (WebRequestFailed, EnvelopeInvalid) as error:
            raise LinkFailed(f"{address}: {error}") from error
        except msgspec.DecodeError:
            raise LinkFailed(f"{address}: the response is malformed") from None
        return response, session

    async def _post(self, link: Link, address: str, message: bytes, timeout_seconds: float) -> bytes:
        response = await self._web.send_request(
            "POST",
            f"{address}/v1/{LINK_PATH}",
            headers=_HEADERS,
            body=message,
            tls=await self._load_tls_context(link.ca_certificates) if is_https(address) else None,
            timeout_seconds=timeout_seconds,
            bytes_max=RESPONSE_BYTES_MAX,
        )
        if response.status != 200:
            error_type = LinkRejected if response.status == 400 else LinkFailed
            raise error_type(f"{address}: {_read_reason(response)}")
        return response.body

    async def _load_tls_context(self, pem: str) -> ssl.SSLContext:
        if pem not in self._tls_contexts:
            self._tls_contexts[pem] = await asyncio.to_thread(create_tls_context, pem)
        return self._tls_contexts[pem]


class _ErrorBody(msgspec.Struct):
    errors: list[str]


def _read_reason(response: WebResponse) -> str:
    """Return the error text of a response. It is not authenticated, so it is only ever displayed."""
    try:
        reason = "; ".join(msgspec.json.decode(response.body[: 16 << 10], type=_ErrorBody).errors)
    except JSON_ERRORS:
        reason = ""
    return reason[:_REASON_CHARACTERS_MAX] if reason and reason.isprintable() else f"HTTP status {response.status}"
