"""When to poll, retry, renew and delete. No I/O.

Each attempt is stored before it starts, so these bounds hold across restarts and failovers. They lie within the limits
of Let's Encrypt (https://letsencrypt.org/docs/rate-limits/):

- 300 orders per account in 3 hours. We submit an order at most 5 times, and a set of names has one open renewal.
- 5 failed validations per name in an hour, and 1 a day in the long run. A mount's renewals fail at most 4 times in an
  hour for one name, and each later once a day.
- 5 certificates per set of names in a week, or 1 in 34 hours. A renewal waits for 34 hours after a certificate, or for
  a third of a shorter lifetime, whatever the CA advises.
"""

import math
from typing import Final

from strongroom_client.common.backoff import Backoff
from strongroom_node.engines.pki_external_ca.records import Order, Series
from strongroom_node.sdk.acme.limits import DAY_SECONDS

ORDER_TTL_SECONDS: Final = DAY_SECONDS
"""How long an order may take, as in Vault. A person may have to fulfill its challenges."""
SUBMISSIONS_MAX: Final = 5
SUBMISSION_BACKOFF: Final = Backoff(10.0, 3600.0)
"""The delay before an order is submitted again, because the last outcome is unknown."""
ERROR_BACKOFF: Final = Backoff(1.0, 600.0)
"""The delay after a failed request to the CA or a DNS provider that uses up no rate limit."""
LOOKUP_RETRIES: Final = 4
"""Retries of a failed CNAME lookup. The order then goes on as without a CNAME, since a node may have no resolver."""
CLEANUP_BACKOFF: Final = Backoff(10.0, 6 * 3600.0)
NAME_DELAY_SECONDS: Final = 900.0
"""How long a renewal keeps others with one of its names waiting. The CA forgives a failed validation in 12 minutes."""
NAME_POLL_SECONDS: Final = 15.0
"""How often a waiting renewal checks whether the other one has succeeded."""
SILENT_SERVER_GRACE_SECONDS: Final = 120.0
"""How long to wait for a name server that does not respond. It may be down, or our firewall may block the query."""

FAILED_ORDER_RETENTION_SECONDS: Final = 7 * DAY_SECONDS
EXPIRED_RETENTION_SECONDS: Final = 30 * DAY_SECONDS
"""How long an expired certificate stays, and its renewal is retried."""
FINAL_FAILURES_MIN: Final = 30
"""A renewal is given up only after this many failures, which take three weeks. One wrong clock cannot end it."""


def compute_poll_delay(polls: int) -> float:
    """Return the seconds until the next poll: 8 after a minute, 60 after an hour, and 600 polls in a whole day."""
    return polls / 2


def compute_renewal_time(series: Series) -> float:
    """Return when to renew: as the CA advises, or after a revocation, but not during the series' delay."""
    due_time = 0.0 if series.is_revoked else series.advice.compute_renewal_time(series.not_before, series.not_after)
    return max(due_time, series.delay.end)


def compute_end_time(series: Series, *, is_renewed: bool) -> float:
    """Return when a series is deleted."""
    if not is_renewed:
        return series.not_after
    return series.not_after + EXPIRED_RETENTION_SECONDS if series.failures >= FINAL_FAILURES_MIN else math.inf


def compute_warning_time(not_before: float, not_after: float) -> float:
    """Return when a renewal is overdue: in the last quarter of a certificate's lifetime."""
    return not_after - (not_after - not_before) / 4


def compute_deletion_time(order: Order) -> float:
    """Return when a finished order is deleted."""
    if order.certificate is None:
        return order.expires + FAILED_ORDER_RETENTION_SECONDS
    return max(order.certificate.not_after, order.expires) + EXPIRED_RETENTION_SECONDS
