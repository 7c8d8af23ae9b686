from support.harness.tokens import CallsPerIteration

from strongroom_node.expiration import key_scan


async def test_counting_keys_yields_to_the_event_loop(harness, monkeypatch):
    monkeypatch.setattr(key_scan, "PAGE_SIZE", 4)
    with harness.index.view.transaction() as tx:
        for number in range(18):
            tx.put(f"held/a/{number:02d}", b"")
        tx.put("held/b/00", b"")
    await tx.commit()
    stretches = CallsPerIteration(harness.index.view.walk)
    monkeypatch.setattr(type(harness.index.view), "walk", lambda _view, *arguments: stretches(*arguments))
    assert await harness.worker.revocation_queues.count_due("a") == 18
    assert (sum(stretches.counts), max(stretches.counts)) == (5, 1)
    assert await key_scan.count_keys(harness.index.view, "held/c") == 0
