"""The stored state of a certificate's orders, and the delays that keep them within a CA's rate limits.

An attempt and its delay are stored before the order is created, so a crash cannot shorten that delay. Times are Unix
seconds on the CA's clock.
"""

from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec
from cryptography import x509
from msgspec.structs import replace

from strongroom_node.sdk.acme.limits import (
    ISSUANCE_INTERVAL_SECONDS,
    ORDER_BACKOFF,
    Delay,
    Time,
    compute_issuance_delay,
)
from strongroom_node.sdk.acme.renewal_info import RenewalAdvice
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

CONTESTED_ATTEMPTS_MAX: Final = 5
"""Orders that are repeated at once because another node has completed them. Five nodes can share a set of names."""
SHARED_ACCOUNT_DELAY_SECONDS: Final = 3600.0
"""The least delay after a failed order of a shared account, whose five failed validations an hour five nodes share."""


class PendingOrder(msgspec.Struct, frozen=True):
    """An unfinished order, and the key for its certificate in DER. The URL is empty until the CA has responded."""

    key: bytes
    url: str = ""
    progressed_at: Time = 0.0
    is_finalized: bool = False
    """Whether the CA may have accepted our CSR."""

    def __repr__(self) -> str:
        """Omit the key."""
        return f"PendingOrder({self.url})"


class OrderState(msgspec.Struct, frozen=True, kw_only=True):
    """What a node must remember about one certificate across restarts."""

    serial: str = ""
    """The last certificate obtained. Any other in the file is a bootstrap certificate, or from other settings."""
    attempts: int = 0
    """The orders since then."""
    order_delay: Delay = Delay()
    """Forbids a new order."""
    request_delay: Delay = Delay()
    """The CA's `Retry-After`, which forbids every step."""
    order: PendingOrder | None = None
    error: str = ""
    advice: RenewalAdvice = RenewalAdvice()
    """The CA's advice for the certificate with `serial`."""

    @property
    def open_order(self) -> PendingOrder | None:
        """Return the order to resume."""
        return self.order if self.order is not None and self.order.url else None

    @property
    def allowed_at(self) -> float:
        """Return the time at which the next step is allowed."""
        return max(self.request_delay.end, self.order_delay.end if self.open_order is None else 0.0)

    def compute_due_time(self, certificate: x509.Certificate | None) -> float:
        """Return when the next step is needed and allowed."""
        return max(self.allowed_at, self.compute_renewal_time(certificate) if self.open_order is None else 0.0)

    def compute_renewal_time(self, certificate: x509.Certificate | None) -> float:
        """Return when the cached certificate must be replaced."""
        if certificate is None or not self.has_obtained(certificate):
            return 0.0
        not_before = certificate.not_valid_before_utc.timestamp()
        return self.advice.compute_renewal_time(not_before, certificate.not_valid_after_utc.timestamp())

    def has_obtained(self, certificate: x509.Certificate) -> bool:
        """Return whether a certificate is that of the last completed order."""
        return f"{certificate.serial_number:x}" == self.serial

    def is_poll_due(self, certificate: x509.Certificate, now: float) -> bool:
        """Return whether the cached certificate's renewal information is needed and allowed."""
        is_allowed = self.open_order is None and now >= self.request_delay.end and self.has_obtained(certificate)
        return is_allowed and self.advice.is_poll_due(certificate.not_valid_after_utc.timestamp(), now)

    def describe_error(self, now: float) -> str:
        """Return why the certificate needs attention, with the time of the next attempt, or an empty string."""
        reasons = []
        if 0 < self.advice.window_end <= now:
            reasons.append("the certificate is past the CA's renewal window, so it may be revoked")
        if self.error and now < self.allowed_at:
            retry_time = datetime.fromtimestamp(self.allowed_at, UTC)
            reasons.append(f"the next ACME attempt is at {retry_time:%Y-%m-%dT%H:%M:%SZ}")
        return "; ".join(filter(None, (*reasons, self.error)))


def count_attempt(state: OrderState, key: bytes, now: float) -> OrderState:
    """Return the state to store before an order is created."""
    attempts = state.attempts + 1
    delay = Delay(now, ORDER_BACKOFF.compute_delay(attempts))
    return replace(state, attempts=attempts, order_delay=delay, order=PendingOrder(key))


def drop_order(state: OrderState, now: float, *, is_issued: bool, is_shared: bool = False) -> OrderState:
    """Return the state after an order has failed. `is_issued` means that it may have used up a certificate."""
    is_repeated_waste = is_issued and state.attempts > 1
    delay_seconds = ISSUANCE_INTERVAL_SECONDS if is_repeated_waste else ORDER_BACKOFF.compute_delay(state.attempts)
    delay_seconds = max(delay_seconds, SHARED_ACCOUNT_DELAY_SECONDS if is_shared else 0.0)
    return replace(state, order=None, order_delay=Delay(now, delay_seconds))


def drop_contested_order(state: OrderState, now: float) -> OrderState:
    """Return the state after another node of the account has completed the order, which wastes no certificate."""
    if state.attempts > CONTESTED_ATTEMPTS_MAX:
        return drop_order(state, now, is_issued=False)
    return replace(state, order=None, order_delay=Delay())


def complete_order(state: OrderState, certificate: x509.Certificate, now: float) -> OrderState:
    """Return the state after a certificate is stored. The delay applies if it is lost, or is due at once."""
    lifetime = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    delay = compute_issuance_delay(lifetime.total_seconds(), now)
    return OrderState(serial=f"{certificate.serial_number:x}", order_delay=delay, advice=state.advice.build_successor())


def rebase_delays(state: OrderState, now: float) -> OrderState:
    """Return the state without a delay that begins in the future."""
    return replace(state, order_delay=state.order_delay.rebase(now), request_delay=state.request_delay.rebase(now))


def load_state(file: Path) -> OrderState:
    """Load the state. A corrupt file counts as missing, and so costs one order. Raises OSError."""
    try:
        return msgspec.json.decode(file.read_bytes(), type=OrderState)
    except (FileNotFoundError, *JSON_ERRORS):
        return OrderState()
