"""The newest certificate of each series, for `lookup/certs`, and the certificates that `sys/problems` watches."""

import math
from collections.abc import AsyncIterator
from typing import NamedTuple

from strongroom_node.engines.pki_external_ca import fetches, timing
from strongroom_node.engines.pki_external_ca.engine import find_role
from strongroom_node.engines.pki_external_ca.records import FETCHES, ORDERS, SERIES, Fetch, Series, Status
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_storage.view import StorageView


class CurrentCertificate(NamedTuple):
    """A series, and the state of its renewal."""

    series: Series
    is_renewed: bool
    """Whether its role has `auto_renew`, and its renewal was not stopped."""
    last_error: str


class WatchedCertificate(NamedTuple):
    """A certificate that needs a successor by `overdue_time`, unless nothing has fetched it by `watched_until`."""

    role_name: str
    identifiers: tuple[str, ...]
    overdue_time: float
    not_after: float
    is_revoked: bool
    window_end: float
    """The end of the CA's renewal window, or infinity."""
    last_error: str
    watched_until: float = math.inf


async def iter_current_certificates(view: StorageView) -> AsyncIterator[CurrentCertificate]:
    """Yield the series of all existing roles. The series bypass the cache."""
    async for key in iter_time_sliced(view.walk(SERIES.prefix)):
        series = None if (packed := view.get(SERIES.prefix + key)) is None else SERIES.decode(packed)
        if series is None or (role := find_role(view, series.role_name, series.role_id)) is None:
            continue
        renewal = ORDERS.get(view, series.renewal_order_id) if series.renewal_order_id else None
        last_error = (renewal.last_error if renewal else "") or series.last_error
        yield CurrentCertificate(series, role.auto_renew and not series.is_stopped, last_error)


async def iter_watched_certificates(view: StorageView) -> AsyncIterator[WatchedCertificate]:
    """Yield the certificates that are renewed automatically, and the others that callers have fetched."""
    async for current in iter_current_certificates(view):
        if current.is_renewed:
            yield _watch_renewed(current.series, current.last_error)
    async for key in iter_time_sliced(view.walk(FETCHES.prefix), cost=10):
        if (fetch := FETCHES.get(view, key)) is not None and (watched := _watch_fetched(view, key, fetch)) is not None:
            yield watched


def _watch_renewed(series: Series, last_error: str) -> WatchedCertificate:
    """Make a certificate overdue early if it is revoked or past the CA's window, and its renewal is held up."""
    window_end = series.advice.window_end or math.inf
    overdue_time = timing.compute_warning_time(series.not_before, series.not_after)
    if series.is_revoked and last_error:
        overdue_time = series.not_before
    elif last_error or window_end < series.advice.poll_delay.start < timing.compute_renewal_time(series):
        overdue_time = min(window_end, overdue_time)
    return WatchedCertificate(
        series.role_name, series.identifiers, overdue_time, series.not_after, series.is_revoked, window_end, last_error
    )


def _watch_fetched(view: StorageView, key: str, fetch: Fetch) -> WatchedCertificate | None:
    order = None if (packed := view.get(ORDERS.prefix + fetch.order_id)) is None else ORDERS.decode(packed)
    if order is None or (certificate := order.certificate) is None:
        return None
    series = SERIES.get(view, key)
    if (role := find_role(view, order.role_name, order.role_id)) is None or fetches.is_renewed(role, series, order.id):
        return None
    window_end = math.inf
    if series is not None and series.order_ids[0] == order.id:
        window_end = series.advice.window_end or math.inf
    is_revoked = order.status is Status.REVOKED
    warning_time = timing.compute_warning_time(certificate.not_before, certificate.not_after)
    return WatchedCertificate(
        role_name=order.role_name,
        identifiers=order.identifiers,
        overdue_time=certificate.not_before if is_revoked else min(window_end, warning_time),
        not_after=certificate.not_after,
        is_revoked=is_revoked,
        window_end=window_end,
        last_error=f"callers still fetch that of the order {order.id}, which is not renewed automatically",
        watched_until=fetch.time + fetches.WATCH_SECONDS,
    )
