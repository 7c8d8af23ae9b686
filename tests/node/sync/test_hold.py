"""Secret sync is paused during the hold after a takeover."""

import pytest
from support.harness.hold import activate, start_hold


@pytest.mark.parametrize("kind", ["gcp-sm"])
async def test_changes_stay_queued_during_the_takeover_hold(synced, node, store):
    before = store.read_values()
    await start_hold(node)
    await synced.write("app", n=2)
    await synced.write("new", n=3)
    response = await node.request("update", f"{synced.path}/associations/set", mount="kv", secret_name="new")
    assert "operator activate" in response.warnings[0]
    await synced.settle(3600)
    assert store.read_values() == before
    await activate(node)
    assert await synced.settle() == ["SYNCED", "SYNCED"]
    assert store.read_values() == {"app": '{"n":2}', "new": '{"n":3}'}
