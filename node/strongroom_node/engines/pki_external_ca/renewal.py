"""The tasks that follow a finished order: the renewal of its series, and its deletion."""

from typing import Final

import structlog
from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import order_store, timing
from strongroom_node.engines.pki_external_ca.dns.providers import find_manual_identifier
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine, find_role
from strongroom_node.engines.pki_external_ca.records import ORDERS, SERIES, Role, Series
from strongroom_node.sdk.tasks import TaskType

_log = structlog.get_logger("pki-external-ca")


def find_obstacle(engine: ExternalCAEngine, role: Role, identifiers: tuple[str, ...], entity_id: str) -> str:
    """Explain why names cannot be renewed without a caller, or return ""."""
    if violation := engine.find_violation(role, identifiers, entity_id):
        return violation
    if identifier := find_manual_identifier(engine.view, role, identifiers):
        return f"a renewal needs the challenge type dns-01, and a DNS provider whose identifiers match {identifier}"
    return ""


async def renew_series(engine: ExternalCAEngine, key: str) -> float | None:
    """Order the next certificate of a series if that is due, or delete a series that has ended."""
    if (series := SERIES.get(engine.view, key)) is None:
        return None
    role = find_role(engine.view, series.role_name, series.role_id)
    if role is not None and series.renewal_order_id:
        return None  # the end of that order schedules this task
    is_renewed = role is not None and role.auto_renew and not series.is_stopped
    end_time = series.not_after + (timing.EXPIRED_RETENTION_SECONDS if is_renewed else 0)
    now = engine.system.now()
    if role is None or now >= end_time:
        await _delete_series(engine, key, series, has_role=role is not None)
        return None
    if not is_renewed or now < series.renew_at:
        return min(series.renew_at, end_time) if is_renewed else end_time
    await _order_renewal(engine, key, series, role)
    return None


async def _order_renewal(engine: ExternalCAEngine, key: str, series: Series, role: Role) -> None:
    """Store a new order or the reason against it. If the series has changed meanwhile, its task is scheduled anyway."""
    order = None
    if obstacle := find_obstacle(engine, role, series.identifiers, series.entity_id):
        _log.warning("certificate cannot be renewed", mount=engine.mount.path, role=series.role_name, reason=obstacle)
        next_series = order_store.add_failure(series, obstacle, engine.system.now())
    else:
        keys = await engine.system.run_long(order_store.generate_key_and_csr, role, series.identifiers)
        now = engine.system.now()
        order = order_store.build_order(series.role_name, role, series.identifiers, series.entity_id, keys, now)
        next_series = replace(series, renewal_order_id=order.id)
    with engine.view.transaction() as tx:
        if SERIES.get(tx, key) == series:
            order_store.put_series(engine, tx, key, next_series)
            if order is not None:
                order_store.put_order(engine, tx, order)
    await tx.commit()


async def _delete_series(engine: ExternalCAEngine, key: str, series: Series, *, has_role: bool) -> None:
    """Delete a series. Without a role nobody can read its keys, so their orders are deleted too."""
    with engine.view.transaction() as tx:
        if SERIES.get(tx, key) == series:
            SERIES.put(tx, key, series, None)
            for order_id in () if has_role else series.order_ids:
                engine.system.schedule(tx, order_store.DELETION_TASK, order_id, engine.system.now())
    await tx.commit()


async def delete_finished_order(engine: ExternalCAEngine, order_id: str) -> float | None:
    """Delete a finished order. While it has TXT records, wait until its retention ends."""
    with engine.view.transaction() as tx:
        if (order := ORDERS.get(tx, order_id)) is None:
            return None
        deletion_time = timing.compute_deletion_time(order)
        if order.txt_records and engine.system.now() < deletion_time:
            return deletion_time
        order_store.delete_order(engine, tx, order)
    await tx.commit()
    return None


TASKS: Final = (
    TaskType(order_store.RENEWAL_TASK, renew_series),
    TaskType(order_store.DELETION_TASK, delete_finished_order),
)
