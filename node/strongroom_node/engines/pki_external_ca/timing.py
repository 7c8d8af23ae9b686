"""When to poll, retry, renew and delete. No I/O.

Each attempt is stored before it starts, so these bounds hold across restarts and failovers. They lie within the limits
of Let's Encrypt (https://letsencrypt.org/docs/rate-limits/):

- 300 orders per account in 3 hours. We submit an order at most 5 times, and a set of names has one open renewal.
- 5 failed validations per name in an hour, and 1 a day in the long run. A renewal fails at most 4 times in an hour, and
  later once a day.
- 5 certificates per set of names in a week, or 1 in 34 hours. A renewal waits for a third of the lifetime, and for 34
  hours after a certificate that we could not use.
"""

from typing import Final

from strongroom_client.common.backoff import Backoff
from strongroom_node.engines.pki_external_ca.records import Certificate, Order, Series

DAY_SECONDS: Final = 86400.0

ORDER_TTL_SECONDS: Final = DAY_SECONDS
"""How long an order may take, as in Vault. A person may have to fulfill its challenges."""
SUBMISSIONS_MAX: Final = 5
SUBMISSION_BACKOFF: Final = Backoff(10.0, 3600.0)
"""The delay before an order is submitted again, because the last outcome is unknown."""
ERROR_BACKOFF: Final = Backoff(1.0, 600.0)
"""The delay after a failed request to the CA or a DNS provider that uses up no rate limit."""
CLEANUP_BACKOFF: Final = Backoff(10.0, 6 * 3600.0)
RENEWAL_BACKOFF: Final = Backoff(300.0, DAY_SECONDS)
UNUSABLE_CERTIFICATE_DELAY_SECONDS: Final = 34 * 3600.0

FAILED_ORDER_RETENTION_SECONDS: Final = 7 * DAY_SECONDS
EXPIRED_RETENTION_SECONDS: Final = 30 * DAY_SECONDS
"""How long an expired certificate stays, and its renewal is retried."""


def compute_poll_delay(polls: int) -> float:
    """Return the seconds until the next poll: 8 after a minute, 60 after an hour, and 600 polls in a whole day."""
    return polls / 2


def compute_renewal_time(certificate: Certificate, now: float) -> float:
    """Return when to renew a new certificate: after two thirds of its lifetime.

    It is kept for at least one third, or a clock that is far ahead would make every new certificate due at once.
    """
    third = (certificate.not_after - certificate.not_before) / 3
    return max(certificate.not_after - third, now + third)


def compute_warning_time(series: Series) -> float:
    """Return when a renewal is overdue: in the last quarter of the newest certificate's lifetime."""
    return series.not_after - (series.not_after - series.not_before) / 4


def compute_deletion_time(order: Order) -> float:
    """Return when a finished order is deleted."""
    if order.certificate is None:
        return order.expires + FAILED_ORDER_RETENTION_SECONDS
    return max(order.certificate.not_after, order.expires) + EXPIRED_RETENTION_SECONDS
