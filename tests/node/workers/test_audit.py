"""Audit records on their way to the core process."""

from msgspec import msgpack

from strongroom_node.workers.audit import MESSAGE_BYTES, AuditForwarder


async def test_many_large_records_take_several_messages() -> None:
    """Together they would fit in none, and the answers of all who wait with them would be withheld."""
    sent: list[list[tuple[str, bytes]]] = []

    async def send(message: bytes) -> None:
        sent.append(msgpack.decode(message, type=list[tuple[str, bytes]]))

    sizes = (10, MESSAGE_BYTES // 2, MESSAGE_BYTES, MESSAGE_BYTES + 1, 10, 10)
    records = [(str(number), bytes(size)) for number, size in enumerate(sizes)]
    await AuditForwarder(send).record(records)
    assert [[device for device, _ in part] for part in sent] == [["0", "1"], ["2"], ["3"], ["4", "5"]]
