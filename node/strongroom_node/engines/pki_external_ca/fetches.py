"""Record that a certificate which nothing renews is still being fetched, so that its expiry becomes a problem.

A set of names has one record, for the fetched certificate that expires first. Reads rewrite it about once a day.
"""

from contextlib import suppress
from typing import Final

from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine
from strongroom_node.engines.pki_external_ca.records import FETCHES, ORDERS, Fetch, Order, Role, Series
from strongroom_node.sdk.acme.limits import DAY_SECONDS, Delay
from strongroom_node.sdk.errors import TooManyRequests
from strongroom_storage.errors import LogBusy, WriteFenced

REFRESH_SECONDS: Final = DAY_SECONDS
WATCH_SECONDS: Final = 10 * DAY_SECONDS
"""How long a recorded fetch counts. It covers a weekly job, whose last fetch may not have been recorded."""
WRITE_REJECTIONS: Final = (LogBusy, WriteFenced, TooManyRequests)
"""A read must also work with a full disk, on a secondary site, and in a namespace that has reached its quota."""


def is_renewed(role: Role, series: Series | None, order_id: str) -> bool:
    """Return whether the mount will replace an order's certificate by itself."""
    return series is not None and role.auto_renew and not series.is_stopped and series.order_ids[0] == order_id


def _is_recorded(stored: Fetch | None, fetch: Fetch) -> bool:
    if stored is None or fetch.not_after < stored.not_after:
        return False
    seconds = REFRESH_SECONDS if stored.order_id == fetch.order_id else WATCH_SECONDS
    return Delay(stored.time, seconds).contains(fetch.time)


async def record_fetch(engine: ExternalCAEngine, order: Order | None) -> None:
    """Record a read of an order's certificate, unless a recent one is recorded. A standby forwards only that read."""
    if order is None or order.certificate is None:
        return
    key = order.series_key
    fetch = Fetch(order_id=order.id, not_after=order.certificate.not_after, time=engine.system.now())
    if _is_recorded(FETCHES.get(engine.view, key), fetch):
        return
    with suppress(*WRITE_REJECTIONS):
        with engine.view.transaction() as tx:
            if ORDERS.get(tx, order.id) is not None and not _is_recorded(FETCHES.get(tx, key), fetch):
                FETCHES.put(tx, key, None, fetch)
        await tx.commit()
