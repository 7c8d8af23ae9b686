"""A request's work in one event loop iteration does not grow with the number of records.

Work is counted in calls of Python functions, so the result does not depend on the machine. `python -m benchmarks stalls`
measures the time.
"""

import msgspec
import pytest
from support.costs.collection_limits import ROW_CROWDS
from support.costs.tenant import Administrator
from support.harness.faults.pauses import count_calls
from support.harness.node import running_node
from support.samples.crowds import CROWDS

from strongroom_node.engines.identity import entity, group
from strongroom_node.expiration import key_scan
from strongroom_node.policy import acl_cache
from strongroom_node.sdk.concurrency import pacing
from strongroom_node.system import policy_parsing, scans
from strongroom_node.system.openapi import document
from strongroom_node.system.usage import query
from strongroom_node.tokens import engine as token_engine
from strongroom_node.tokens import store as token_store

pytestmark = pytest.mark.integration

RECORDS = 100
"""More than a slice has in this test."""

CALLS_PER_RECORD_MAX = 2.5
"""A list may pass over its names in one iteration. Reading each record takes at least five calls."""

USAGE_REPORTS = "sys/usage/"
"""They handle the counters in chunks, which are larger than the crowds of this test."""

BATCH_SIZES = (
    (pacing, "SLICE_RECORDS"),
    (token_store, "OMITTED_EXPIRED_TOKENS_MAX"),
    (token_engine, "ACCESSORS_PAGE_SIZE"),
    (key_scan, "PAGE_SIZE"),
    (group, "_MEMBERSHIP_BATCH_SIZE"),
    (group, "_PARTIAL_BATCH_SIZE"),
    (group, "_REMOVAL_BATCH_SIZE"),
    (entity, "_MEMBERSHIP_BATCH_SIZE"),
    (entity, "_DELETE_BATCH_SIZE"),
)


async def measure(crowd, count):
    async with running_node() as node:
        return {
            name: max(await count_calls(send(), is_background_counted=False))
            for name, send in (await crowd.prepare(node, count)).items()
        }


@pytest.mark.parametrize("kind", ROW_CROWDS)
async def test_work_between_event_loop_yields_does_not_grow_with_the_number_of_records(kind, monkeypatch):
    """A request that is declared as unpaced may grow, but only linearly."""
    monkeypatch.setattr(pacing, "SLICE_SECONDS", float("inf"))  # only the count ends a slice
    monkeypatch.setattr(scans, "SLICE_SECONDS", 0)
    monkeypatch.setattr(query, "SLICE_SECONDS", 0)
    for module in (acl_cache, policy_parsing):  # a small inline compilation would hide the rest of a request
        monkeypatch.setattr(module, "INLINE_CHARACTERS_MAX", 1000)
    for module, name in BATCH_SIZES:
        monkeypatch.setattr(module, name, 5)  # so few that a record's cache state or position in a slice hardly matters
    crowd = ROW_CROWDS[kind]
    few = await measure(crowd, RECORDS)
    budgets = {
        name: 2.2 * calls
        if any(part in name for part in (*crowd.unpaced, USAGE_REPORTS))
        else calls + CALLS_PER_RECORD_MAX * RECORDS
        for name, calls in few.items()
    }
    excesses = dict(budgets)
    for _ in range(2):  # one run may have to refill a cache that the whole process shares
        if excesses:
            many = await measure(crowd, 2 * RECORDS)
            excesses = {name: (few[name], many[name]) for name in excesses if many[name] > budgets[name]}
    assert not excesses, str(excesses)


@pytest.mark.parametrize("kind", ["entities", "groups", "mounts", "oidc-clients", "oidc-providers", "mfa-enforcements"])
async def test_pre_encoding_a_large_response_does_not_change_its_body(kind, monkeypatch):
    async with running_node() as node:
        requests = await CROWDS[kind].prepare(node, 5)
        reads = [
            send for name, send in requests.items() if name.endswith(("mounts", "login")) or "list identity" in name
        ]

        async def read_bodies():
            responses = filter(None, [await send() for send in reads])
            return [
                msgspec.json.encode(each.auth.mfa_requirement["mfa_constraints"] if each.auth else each.data)
                for each in responses
            ]

        await read_bodies()  # the first login creates an entity
        plain = await read_bodies()
        monkeypatch.setattr(pacing, "PRE_ENCODE_THRESHOLD_RECORDS", 0)
        assert await read_bodies() == plain


async def test_record_that_is_deleted_during_a_list_is_omitted_from_key_info(monkeypatch):
    async with running_node() as node:
        await CROWDS["entities"].fill(await Administrator(node).set_up(is_root_namespace=True), 999)
        before = (await node.request("list", "identity/entity/id")).data
        assert list(before["key_info"]) == before["keys"]
        assert len(before["keys"]) == 1000
        last = before["keys"][-1]

        async def delete_between_slices(_pacer, records=1.0):
            if records == 1:  # the keys have been listed, and the first record has been read
                monkeypatch.undo()
                await node.request("delete", f"identity/entity/id/{last}")

        monkeypatch.setattr(pacing.Pacer, "add_work", delete_between_slices)
        listed = await node.request("list", "identity/entity/id")
        del before["key_info"][last]
        assert listed.data == before


async def test_openapi_document_is_limited_only_in_a_tenant_which_can_still_select_a_mount(monkeypatch):
    monkeypatch.setattr(document, "TENANT_DOCUMENT_BYTES_MAX", 1000)
    async with running_node() as node:
        await Administrator(node).set_up()
        assert "too many mounts" in str(await node.expect_error("read", "t/sys/internal/specs/openapi", ""))
        await node.request("read", "t/sys/internal/specs/openapi", mount="secret/")
        await node.request("read", "sys/internal/specs/openapi", "")
