"""The task that takes an order to its certificate, with one step for each status.

A step may be interrupted anywhere, and is then repeated by the next active node. So it reads the CA's state before it
changes it, and stores a submission or a TXT value before it sends it.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final

import structlog
from cryptography import x509
from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import challenges, order_store, timing
from strongroom_node.engines.pki_external_ca.dns.client import DNSFailed
from strongroom_node.engines.pki_external_ca.dns.delegation import ChallengeLocation, ChallengeLocator
from strongroom_node.engines.pki_external_ca.dns.providers import DNSClients
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine, find_role
from strongroom_node.engines.pki_external_ca.records import (
    DNS_01,
    ORDERS,
    SERIES,
    Certificate,
    Order,
    Role,
    Status,
    TXTRecord,
)
from strongroom_node.sdk.acme.client import ACMEClient
from strongroom_node.sdk.acme.errors import ACMEError, ACMERejected, ACMEUnavailable
from strongroom_node.sdk.acme.limits import CLOCK_TOLERANCE_SECONDS, ISSUANCE_INTERVAL_SECONDS
from strongroom_node.sdk.acme.renewal_info import build_certificate_id
from strongroom_node.sdk.acme.resources import ACMEOrder, CertificateMismatch, parse_chain
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.crypto.certificates import encode_der
from strongroom_node.sdk.crypto.x509 import format_serial
from strongroom_node.sdk.errors import UpstreamFailed
from strongroom_node.sdk.tasks import TaskType
from strongroom_storage.transaction import Transaction

_log = structlog.get_logger("pki-external-ca")


class _OrderDeleted(Exception):
    """The order was deleted while its task ran."""


class OrderRun:
    """One run of an order's task. Requests may change the stored order meanwhile, so a step writes single fields."""

    def __init__(self, engine: ExternalCAEngine, order: Order) -> None:
        self.order = order
        self._engine = engine
        self._now = engine.system.now
        self._dns_clients = DNSClients(engine)
        self._key_version = 0

    async def advance(self) -> None:
        """Run the steps that are due."""
        if (seconds_ahead := self.order.updated - self._now()) > CLOCK_TOLERANCE_SECONDS:  # the clock was wrong
            await self._update(
                expires=self.order.expires - seconds_ahead, next_work=self.order.next_work - seconds_ahead
            )
        while not self.order.status.is_final:
            role = find_role(self._engine.view, self.order.role_name, self.order.role_id)
            if role is None:
                await self._fail("its role was deleted")
            elif violation := self._engine.find_violation(role, self.order.identifiers, self.order.entity_id):
                await self._fail(violation)
            elif self._now() >= self.order.expires:
                reason = f"it expired in the status {self.order.status.value}"
                await self._fail(": ".join(filter(None, (reason, self.order.last_error))), Status.EXPIRED)
            elif self._now() >= self.order.next_work:
                await self._run_step(role)
            else:
                return

    async def _run_step(self, role: Role) -> None:
        await self._engine.system.require_active()
        try:
            await self._call_ca(role)
        except ACMEUnavailable as error:
            await self._retry(timing.ERROR_BACKOFF.compute_delay, error.retry_after_seconds, reason=error.messages[0])
        except DNSFailed as error:
            await self._retry(timing.ERROR_BACKOFF.compute_delay, reason=error.messages[0])
        except ACMEError as error:
            await self._fail(error.messages[0])

    async def _call_ca(self, role: Role) -> None:
        account, client = await self._engine.open_client(role.acme_account_name)
        self._key_version = len(account.key_versions) - 1
        try:
            await _STEPS[self.order.status](self, client, role)
        except ACMERejected:
            # A rotation makes the CA reject the requests that the old key has signed.
            if (await self._engine.open_client(role.acme_account_name))[0].key == account.key:
                raise

    async def submit(self, client: ACMEClient, _role: Role) -> None:
        """Create the order at the CA."""
        if self.order.submissions >= timing.SUBMISSIONS_MAX:
            raise ACMEError(f"it was submitted {timing.SUBMISSIONS_MAX} times; {self.order.last_error or 'no result'}")
        await client.load_directory()
        submissions = self.order.submissions + 1
        retry_time = self._now() + timing.SUBMISSION_BACKOFF.compute_delay(submissions)
        await self._update(submissions=submissions, next_work=retry_time)
        url, _ = await client.create_order(self.order.identifiers, replaces=self._find_predecessor_id())
        await self._enter(Status.SUBMITTED, url=url)

    def _find_predecessor_id(self) -> str:
        series = SERIES.get(self._engine.view, self.order.series_key) if self.order.is_renewal else None
        if series is None or not series.advice.should_name_predecessor(self.order.submissions):
            return ""
        certificate = order_store.load_newest_certificate(self._engine.view, series)
        return "" if certificate is None else build_certificate_id(certificate)

    async def plan(self, client: ACMEClient, role: Role) -> None:
        """Fetch the challenges, and decide who fulfills each."""
        upstream_order = (await client.fetch_order(self.order.url)).resource
        locator = ChallengeLocator(self._engine, ignores_resolver_failure=self.order.attempts >= timing.LOOKUP_RETRIES)
        authorizations = []
        targets = {}
        for url in upstream_order.authorizations or ():
            upstream = (await client.fetch_authorization(url)).resource
            if upstream.name not in self.order.identifiers:  # or a CA could make us prove control of any name
                raise ACMEError(f"the CA demands an authorization for {upstream.name}, which was not ordered")
            needs_dns = upstream.status == "pending" and DNS_01 in role.allowed_challenge_types
            location = await locator.locate(upstream.name) if needs_dns else ChallengeLocation()
            authorization = challenges.plan_authorization(url, upstream, role, location.provider, client.key)
            if self.order.is_renewal and authorization.status == "pending" and not authorization.provider:
                raise ACMEError(challenges.describe_missing_provider(upstream.name))
            authorizations.append(authorization)
            targets[upstream.name] = location.target
        await self._enter(
            Status.PUBLISHING,
            authorizations=tuple(authorizations),
            key_version=self._key_version,
            fulfilled_types={},
            txt_records=challenges.add_txt_records(self.order.txt_records, authorizations, targets),
        )

    async def publish(self, _client: ACMEClient, _role: Role) -> None:
        """Write the TXT values."""
        for record in self.order.txt_records:
            if not record.is_published:
                await self._engine.system.require_active()
                receipt = await self._dns_clients.require(record).add_value(record)
                self._record_progress(record, replace(record, is_published=True, receipt=receipt))
        await self._enter(Status.PROPAGATING, silent_since=0.0)

    async def await_propagation(self, _client: ACMEClient, _role: Role) -> None:
        """Wait until the name servers have the TXT values. The CA tries only once, and limits failures."""
        for record in self.order.txt_records:
            if record.is_propagated:
                continue
            if (obstacle := await self._dns_clients.require(record).find_propagation_obstacle(record)) is not None:
                silent_since = (self.order.silent_since or self._now()) if obstacle.is_silence else 0.0
                if not silent_since or self._now() < silent_since + timing.SILENT_SERVER_GRACE_SECONDS:
                    await self._retry(timing.compute_poll_delay, reason=obstacle.reason, silent_since=silent_since)
                    return
            self._record_progress(record, replace(record, is_propagated=True))
        await self._enter(Status.AWAITING_CALLER)

    async def await_caller(self, _client: ACMEClient, _role: Role) -> None:
        """Wait until the caller has fulfilled the other challenges. Each of its reports makes the order due."""
        if challenges.list_unfulfilled(self.order):
            await self._update(next_work=self.order.expires)
        else:
            await self._enter(Status.NOTIFYING)

    async def notify(self, client: ACMEClient, _role: Role) -> None:
        """Let the CA validate the challenges that are still pending."""
        if self.order.key_version != self._key_version:  # the responses of the former key would fail
            await self._enter(Status.SUBMITTED)
            return
        for authorization in self.order.authorizations:
            upstream = (await client.fetch_authorization(authorization.url)).resource
            challenge = upstream.find_challenge(challenges.get_chosen_type(self.order, authorization))
            if upstream.status == "pending" and challenge is not None and challenge.status == "pending":
                await self._engine.system.require_active()
                await client.start_validation(challenge.url)
        await self._enter(Status.VALIDATING)

    async def await_validation(self, client: ACMEClient, _role: Role) -> None:
        """Poll the order until the CA has validated all names."""
        upstream_order, retry_after_seconds = await client.fetch_order(self.order.url)
        if upstream_order.status == "pending":
            await self._retry(timing.compute_poll_delay, retry_after_seconds)
            return
        if upstream_order.status == "invalid":
            for authorization in self.order.authorizations:
                upstream = (await client.fetch_authorization(authorization.url)).resource
                if upstream.status not in {"pending", "valid"}:
                    raise ACMEError(upstream.describe_failure())
            raise ACMEError(_describe_failure(upstream_order))
        authorizations = tuple(replace(each, status="valid") for each in self.order.authorizations)
        await self._enter(Status.FETCHING, authorizations=authorizations)

    async def fetch_certificate(self, client: ACMEClient, _role: Role) -> None:
        """Send the CSR, poll the order, and download the certificate."""
        upstream_order, retry_after_seconds = await client.fetch_order(self.order.url)
        if upstream_order.status == "invalid":
            await self._fail(_describe_failure(upstream_order), is_rejection=True)
        elif upstream_order.status == "valid" and upstream_order.certificate:
            await self._complete(await client.download_chain(upstream_order.certificate))
        elif upstream_order.status == "ready" and not self.order.is_finalized:
            await self._finalize(client, upstream_order.finalize)
        else:
            await self._retry(timing.compute_poll_delay, retry_after_seconds)

    async def _finalize(self, client: ACMEClient, url: str) -> None:
        await self._engine.system.require_active()
        try:
            _, retry_after_seconds = await client.finalize_order(url, self.order.csr)
        except ACMERejected as error:
            if error.code == "orderNotReady":  # another order of ours shares this one, and was faster
                await self._retry(timing.compute_poll_delay)
            else:
                await self._fail(error.messages[0], is_rejection=True)
        else:
            await self._update(is_finalized=True, next_work=self._now() + retry_after_seconds)

    async def _complete(self, pem: bytes) -> None:
        public_key = x509.load_der_x509_csr(self.order.csr).public_key()
        try:
            chain = parse_chain(pem, public_key, self.order.identifiers)
        except CertificateMismatch as error:
            if self.order.is_finalized:
                raise
            await self._enter(Status.NEW, last_error=error.messages[0])
            return
        certificate = Certificate(
            chain=tuple(map(encode_der, chain)),
            serial_number=format_serial(chain[0].serial_number),
            not_before=chain[0].not_valid_before_utc.timestamp(),
            not_after=chain[0].not_valid_after_utc.timestamp(),
        )
        await self._enter(
            Status.COMPLETED,
            lambda tx, order: order_store.add_certificate(self._engine, tx, order, certificate),
            certificate=certificate,
        )
        _log.info("certificate issued", **self._describe(), serial_number=certificate.serial_number)

    async def remove_txt_records(self) -> None:
        """Remove our TXT values. One whose provider is gone, or no longer covers its name, is only logged."""
        for record in self.order.txt_records:
            await self._engine.system.require_active()
            if (client := self._dns_clients.find(record)) is None:
                _log.warning("TXT record has no DNS provider; delete it by hand", **self._describe(), name=record.name)
            else:
                try:
                    await client.remove_value(record)
                except DNSFailed as error:
                    _log.warning("TXT record was not removed", **self._describe(), reason=error.messages[0])
                    continue
            self._record_progress(record, None)
        await self._retry(timing.CLEANUP_BACKOFF.compute_delay, reason=self.order.last_error)

    def _record_progress(self, record: TXTRecord, replacement: TXTRecord | None) -> None:
        """Replace or drop a record, and restart the backoff. The step's next write stores this."""
        records = (replacement if each == record else each for each in self.order.txt_records)
        self.order = replace(self.order, txt_records=tuple(filter(None, records)), attempts=0)

    async def _retry(
        self,
        compute_delay: Callable[[int], float],
        retry_after_seconds: float = 0.0,
        *,
        reason: str = "",
        **changes: Any,
    ) -> None:
        """Repeat the step later, and never before the time that the CA demands or that a submission has stored."""
        attempts = self.order.attempts + 1
        next_work = self._now() + max(compute_delay(attempts), retry_after_seconds)
        await self._update(
            attempts=attempts, last_error=reason, next_work=max(next_work, self.order.next_work), **changes
        )

    async def _fail(self, reason: str, status: Status = Status.ERROR, *, is_rejection: bool = False) -> None:
        """End the order. `is_rejection` says that the CA has certainly issued nothing."""
        delay_seconds = self.order.next_work - self._now()  # the rest of a Retry-After also delays the next renewal
        if self.order.status is Status.FETCHING and not is_rejection:
            delay_seconds = max(delay_seconds, ISSUANCE_INTERVAL_SECONDS)
        await self._enter(
            status,
            lambda tx, order: order_store.fail_renewal(self._engine, tx, order, delay_seconds),
            last_error=reason,
            private_key=b"",
        )
        _log.warning("order failed", **self._describe(), reason=reason)

    async def _enter(
        self, status: Status, write: Callable[[Transaction, Order], None] | None = None, **changes: Any
    ) -> None:
        await self._update(write, **{"last_error": "", **changes}, status=status, attempts=0, next_work=self._now())

    async def _update(self, write: Callable[[Transaction, Order], None] | None = None, **changes: Any) -> None:
        """Change fields of the stored order, and run `write` in the same transaction."""
        with self._engine.view.transaction() as tx:
            if (stored := ORDERS.get(tx, self.order.id)) is None:
                raise _OrderDeleted
            order = replace(stored, **{"txt_records": self.order.txt_records, **changes}, updated=self._now())
            if order.status is Status.AWAITING_CALLER and stored.fulfilled_types != self.order.fulfilled_types:
                order = replace(order, next_work=self._now())  # the step has not seen the caller's report
            order_store.put_order(self._engine, tx, order)
            if write is not None:
                write(tx, order)
        await tx.commit()
        self.order = order

    def _describe(self) -> dict[str, str]:
        return {"mount": self._engine.mount.path, "role": self.order.role_name, "order_id": self.order.id}


def _describe_failure(order: ACMEOrder) -> str:
    return f"the CA has declared the order invalid: {order.error.describe() if order.error else 'no reason given'}"


_STEPS: Final[dict[Status, Callable[[OrderRun, ACMEClient, Role], Awaitable[None]]]] = {
    Status.NEW: OrderRun.submit,
    Status.SUBMITTED: OrderRun.plan,
    Status.PUBLISHING: OrderRun.publish,
    Status.PROPAGATING: OrderRun.await_propagation,
    Status.AWAITING_CALLER: OrderRun.await_caller,
    Status.NOTIFYING: OrderRun.notify,
    Status.VALIDATING: OrderRun.await_validation,
    Status.FETCHING: OrderRun.fetch_certificate,
}


async def advance_order(engine: ExternalCAEngine, order_id: str) -> float | None:
    """Run an order's due steps. The result counts only if no step has stored the order, and so scheduled the task."""
    if (order := ORDERS.get(engine.view, order_id)) is None:
        return None
    run = OrderRun(engine, order)
    await run.advance()
    return order_store.find_due_time(run.order) or None


async def clean_up_order(engine: ExternalCAEngine, order_id: str) -> None:
    """Remove the TXT values of a finished order. Storing the result schedules a retry, if one is needed."""
    with suppress(_OrderDeleted):
        if (order := ORDERS.get(engine.view, order_id)) is not None:
            await OrderRun(engine, order).remove_txt_records()


async def remove_all_txt_records(engine: ExternalCAEngine) -> None:
    """Remove the TXT values of a mount that is being disabled. Raises UpstreamFailed if some remain."""
    clients = DNSClients(engine)
    remaining_names: set[str] = set()
    failures: dict[str, str] = {}  # by provider
    async for order_id in iter_time_sliced(ORDERS.names(engine.view)):
        for record in order.txt_records if (order := ORDERS.get(engine.view, order_id)) else ():
            try:
                if record.provider not in failures:
                    await engine.system.require_active()
                    await clients.require(record).remove_value(record)
                    continue
            except DNSFailed as error:
                failures[record.provider] = str(error)  # each further call could take a whole timeout
            remaining_names.add(record.name)
    if remaining_names:
        names = ", ".join(sorted(remaining_names)[:20])
        raise UpstreamFailed(f"these TXT records remain: {names}; {next(iter(failures.values()))}")


TASKS: Final = (TaskType(order_store.ORDER_TASK, advance_order), TaskType(order_store.CLEANUP_TASK, clean_up_order))
