"""The orders for one certificate.

Each check performs at most one step, and stores its result before the next. So a restart resumes the order, and nothing
is ordered or finalized while the cache directory is unwritable.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import msgspec
import structlog
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from msgspec.structs import replace

from strongroom_client.common.backoff import Backoff
from strongroom_client.common.clock import SystemClock
from strongroom_node.process.unit_hints import add_unit_hint
from strongroom_node.sdk.acme.client import ACMEClient
from strongroom_node.sdk.acme.errors import ACMEError, ACMERejected, ACMEUnavailable
from strongroom_node.sdk.acme.keys import build_csr, decode_key, encode_key, generate_key
from strongroom_node.sdk.acme.limits import DAY_SECONDS, Delay
from strongroom_node.sdk.acme.renewal_info import build_certificate_id, poll_advice
from strongroom_node.sdk.acme.resources import ACMEOrder, CertificateMismatch, parse_chain
from strongroom_node.server.acme import state as states
from strongroom_node.server.acme.account import ListenerAccount
from strongroom_node.server.acme.responder import ChallengeResponder
from strongroom_node.server.acme.settings import ACMESettings
from strongroom_node.server.acme.state import OrderState, PendingOrder
from strongroom_node.server.certificates import CHECK_INTERVAL_SECONDS_MAX, load_stored_certificate, store_key_pair
from strongroom_storage.files import replace_file

STEP_BACKOFF: Final = Backoff(1.0, 3600.0, 0.25)
"""The delay between polls, and after failures that count against no rate limit, such as an outage."""

STALLED_ORDER_SECONDS: Final = DAY_SECONDS
"""An order without progress is abandoned after this time. A CA needs seconds or minutes."""

_log = structlog.get_logger("server")


class ACMECertificate:
    """One certificate with its cached files. `reload` makes the listeners reread the certificate."""

    def __init__(
        self,
        settings: ACMESettings,
        responder: ChallengeResponder,
        reload: Callable[[], object],
        now: Callable[[], float],
    ) -> None:
        self._settings = settings
        self._responder = responder
        self._reload = reload
        self._now = now
        self._account = ListenerAccount(settings, now)
        self._state = OrderState()
        self._is_state_loaded = False
        self._is_state_unsaved = False
        self._served_certificate = load_stored_certificate(settings.certificate_file)
        self._retries = 0
        self._retry_period = (0.0, 0.0)
        self._started_challenges: set[str] = set()

    def describe_error(self) -> str:
        """Return why the certificate was not renewed, or an empty string."""
        return self._state.describe_error(self._account.read_ca_time())

    def reset_backoff(self) -> None:
        """Retry a failed step at the next check. The stored delays still apply."""
        self._retries = 0
        self._retry_period = (0.0, 0.0)

    def close(self) -> None:
        """Stop responding to challenges."""
        self._responder.release(self)

    async def check(self) -> float:
        """Perform the step that is due, if any, and return the seconds until the next check."""
        start, end = self._retry_period
        if start <= self._now() < end:
            return min(end - self._now(), CHECK_INTERVAL_SECONDS_MAX)
        try:
            wait_seconds = await self._perform_due_step()
        except (ACMEError, OSError) as error:
            await self._record_error(error)
            wait_seconds = 0.0
        if self._state.open_order is None and not self._settings.shared_account_key:
            self.close()
        if wait_seconds > 0:
            return min(wait_seconds, CHECK_INTERVAL_SECONDS_MAX)
        self._retries += 1
        delay_seconds = STEP_BACKOFF.compute_delay(self._retries, SystemClock().random())
        self._retry_period = (self._now(), self._now() + delay_seconds)
        return min(delay_seconds, CHECK_INTERVAL_SECONDS_MAX)

    async def _perform_due_step(self) -> float:
        """Return the seconds until a step is due, or 0 after performing one."""
        self._is_state_loaded = False
        if self._settings.shared_account_key:  # other nodes rely on the responder, whatever this one's state
            await self._open_responder()
        await self._load_state()
        certificate = await self._reload_if_changed()
        if self._state.open_order is not None:
            await self._open_responder()
        if certificate is not None and self._state.is_poll_due(certificate, self._account.read_ca_time()):
            await self._poll_advice(certificate)
        if not self._account.is_clock_stale and (wait_seconds := await self._compute_wait(certificate)) > 0:
            return wait_seconds
        client = await self._account.load_directory()
        if (wait_seconds := await self._compute_wait(certificate)) > 0:
            return wait_seconds
        if self._state.open_order is None or not client.account_url:
            await self._account.register()
        order = self._state.open_order or await self._create_order(client, certificate)
        await self._advance_or_drop_order(client, order)
        return 0.0

    async def _compute_wait(self, certificate: x509.Certificate | None) -> float:
        now = self._account.read_ca_time()
        state = states.rebase_delays(self._state, now)
        if state != self._state and not self._account.has_compared_clocks:
            return 0.0  # only the CA can tell whether the clock was ahead then, or is behind now
        if state.open_order is None and now < state.compute_renewal_time(certificate):
            state = replace(state, error="")
        elif state.serial and not state.compute_renewal_time(certificate):
            state = replace(state, error=state.error or "the cached certificate was lost")
        if state != self._state:
            await self._save_state(state)
        return state.compute_due_time(certificate) - now

    async def _poll_advice(self, certificate: x509.Certificate) -> None:
        client = await self._account.load_client()
        advice = await poll_advice(client, certificate, self._state.advice, self._account.read_ca_time())
        await self._retain_state(replace(self._state, advice=advice))

    async def _reload_if_changed(self) -> x509.Certificate | None:
        certificate = await asyncio.to_thread(load_stored_certificate, self._settings.certificate_file)
        if certificate is not None and certificate != self._served_certificate:
            self._served_certificate = certificate
            self._reload()
        return certificate

    async def _open_responder(self) -> None:
        key = (await self._account.load_client()).key
        try:
            await self._responder.open(self, self._settings.names, key)
        except OSError as error:
            address = error.filename or self._settings.challenge_address[0]
            raise ACMEError(f"cannot listen for challenges on {address}: {error.strerror}") from None

    # --- the order

    async def _create_order(self, client: ACMEClient, certificate: x509.Certificate | None) -> PendingOrder:
        await self._open_responder()  # first, because a failed validation counts against the CA's limits
        key = encode_key(await asyncio.to_thread(generate_key, self._settings.key_type))
        await self._save_state(states.count_attempt(self._state, key, self._account.read_ca_time()))
        replaces = ""
        if certificate is not None and self._state.advice.should_name_predecessor(self._state.attempts):
            replaces = build_certificate_id(certificate)
        url, _ = await client.create_order(self._settings.names, replaces=replaces)
        order = PendingOrder(key, url, progressed_at=self._account.read_ca_time())
        await self._retain_state(replace(self._state, order=order))
        self._retries = 0
        self._started_challenges.clear()
        return order

    async def _advance_or_drop_order(self, client: ACMEClient, order: PendingOrder) -> None:
        """Perform the order's next step. Only an outage or a local error leaves it open after a failure."""
        try:
            await self._advance_order(client, order)
        except ACMEUnavailable as error:
            if self._is_stalled(order) and not error.retry_after_seconds:
                await self._drop_order(order, error)
            raise
        except ACMEError as error:
            await self._drop_order(order, error)
            raise

    async def _drop_order(self, order: PendingOrder, error: ACMEError) -> None:
        is_issued = (self._state.order or order).is_finalized
        now = self._account.read_ca_time()
        self._retries = 0
        if isinstance(error, CertificateMismatch) and not is_issued:
            await self._retain_state(states.drop_contested_order(self._state, now))
        else:
            is_shared = bool(self._settings.shared_account_key)
            await self._retain_state(states.drop_order(self._state, now, is_issued=is_issued, is_shared=is_shared))

    async def _advance_order(self, client: ACMEClient, order: PendingOrder) -> None:
        resource, retry_after_seconds = await client.fetch_order(order.url)
        if resource.status == "valid" and resource.certificate:
            await self._install_certificate(await client.download_chain(resource.certificate), order)
            return
        if resource.status == "ready":
            retry_after_seconds = await self._finalize_order(client, order, resource.finalize)
        elif resource.status in {"pending", "invalid"}:
            retry_after_seconds = max(retry_after_seconds, await self._start_validations(client, resource))
        if resource.status == "invalid":
            self._state = replace(self._state, order=replace(order, is_finalized=False))
            raise ACMEError(f"the CA rejected the order: {resource.error.describe() if resource.error else 'invalid'}")
        if retry_after_seconds:
            delay = Delay(self._account.read_ca_time(), retry_after_seconds)
            await self._retain_state(replace(self._state, request_delay=delay))
        if self._is_stalled(order):
            raise ACMEError(f"the order is still {resource.status} after a day")

    async def _start_validations(self, client: ACMEClient, resource: ACMEOrder) -> float:
        """Start each pending challenge, and return the CA's `Retry-After`. Raises ACMEError for a failed one."""
        retry_after_seconds = 0.0
        for url in resource.authorizations or ():
            authorization, seconds = await client.fetch_authorization(url)
            retry_after_seconds = max(retry_after_seconds, seconds)
            if authorization.name not in self._settings.names:
                raise ACMEError("the CA demands a validation of a name that is not in tls_acme_domains")
            if authorization.status not in {"pending", "valid"}:
                raise ACMEError(authorization.describe_failure())
            if authorization.status == "valid" or resource.status != "pending":
                continue
            challenge = authorization.find_challenge("http-01")
            if challenge is None:
                raise ACMEError(f"the CA offers no HTTP-01 challenge for {authorization.name}")
            # A CA may report a challenge as pending while it validates, and would then validate it twice.
            if challenge.status == "pending" and challenge.url not in self._started_challenges:
                await client.start_validation(challenge.url)
                self._started_challenges.add(challenge.url)
                await self._record_progress()
        return retry_after_seconds

    async def _finalize_order(self, client: ACMEClient, order: PendingOrder, url: str) -> float:
        """Send the CSR, and return the CA's `Retry-After`."""
        csr = await asyncio.to_thread(build_csr, decode_key(order.key), self._settings.names)
        await self._save_state(replace(self._state, order=replace(order, is_finalized=True)))
        try:
            _, retry_after_seconds = await client.finalize_order(url, csr)
        except ACMERejected as error:
            await self._retain_state(replace(self._state, order=order))
            if error.code != "orderNotReady":  # otherwise another node of the account was faster
                raise
            return 0.0
        await self._record_progress()
        if not order.is_finalized:
            self._retries = 0
        return retry_after_seconds

    async def _install_certificate(self, chain_pem: bytes, order: PendingOrder) -> None:
        key = decode_key(order.key)
        chain = parse_chain(chain_pem, key.public_key(), self._settings.names)
        certificates = b"".join(certificate.public_bytes(Encoding.PEM) for certificate in chain).decode()
        await asyncio.to_thread(store_key_pair, self._settings.certificate_file, key, certificates)
        await self._reload_if_changed()
        not_after = chain[0].not_valid_after_utc.isoformat()
        _log.info("certificate renewed", names=",".join(self._settings.names), not_after=not_after)
        await self._retain_state(states.complete_order(self._state, chain[0], self._account.read_ca_time()))
        self._retries = 0

    async def _record_progress(self) -> None:
        if self._state.order is not None:
            order = replace(self._state.order, progressed_at=self._account.read_ca_time())
            await self._retain_state(replace(self._state, order=order))

    def _is_stalled(self, order: PendingOrder) -> bool:
        return self._account.read_ca_time() > (self._state.order or order).progressed_at + STALLED_ORDER_SECONDS

    # --- the stored state

    async def _load_state(self) -> None:
        """Reread the state, so that an operator can delete it. Raises OSError."""
        if self._is_state_unsaved:
            await self._save_state(self._state)
        else:
            self._state = await asyncio.to_thread(states.load_state, self._settings.state_file)
        self._is_state_loaded = True

    async def _save_state(self, state: OrderState) -> None:
        """Store the state, and only then use it. Raises OSError."""
        await asyncio.to_thread(replace_file, self._settings.state_file, msgspec.json.encode(state))
        self._state = state
        self._is_state_unsaved = False

    async def _retain_state(self, state: OrderState) -> None:
        """Store what has already happened. After an OSError, no further step is performed until it is stored."""
        self._state = state
        self._is_state_unsaved = True
        await self._save_state(state)

    async def _record_error(self, error: ACMEError | OSError) -> None:
        state = replace(self._state, error=add_unit_hint(str(error)))
        if isinstance(error, ACMEUnavailable) and error.retry_after_seconds:
            state = replace(state, request_delay=Delay(self._account.read_ca_time(), error.retry_after_seconds))
        if self._is_state_loaded and state != self._state:  # never overwrite a state that could not be read
            with suppress(OSError):
                await self._retain_state(state)
        else:
            self._state = state
        _log.warning("certificate was not renewed", names=",".join(self._settings.names), reason=self.describe_error())
