"""The newest certificate of each series, for `lookup/certs` and `sys/problems`."""

import math
from collections.abc import AsyncIterator
from typing import NamedTuple

from strongroom_node.engines.pki_external_ca import timing
from strongroom_node.engines.pki_external_ca.engine import find_role
from strongroom_node.engines.pki_external_ca.records import ORDERS, SERIES, Series
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_storage.view import StorageView


class CurrentCertificate(NamedTuple):
    """A series, and the state of its renewal."""

    series: Series
    is_renewed: bool
    """Whether its role has `auto_renew`, and its renewal was not stopped."""
    last_error: str

    @property
    def overdue_time(self) -> float:
        """Return from when a missing successor is a problem.

        That is at once for a revoked certificate, and at the end of the CA's window, if the renewal fails or must wait.
        """
        series = self.series
        if series.is_revoked and self.last_error:
            return series.not_before
        warning_time = timing.compute_warning_time(series.not_before, series.not_after)
        is_delayed = series.advice.window_end < series.advice.poll_delay.start < timing.compute_renewal_time(series)
        if series.advice.window_end and (self.last_error or is_delayed):
            return min(series.advice.window_end, warning_time)
        return warning_time

    @property
    def window_end(self) -> float:
        """Return the end of the CA's renewal window, or infinity."""
        return self.series.advice.window_end or math.inf


async def iter_current_certificates(view: StorageView) -> AsyncIterator[CurrentCertificate]:
    """Yield the series of all existing roles. The series bypass the cache."""
    async for key in iter_time_sliced(view.walk(SERIES.prefix)):
        series = None if (packed := view.get(SERIES.prefix + key)) is None else SERIES.decode(packed)
        if series is None or (role := find_role(view, series.role_name, series.role_id)) is None:
            continue
        renewal = ORDERS.get(view, series.renewal_order_id) if series.renewal_order_id else None
        last_error = (renewal.last_error if renewal else "") or series.last_error
        yield CurrentCertificate(series, role.auto_renew and not series.is_stopped, last_error)
