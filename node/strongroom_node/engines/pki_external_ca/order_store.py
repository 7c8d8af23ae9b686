"""The transactions on orders and series, which also keep their indexes and tasks consistent."""

from collections.abc import Sequence
from typing import Final

import structlog
from cryptography import x509
from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import timing
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine
from strongroom_node.engines.pki_external_ca.records import (
    FETCHES,
    NAME_DELAYS,
    OPEN_INDEX,
    ORDERS,
    REVOCATIONS,
    SERIAL_INDEX,
    SERIES,
    Certificate,
    Order,
    Revocation,
    Role,
    Series,
    Status,
    hash_names,
)
from strongroom_node.sdk.acme.keys import build_csr, encode_key, generate_key
from strongroom_node.sdk.acme.limits import ORDER_BACKOFF, Delay, compute_issuance_delay
from strongroom_node.sdk.acme.renewal_info import RenewalAdvice
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

ORDER_TASK: Final = "acme-order"
"""The task of an unfinished order. A namespace's limit counts these."""
CLEANUP_TASK: Final = "acme-cleanup"
DELETION_TASK: Final = "acme-deletion"
RENEWAL_TASK: Final = "acme-renewal"

CACHED_CERTIFICATES_MAX: Final = 10
"""How many certificates of a series `cached` considers. An older one matters only if all newer ones are revoked."""

_log = structlog.get_logger("pki-external-ca")


def generate_key_and_csr(role: Role, identifiers: Sequence[str]) -> tuple[bytes, bytes]:
    """Generate the private key and the CSR of an order. Takes seconds for RSA."""
    key = generate_key(role.csr_generate_key_type)
    return encode_key(key), build_csr(key, identifiers, has_common_name=role.csr_identifier_population == "cn_first")


def build_order(
    role_name: str, role: Role, identifiers: tuple[str, ...], entity_id: str, private_key: bytes, csr: bytes, now: float
) -> Order:
    """Build a new order. `private_key` is empty if the CSR is the caller's."""
    return Order(
        id=random_uuid(),
        role_name=role_name,
        role_id=role.id,
        entity_id=entity_id,
        identifiers=identifiers,
        private_key=private_key,
        csr=csr,
        created=now,
        updated=now,
        expires=now + timing.ORDER_TTL_SECONDS,
        next_work=now,
    )


def build_serial_key(serial_number: str) -> str:
    """Return the index key of a serial number, in hexadecimal with any separators."""
    return SERIAL_INDEX + serial_number.lower().replace(":", "").replace("-", "").lstrip("0")


def find_due_time(order: Order) -> float:
    """Return when the next step of an order is due, or 0 if it has finished."""
    return 0.0 if order.status.is_final else min(order.next_work, order.expires)


def load_newest_certificate(view: StorageView, series: Series) -> x509.Certificate | None:
    """Load the newest certificate of a series."""
    order = ORDERS.get(view, series.order_ids[0])
    return x509.load_der_x509_certificate(order.certificate.chain[0]) if order and order.certificate else None


def put_order(engine: ExternalCAEngine, tx: Transaction, order: Order) -> None:
    """Store an order, and schedule its next step, or else its cleanup and deletion."""
    ORDERS.put(tx, order.id, None, order)
    engine.system.schedule(tx, ORDER_TASK, order.id, find_due_time(order))
    open_key = f"{OPEN_INDEX}{order.role_id}/{order.id}"
    if order.status.is_final:
        tx.delete(open_key)
        engine.system.schedule(tx, CLEANUP_TASK, order.id, order.next_work if order.txt_records else 0)
        engine.system.schedule(tx, DELETION_TASK, order.id, engine.system.now())  # which finds the actual time
    else:
        tx.put(open_key, b"")


def delete_order(engine: ExternalCAEngine, tx: Transaction, order: Order) -> None:
    """Delete a finished order, with its key."""
    ORDERS.put(tx, order.id, order, None)
    engine.system.schedule(tx, CLEANUP_TASK, order.id, 0)
    retain_revocation(engine, tx, order.id, find_revocation(tx, order.id, order))
    if order.certificate is not None:
        tx.delete(build_serial_key(order.certificate.serial_number))
        _delete_fetch(tx, order)
    for record in order.txt_records:
        _log.warning("TXT record may remain; delete it by hand", mount=engine.mount.path, name=record.name)


def find_revocation(source: StorageView | Transaction, order_id: str, order: Order | None) -> Revocation | None:
    """Return the revocation of an order's certificate. `order` is the stored order, unless that was deleted."""
    if order is not None and order.status is Status.REVOKED and order.certificate is not None:
        return Revocation(order.certificate.not_after)
    return REVOCATIONS.get(source, order_id)


def retain_revocation(engine: ExternalCAEngine, tx: Transaction, order_id: str, revocation: Revocation | None) -> None:
    """Keep a revocation without its order until the certificate expires, because a restore may bring the order back."""
    if revocation is not None and revocation.not_after <= engine.system.now():
        revocation = None
    REVOCATIONS.put(tx, order_id, None, revocation)
    engine.system.schedule(tx, DELETION_TASK, order_id, revocation.not_after if revocation else 0)


def _delete_fetch(tx: Transaction, order: Order) -> None:
    if (fetch := FETCHES.get(tx, order.series_key)) is not None and fetch.order_id == order.id:
        FETCHES.put(tx, order.series_key, fetch, None)


def _delete_renewals(engine: ExternalCAEngine, tx: Transaction, *order_ids: str) -> None:
    """Delete the renewals that a series no longer lists. No quota stops them, so their number must be bounded."""
    for order_id in filter(None, order_ids):
        if (order := ORDERS.get(tx, order_id)) is not None and order.is_renewal:
            delete_order(engine, tx, order)


def delete_name_delays(tx: Transaction, identifiers: Sequence[str]) -> None:
    """Let other renewals with these names start."""
    for identifier in identifiers:
        NAME_DELAYS.put(tx, hash_names(identifier), None, None)


def put_series(engine: ExternalCAEngine, tx: Transaction, key: str, series: Series) -> None:
    """Store a series, and let its task decide at once what is due."""
    SERIES.put(tx, key, None, series)
    engine.system.schedule(tx, RENEWAL_TASK, key, engine.system.now())


def add_certificate(engine: ExternalCAEngine, tx: Transaction, order: Order, certificate: Certificate) -> None:
    """Index the certificate of a completed order. If we hold its key, it becomes the newest of its series."""
    tx.put(build_serial_key(certificate.serial_number), order.id.encode())
    FETCHES.put(tx, order.series_key, None, None)  # a caller that goes on fetching the predecessor records it again
    if not order.private_key:
        return
    before = SERIES.get(tx, order.series_key)
    other_renewal_id = "" if before is None or before.renewal_order_id == order.id else before.renewal_order_id
    order_ids = (order.id, *(before.order_ids if before else ()))
    _delete_renewals(engine, tx, *order_ids[CACHED_CERTIFICATES_MAX:], before.failed_order_id if before else "")
    delete_name_delays(tx, order.identifiers)
    series = Series(
        role_name=order.role_name,
        role_id=order.role_id,
        entity_id=order.entity_id,
        identifiers=order.identifiers,
        order_ids=order_ids[:CACHED_CERTIFICATES_MAX],
        serial_number=certificate.serial_number,
        not_before=certificate.not_before,
        not_after=certificate.not_after,
        delay=compute_issuance_delay(certificate.not_after - certificate.not_before, engine.system.now()),
        renewal_order_id=other_renewal_id,
        # A caller's new order resumes a stopped renewal, but a renewal that was in flight does not.
        is_stopped=before is not None and before.is_stopped and before.renewal_order_id == order.id,
        advice=before.advice.build_successor() if before else RenewalAdvice(),
    )
    put_series(engine, tx, order.series_key, series)


def add_failure(series: Series, reason: str, now: float, delay_seconds_min: float = 0.0) -> Series:
    """Return a series after a failed renewal."""
    failures = series.failures + 1
    delay = Delay(now, max(ORDER_BACKOFF.compute_delay(failures), delay_seconds_min))
    return replace(series, renewal_order_id="", failures=failures, last_error=reason, delay=delay)


def fail_renewal(engine: ExternalCAEngine, tx: Transaction, order: Order, delay_seconds_min: float) -> None:
    """Postpone the next renewal of a series, if a failed order was its renewal."""
    series = SERIES.get(tx, order.series_key)
    if series is not None and series.renewal_order_id == order.id:
        failed_series = add_failure(series, order.last_error, engine.system.now(), delay_seconds_min)
        put_series(engine, tx, order.series_key, replace(failed_series, failed_order_id=order.id))
        _delete_renewals(engine, tx, series.failed_order_id)


def mark_revoked(engine: ExternalCAEngine, tx: Transaction, order: Order, *, stops_renewal: bool) -> Order:
    """Mark an order's certificate as revoked. The newest of a series is replaced at once, unless `stops_renewal`."""
    now = engine.system.now()
    revoked_order = replace(order, status=Status.REVOKED, revoked=now, updated=now)
    put_order(engine, tx, revoked_order)
    _delete_fetch(tx, order)
    series = SERIES.get(tx, order.series_key)
    if series is not None and series.order_ids[0] == order.id:
        delay = series.delay if series.failures else Delay()  # a failing renewal keeps its backoff
        series = replace(series, is_revoked=True, delay=delay, is_stopped=series.is_stopped or stops_renewal)
        put_series(engine, tx, order.series_key, series)
    return revoked_order


def wake_role_tasks(engine: ExternalCAEngine, tx: Transaction, role: Role) -> None:
    """Make the tasks of a role's series and unfinished orders check the role again. No stored backoff is shortened."""
    now = engine.system.now()
    for name in tx.list_page(f"{SERIES.prefix}{role.id}/"):
        engine.system.schedule(tx, RENEWAL_TASK, f"{role.id}/{name}", now)
    for order_id in tx.list_page(f"{OPEN_INDEX}{role.id}/"):
        engine.system.schedule(tx, ORDER_TASK, order_id, now)
