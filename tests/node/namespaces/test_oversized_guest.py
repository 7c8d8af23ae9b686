"""A tenant that gives an operator policies above a limit denies them its own namespace, and nothing else."""

import json

import pytest
from support.harness.audit import run_audited_node, wait_for_entries
from support.harness.namespaces import create_namespaces
from support.samples.full_tenant import format_list, format_rule
from support.samples.people import People

from strongroom_node.core.denied_objects import find_denied_paths
from strongroom_node.policy.acl_cache import PolicyLimitExceeded
from strongroom_node.sdk.request import Operation, Request

pytestmark = pytest.mark.integration

OWN_PATH = "kv/data/db"
TENANT_PATH = "team/kv/data/db"


@pytest.fixture(params=["tenant alone", "both namespaces together"])
async def people(request, tmp_path):
    """Yield people of whom Bob is the operator. Ann has read a secret in each namespace."""
    async with run_audited_node(tmp_path) as node:
        people = await People(node).set_up()
        await create_namespaces(node, "team/child", "zoo")
        for name, prefix in (("a", "team/"), ("b", "team/" if request.param == "tenant alone" else "")):
            rule = format_rule("x", f"subscribe_event_types = {format_list(name + '{}', 65)}")
            await people.write(f"{prefix}sys/policies/acl/{name}", policy=rule)
            await people.write(f"{prefix}identity/group", policies=[name], member_entity_ids=[people.bob.entity_id])
        assert isinstance(await node.expect_error("read", TENANT_PATH, people.bob.client_token), PolicyLimitExceeded)
        for path in (OWN_PATH, TENANT_PATH):
            await node.request("read", path, people.ann.client_token)
        await wait_for_entries(node, tmp_path)
        yield people


async def test_offboarding_completes_and_skips_the_tenant(people):
    links = [await people.share(people.ann.client_token, prefix) for prefix in ("", "team/")]
    await people.offboard(people.ann, people.bob.client_token)
    await people.run_due_work(60)
    assert not await people.is_valid(people.ann.client_token)
    assert [people.is_stored(link) for link in links] == [False, True]


async def test_offboarding_report_omits_the_tenant(people):
    response = await people.node.request("read", f"sys/offboard/{people.ann.entity_id}", people.bob.client_token)
    assert [row["path"] for row in response.data["secrets_to_rotate"]] == [OWN_PATH]


async def test_audit_search_omits_the_tenant(people):
    text = json.dumps((await people.write("sys/audit-find", people.bob.client_token, path="*")).data)
    assert OWN_PATH in text
    assert TENANT_PATH not in text


async def test_filter_of_the_takeover_and_loss_reports_hides_the_tenant(people):
    components = people.node.core.components
    request = Request(Operation.READ, "")
    request.auth, request.identity_policies = components.authorizers.authenticate(people.bob.client_token, "")
    hidden_paths = {TENANT_PATH, "team/db/creds", "team/", "team/child/x"}
    assert await find_denied_paths(components.descendants, request, [OWN_PATH, *hidden_paths]) == hidden_paths


async def test_namespace_picker_omits_the_tenant(people):
    response = await people.node.request("read", "sys/internal/ui/namespaces", people.bob.client_token)
    assert response.data["keys"] == ["zoo/"]


async def test_capabilities_are_denied_only_in_the_tenant(people):
    response = await people.write("sys/capabilities-self", people.bob.client_token, paths=[OWN_PATH, TENANT_PATH])
    assert "read" in response.data[OWN_PATH]
    assert response.data[TENANT_PATH] == ["deny"]


async def test_watch_is_denied_only_in_the_tenant(people):
    response = await people.write("sys/watch", people.bob.client_token, paths={OWN_PATH: 0, TENANT_PATH: 0}, wait=0)
    result = json.loads(b"".join([piece async for piece in response.stream.pieces]))["data"]
    assert list(result["changed"]) == [OWN_PATH]
    assert result["refused"] == {TENANT_PATH: "permission denied"}
