"""A request's work in one event loop iteration does not grow with the number of records.

Work is counted in calls of Python functions, so the result does not depend on the machine. `python -m benchmarks stalls`
measures the time.
"""

import pytest
from support.harness.faults.pauses import count_most_calls
from support.harness.node import running_node
from support.samples.crowds import CROWDS, send

from strongroom_node.engines.identity import group
from strongroom_node.http.response import encode_response
from strongroom_node.sdk.concurrency import pacing
from strongroom_node.system import scans

pytestmark = pytest.mark.integration

RECORDS = 300
"""More than any slice, except that of `revoke-prefix`."""

CALLS_PER_RECORD_MAX = 2.5
"""A list may pass over its names in one iteration. Reading each record takes at least five calls."""


async def measure(kind, count):
    async with running_node() as node:
        requests = await CROWDS[kind].prepare(node, count)
        return {
            f"{number} {each[0]} {each[1]}": await count_most_calls(send(node, *each))
            for number, each in enumerate(requests)
        }


@pytest.mark.parametrize("kind", CROWDS)
async def test_work_between_event_loop_yields_does_not_grow_with_the_number_of_records(kind, monkeypatch):
    for module in (pacing, scans):
        monkeypatch.setattr(module, "SLICE_SECONDS", float("inf"))  # only the count ends a slice
    for name in ("_MEMBERSHIP_BATCH_SIZE", "_REMOVAL_BATCH_SIZE"):
        monkeypatch.setattr(group, name, 50)
    few, many = await measure(kind, RECORDS), await measure(kind, 2 * RECORDS)
    growth = {name: (calls - few[name]) / RECORDS for name, calls in many.items() if "revoke-prefix" not in name}
    assert {name: calls for name, calls in growth.items() if calls > CALLS_PER_RECORD_MAX} == {}


@pytest.mark.parametrize("kind", ["entities", "groups", "mounts", "oidc-clients", "oidc-providers", "mfa-enforcements"])
async def test_pre_encoding_a_large_response_does_not_change_its_body(kind, monkeypatch):
    async with running_node() as node:
        reads = [request for request in await CROWDS[kind].prepare(node, 5) if request[0] in {"list", "read"}]
        plain = [encode_response("id", await send(node, *request)).body for request in reads]
        monkeypatch.setattr(pacing, "PRE_ENCODE_THRESHOLD_RECORDS", 0)
        assert [encode_response("id", await send(node, *request)).body for request in reads] == plain


async def test_record_that_is_deleted_during_a_list_is_omitted_from_key_info(monkeypatch):
    async with running_node() as node:
        await CROWDS["entities"].prepare(node, 1000)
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
