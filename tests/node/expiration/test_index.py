from strongroom_node.lease_index.index import build_due_key
from strongroom_node.lease_index.lease import Lease, decode_lease, encode_lease


async def test_listener_is_notified_of_the_due_time_of_each_new_index_entry(harness):
    notified = []
    harness.index.set_listener(notified.append)
    _, entry = await harness.token(ttl=50)
    assert notified == [entry.expire_time]
    harness.index.notify_due()
    assert notified[-1] < harness.clock()
    harness.index.set_listener(None)
    await harness.token(ttl=50)
    assert len(notified) == 2


async def test_due_entries_are_ordered_by_time(harness):
    for ttl in (50, 10, 30):
        await harness.token(ttl=ttl)
    times = [due.due_time - harness.clock() for due in harness.index.list_due(10)]
    assert [round(time) for time in times] == [10, 30, 50]
    assert len(harness.index.list_due(2)) == 2
    assert len(harness.index.list_due(10, until=harness.clock() + 11)) == 2  # the due entry and the next one


async def test_set_due_reschedules_or_removes_the_index_entry(harness):
    view = harness.index.view
    with view.transaction() as tx:
        harness.index.set_due(tx, "a/b", 0.0, 5.0, "hk")
        harness.index.set_due(tx, "a/b", 5.0, 5.0, "hk")
    await tx.commit()
    assert view.walk("due") == [build_due_key(5.0, "a/b")]
    with view.transaction() as tx:
        harness.index.set_due(tx, "a/b", 5.0, 7.0, "hk")
    await tx.commit()
    assert view.walk("due") == [build_due_key(7.0, "a/b")]
    with view.transaction() as tx:
        harness.index.set_due(tx, "a/b", 7.0, 0.0)
    await tx.commit()
    assert view.walk("due") == []


def test_lease_encoding_round_trips():
    lease = Lease(id="a/b", path="a", token="h1", kind="creds", internal={"user": "u", "n": [1, {"x": None}]}, ttl=3.5)
    assert decode_lease(encode_lease(lease)) == lease
    assert not lease.is_token
    assert Lease(id="a/b", path="a", token="h1").is_token
