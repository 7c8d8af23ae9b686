"""Forwarding of audit records from a worker to the core process."""

from msgspec import msgpack

from strongroom_node.workers.audit import MESSAGE_BYTES, AuditForwarder


async def test_large_records_are_split_across_messages() -> None:
    """One message could not hold them all, and every response that waits for those records would be withheld."""
    sent: list[list[tuple[str, bytes]]] = []

    async def send(message: bytes) -> None:
        sent.append(msgpack.decode(message, type=list[tuple[str, bytes]]))

    sizes = (10, MESSAGE_BYTES // 2, MESSAGE_BYTES, MESSAGE_BYTES + 1, 10, 10)
    records = [(str(number), bytes(size)) for number, size in enumerate(sizes)]
    await AuditForwarder(send).record(records)
    assert [[device for device, _ in part] for part in sent] == [["0", "1"], ["2"], ["3"], ["4", "5"]]
