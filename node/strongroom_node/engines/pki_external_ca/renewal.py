"""The tasks that follow a finished order: the renewal of its series, and its deletion."""

import math
from contextlib import suppress
from typing import Final

import structlog
from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import challenges, fetches, order_store, timing
from strongroom_node.engines.pki_external_ca.dns.delegation import find_manual_identifier
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine, find_role
from strongroom_node.engines.pki_external_ca.records import (
    NAME_DELAYS,
    ORDERS,
    REVOCATIONS,
    SERIES,
    Order,
    Role,
    Series,
    hash_names,
)
from strongroom_node.sdk.acme.limits import DAY_SECONDS, Delay
from strongroom_node.sdk.acme.renewal_info import POLL_SECONDS_MAX, RenewalAdvice, poll_advice
from strongroom_node.sdk.tasks import TaskType
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_log = structlog.get_logger("pki-external-ca")


async def find_obstacle(engine: ExternalCAEngine, role: Role, identifiers: tuple[str, ...], entity_id: str) -> str:
    """Explain why names cannot be renewed without a caller, or return ""."""
    if violation := engine.find_violation(role, identifiers, entity_id):
        return violation
    if identifier := await find_manual_identifier(engine, role, identifiers):
        return challenges.describe_missing_provider(identifier)
    return ""


async def renew_series(engine: ExternalCAEngine, key: str) -> float | None:
    """Poll the CA's advice or order the next certificate of a series if that is due, or delete an ended series."""
    if (series := SERIES.get(engine.view, key)) is None:
        return None
    role = find_role(engine.view, series.role_name, series.role_id)
    if role is not None and series.renewal_order_id:
        return None  # the end of that order schedules this task
    is_renewed = role is not None and role.auto_renew and not series.is_stopped
    end_time = timing.compute_end_time(series, is_renewed=is_renewed)
    now = engine.system.now()
    poll_time = series.advice.poll_delay.end if now < series.advice.poll_delay.end < series.not_after else math.inf
    if role is None or now >= end_time:
        await _delete_series(engine, key, series)
    elif (advice := await _poll_if_due(engine, series, role, now)) != series.advice:
        await _replace_series(engine, key, series, replace(series, advice=advice))
    elif not is_renewed:
        return min(poll_time, end_time)
    elif (delay := series.delay.rebase(now)) != series.delay:
        await _replace_series(engine, key, series, replace(series, delay=delay))
    elif now < (renewal_time := timing.compute_renewal_time(series)):
        return min(renewal_time, poll_time, end_time)
    elif _is_name_busy(engine.view, series, now):
        return now + timing.NAME_POLL_SECONDS
    else:
        await _order_renewal(engine, key, series, role)
    return now  # the series has changed


async def resume_polls(engine: ExternalCAEngine, key: str, series: Series) -> None:
    """Wake a task that 0.9.0 has scheduled for the renewal. It would miss the CA's revocations until then."""
    now = engine.system.now()
    task = engine.system.get_task(order_store.RENEWAL_TASK, key) if _is_poll_due(series, now) else None
    if task is not None and task.at > now + POLL_SECONDS_MAX:
        with suppress(*fetches.WRITE_REJECTIONS):
            with engine.view.transaction() as tx:
                engine.system.schedule(tx, order_store.RENEWAL_TASK, key, now)
            await tx.commit()


def _is_poll_due(series: Series, now: float) -> bool:
    return not series.is_revoked and series.advice.is_poll_due(series.not_after, now)


async def _poll_if_due(engine: ExternalCAEngine, series: Series, role: Role, now: float) -> RenewalAdvice:
    certificate = order_store.load_newest_certificate(engine.view, series) if _is_poll_due(series, now) else None
    if certificate is None:
        return series.advice
    _, client = await engine.load_client(role.acme_account_name)
    return await poll_advice(client, certificate, series.advice, now)


def _is_name_busy(source: StorageView | Transaction, series: Series, now: float) -> bool:
    """Return whether a recent renewal with one of the names has not succeeded. The CA counts failures by name."""
    delays = filter(None, (NAME_DELAYS.get(source, hash_names(name)) for name in series.identifiers))
    return any(delay.contains(now) for delay in delays)


async def _order_renewal(engine: ExternalCAEngine, key: str, series: Series, role: Role) -> None:
    if obstacle := await find_obstacle(engine, role, series.identifiers, series.entity_id):
        _log.warning("certificate cannot be renewed", mount=engine.mount.path, role=series.role_name, reason=obstacle)
        await _replace_series(engine, key, series, order_store.add_failure(series, obstacle, engine.system.now()))
        return
    private_key, csr = await engine.system.run_long(order_store.generate_key_and_csr, role, series.identifiers)
    now = engine.system.now()
    order = order_store.build_order(series.role_name, role, series.identifiers, series.entity_id, private_key, csr, now)
    with engine.view.transaction() as tx:
        if SERIES.get(tx, key) != series or _is_name_busy(tx, series, now):
            engine.system.schedule(tx, order_store.RENEWAL_TASK, key, now + 1)
        else:
            order_store.put_series(engine, tx, key, replace(series, renewal_order_id=order.id))
            order_store.put_order(engine, tx, replace(order, is_renewal=True))
            for name in series.identifiers:
                NAME_DELAYS.put(tx, hash_names(name), None, Delay(now, timing.NAME_DELAY_SECONDS))
    await tx.commit()


async def _replace_series(engine: ExternalCAEngine, key: str, before: Series, after: Series) -> None:
    """Store a series, unless another write has changed it. Either way, its task is scheduled again."""
    with engine.view.transaction() as tx:
        if SERIES.get(tx, key) == before:
            order_store.put_series(engine, tx, key, after)
    await tx.commit()


async def _delete_series(engine: ExternalCAEngine, key: str, series: Series) -> None:
    with engine.view.transaction() as tx:
        if SERIES.get(tx, key) == series:
            SERIES.put(tx, key, series, None)
            order_store.delete_name_delays(tx, series.identifiers)
            for order_id in series.order_ids:
                engine.system.schedule(tx, order_store.DELETION_TASK, order_id, engine.system.now())
    await tx.commit()


async def delete_finished_order(engine: ExternalCAEngine, order_id: str) -> float | None:
    """Delete a finished order after its retention, or once its role and its TXT records are gone.

    The task runs again for a revocation that outlasts the order.
    """
    now = engine.system.now()
    with engine.view.transaction() as tx:
        if (order := ORDERS.get(tx, order_id)) is None:
            if (revocation := REVOCATIONS.get(tx, order_id)) is not None and now < revocation.not_after:
                return revocation.not_after
            REVOCATIONS.put(tx, order_id, revocation, None)
        elif due_time := _find_deletion_time(tx, order, now):
            return due_time
        else:
            order_store.delete_order(engine, tx, order)
    await tx.commit()
    return None if order is None else now


def _find_deletion_time(tx: Transaction, order: Order, now: float) -> float:
    """Return when to check an order again, or 0 if it can be deleted."""
    if order.txt_records or find_role(tx, order.role_name, order.role_id) is not None:
        if now < (deletion_time := timing.compute_deletion_time(order)):
            return deletion_time
        if (series := SERIES.get(tx, order.series_key)) is not None and series.order_ids[0] == order.id:
            return now + DAY_SECONDS  # the clock may be ahead
    return 0.0


TASKS: Final = (
    TaskType(order_store.RENEWAL_TASK, renew_series),
    TaskType(order_store.DELETION_TASK, delete_finished_order),
)
