"""When to renew a certificate, by the CA's renewal information (RFC 9773). It is the only notice of a revocation.

The CA's advice never shortens a caller's stored delays, so even a window that is always in the past cannot use up the
CA's limits. Without advice, a certificate is renewed after two thirds of its lifetime.
"""

import hashlib
from typing import Final

import msgspec
import structlog
from cryptography import x509
from msgspec.structs import replace

from strongroom_node.sdk.acme.client import ACMEClient
from strongroom_node.sdk.acme.errors import ACMEError, ACMEUnavailable
from strongroom_node.sdk.acme.limits import DAY_SECONDS, TIME_MAX, Delay, Time
from strongroom_node.sdk.acme.resources import RenewalWindow, list_dns_names
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS
from strongroom_node.sdk.parsing.encoding import encode_base64url

DEFAULT_POLL_SECONDS: Final = 6 * 3600.0
"""The interval without a `Retry-After`, as in RFC 9773, section 4.3.3."""
POLL_SECONDS_MIN: Final = 3600.0
"""Each poll is stored, and a mount may have thousands of certificates. It is also the delay after a failure."""
POLL_SECONDS_MAX: Final = DAY_SECONDS
LIFETIME_SHARE_MAX: Final = 0.7
"""The CA cannot postpone a renewal into the last quarter, in which it is reported as overdue."""
REPEATED_EARLY_RENEWAL_SECONDS: Final = 7 * DAY_SECONDS
"""The least age at which an early renewal is itself replaced. Five nodes may share five certificates a week."""

_log = structlog.get_logger("acme")


class RenewalAdvice(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What the CA last said about one certificate. The times are 0 if it has said nothing."""

    time: Time = 0.0
    """The moment that we have chosen in the CA's window."""
    window_end: Time = 0.0
    is_early: bool = False
    """Whether that moment lies in the first third of the lifetime, or before it."""
    follows_early_renewal: bool = False
    poll_delay: Delay = Delay()

    def compute_renewal_time(self, not_before: float, not_after: float) -> float:
        """Return when to renew a certificate with this validity."""
        lifetime_seconds = not_after - not_before
        if not self.time:
            return not_after - lifetime_seconds / 3
        earliest_time = not_before + REPEATED_EARLY_RENEWAL_SECONDS if self.follows_early_renewal else 0.0
        return min(max(self.time, earliest_time), not_before + LIFETIME_SHARE_MAX * lifetime_seconds)

    def is_poll_due(self, not_after: float, now: float) -> bool:
        """Return whether to poll the CA, which RFC 9773 forbids for an expired certificate."""
        return now < not_after and not self.poll_delay.contains(now)

    def should_name_predecessor(self, attempt: int) -> bool:
        """Return whether an order, counted from 1, sends `replaces`. Every other omits it, in case it causes errors."""
        return bool(self.time) and attempt % 2 == 1

    def build_successor(self) -> RenewalAdvice:
        """Return the initial state for the next certificate."""
        return RenewalAdvice(follows_early_renewal=self.is_early)


def build_certificate_id(certificate: x509.Certificate) -> str:
    """Return the ID of RFC 9773, section 4.1, or "" if the certificate lacks its issuer's key ID."""
    try:
        key_id = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    except (x509.ExtensionNotFound, *PARSE_ERRORS):
        return ""
    serial = certificate.serial_number
    serial_der = serial.to_bytes(serial.bit_length() // 8 + 1, signed=True)
    return f"{encode_base64url(key_id)}.{encode_base64url(serial_der)}" if key_id else ""


async def poll_advice(
    client: ACMEClient, certificate: x509.Certificate, advice: RenewalAdvice, now: float
) -> RenewalAdvice:
    """Return the CA's current advice. A failure keeps the previous one."""
    names = ",".join(list_dns_names(certificate))
    certificate_id = build_certificate_id(certificate)
    try:
        polled = await client.fetch_renewal_info(certificate_id) if certificate_id else None
    except ACMEError as error:
        _log.warning("renewal information was not read", names=names, reason=str(error))
        seconds = error.retry_after_seconds if isinstance(error, ACMEUnavailable) else DEFAULT_POLL_SECONDS
        return replace(advice, poll_delay=_build_poll_delay(now, seconds))
    if polled is None:  # the next certificate finds out whether the CA has started to offer it
        return replace(advice, poll_delay=Delay(now, DEFAULT_POLL_SECONDS if advice.time else TIME_MAX))
    info = polled.resource
    if info.window.end.timestamp() <= now:
        _log.warning("renewal window has passed", names=names, explanation_url=info.explanation_url or "")
    time = _choose_time(info.window, certificate_id)
    not_before = certificate.not_valid_before_utc.timestamp()
    return replace(
        advice,
        time=time,
        window_end=info.window.end.timestamp(),
        is_early=time < not_before + (certificate.not_valid_after_utc.timestamp() - not_before) / 3,
        poll_delay=_build_poll_delay(now, polled.retry_after_seconds or DEFAULT_POLL_SECONDS),
    )


def _build_poll_delay(now: float, seconds: float) -> Delay:
    return Delay(now, min(max(seconds, POLL_SECONDS_MIN), POLL_SECONDS_MAX))


def _choose_time(window: RenewalWindow, certificate_id: str) -> float:
    """Spread the certificates over the window. A hash, unlike a random number, gives each poll the same result."""
    share = int.from_bytes(hashlib.sha256(certificate_id.encode()).digest()[:4]) / 2**32
    return window.start.timestamp() + share * (window.end - window.start).total_seconds()
