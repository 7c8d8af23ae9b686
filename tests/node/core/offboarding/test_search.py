"""The entity index finds what the scan finds, at a cost that does not depend on other people's tokens."""

import asyncio
from contextvars import ContextVar

import pytest
from support.harness.namespaces import list_keys

from strongroom_node.core.offboarding import search
from strongroom_storage.view import StorageView


async def acquire_everything(people):
    batch_token = (await people.log_in("ann", type="batch")).client_token
    for prefix in ("", "team/"):
        child = await people.create_token(people.ann.client_token, f"{prefix}auth/token/create")
        await people.share(child, prefix)
        await people.node.request("read", f"{prefix}db/creds", batch_token)


@pytest.mark.parametrize("moment", ["before", "during", "after"])
async def test_index_has_all_holdings_whenever_it_is_built_and_none_after_their_revocation(people, monkeypatch, moment):
    monkeypatch.setattr("strongroom_node.expiration.key_scan.PAGE_SIZE", 1)
    build = people.node.core.components.offboarding.build_indexes
    if moment == "before":
        await build()
    await asyncio.gather(acquire_everything(people), *([build()] if moment == "during" else []))
    await build()
    path = f"sys/offboard/{people.ann.entity_id}"
    holdings = (await people.node.request("read", path, report=False)).data["holdings"]
    assert [holdings[kind] for kind in ("tokens", "child_tokens", "shares", "leases")] == [2, 1, 2, 2]
    await people.offboard(people.ann)
    await people.run_due_work(1)
    indexed_ids = {key.split("/")[-3] for key in list_keys(people.node) if "lease/entity/" in key}
    assert indexed_ids == {people.bob.entity_id}


async def test_offboarding_reads_no_token_of_other_people(people, monkeypatch):
    components = people.node.core.components
    await components.offboarding.build_indexes()
    read_keys = set()
    get = StorageView.get
    is_offboarding = ContextVar("is_offboarding", default=False)  # the node's background scans read every token
    is_offboarding.set(True)

    def record_read(view, key):
        if is_offboarding.get():
            read_keys.add(key.split("/")[-1])
        return get(view, key)

    monkeypatch.setattr(StorageView, "get", record_read)
    await people.offboard(people.ann)
    is_read = [components.tokens.compute_key(auth.client_token) in read_keys for auth in (people.ann, people.bob)]
    assert is_read == [True, False]


async def test_index_is_not_used_while_it_is_incomplete(people):
    scope = people.node.core.components.scope
    with scope.view("lease/").transaction() as tx:
        tx.put(search.STATE_KEY, search.BUILDING)
    await tx.commit()
    assert not search.has_index(scope)
    await people.offboard(people.ann)
    assert not people.is_stored(people.ann.client_token)
