"""Forwarding of audit records from a worker to the core process."""

import asyncio

import pytest
from msgspec import msgpack

from strongroom_cluster.forwarding.outcome import ForwardOutcomeUnknown
from strongroom_node.audit.writer import AuditWriteFailed, AuditWriteTimedOut
from strongroom_node.workers.audit import MESSAGE_BYTES_MAX, AuditForwarder


async def test_large_records_are_split_across_messages() -> None:
    """One message could not hold them all, and every response that waits for those records would be withheld."""
    sent: list[list[tuple[str, bytes]]] = []

    async def send(message: bytes) -> None:
        sent.append(msgpack.decode(message, type=list[tuple[str, bytes]]))

    sizes = (10, MESSAGE_BYTES_MAX // 2, MESSAGE_BYTES_MAX, MESSAGE_BYTES_MAX + 1, 10, 10)
    records = [(str(number), bytes(size)) for number, size in enumerate(sizes)]
    await AuditForwarder(send).record(records)
    assert [[device for device, _ in part] for part in sent] == [["0", "1"], ["2"], ["3"], ["4", "5"]]


@pytest.mark.parametrize("error", [AuditWriteFailed("full"), ForwardOutcomeUnknown("lost")])
async def test_split_batch_raises_audit_write_failed_if_a_later_message_is_not_stored(error) -> None:
    outcomes = [None, error]

    async def send(_message: bytes) -> None:
        if (outcome := outcomes.pop(0)) is not None:
            raise outcome

    with pytest.raises(AuditWriteFailed):
        await AuditForwarder(send).record([("a", bytes(MESSAGE_BYTES_MAX)), ("b", b"{}")])


async def test_audit_record_queued_while_a_message_is_in_flight_is_not_acknowledged_by_that_message() -> None:
    later = []

    async def send(_message: bytes) -> None:
        if later:
            raise AuditWriteFailed("full")
        later.append(forwarder.record([("b", b"{}")]))

    forwarder = AuditForwarder(send)
    await forwarder.record([("a", b"{}")])
    with pytest.raises(AuditWriteFailed):
        await later[0]


async def test_unexpected_exception_fails_its_batch_and_later_records_are_still_sent() -> None:
    later = []

    async def send(_message: bytes) -> None:
        if not later:
            later.append(forwarder.record([("b", b"{}")]))
            raise ValueError("hunter2")

    forwarder = AuditForwarder(send)
    async with asyncio.timeout(5):
        with pytest.raises(AuditWriteFailed, match="ValueError") as raised:
            await forwarder.record([("a", b"{}")])
        await later[0]
        await forwarder.record([("c", b"{}")])
    assert "hunter2" not in str(raised.value)


async def test_timeout_of_the_disk_reaches_the_request_as_a_timeout() -> None:
    async def send(_message: bytes) -> None:
        raise AuditWriteTimedOut("the disk is not responding")

    with pytest.raises(AuditWriteTimedOut):
        await AuditForwarder(send).record([("a", b"{}")])
