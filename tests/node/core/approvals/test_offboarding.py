"""An offboarding withdraws a person's open requests, and their approvals of other requests."""

import pytest
from support.harness.kv_tools import create_token

from strongroom_node.sdk.errors import BadRequest, PermissionDenied

PLANNER = {"sys/offboard/*": "read update sudo", "identity/*": "read update", "sys/audit-find": "update sudo"}
PLANNER |= {"sys/leases/owners/*": "list sudo", "sys/leases/revoke-owner/*": "update sudo"}


async def count_holdings(team, name, kind, token="root"):
    return (await team.send(token, "read", f"sys/offboard/{team.entities[name]}")).data["holdings"][kind]


async def test_open_requests_of_the_person_and_of_their_child_tokens_are_withdrawn(team):
    await team.add_person("dave", "gated")
    kept = await team.defer("dave")
    await team.approve(await team.defer())
    await team.policy("creator", 'path "auth/token/create" { capabilities = ["update"] }')
    parent = await team.add_person("alice", "gated", "creator")
    await team.defer((await team.send(parent, "update", "auth/token/create", type="batch")).auth.client_token)
    assert await count_holdings(team, "alice", "requests") == 2
    await team.root(f"sys/offboard/{team.entities['alice']}")
    assert await team.list_pending("bob") == [kept.accessor]


async def test_approval_does_not_count_again_when_the_person_is_enabled(team):
    pending = await team.defer()
    await team.approve(pending)
    assert await count_holdings(team, "bob", "approvals") == 1
    await team.root(f"sys/offboard/{team.entities['bob']}")
    await team.root(f"identity/entity/id/{team.entities['bob']}", disabled=False)
    assert [each["entity_name"] for each in (await team.show(pending))["authorizations"]] == ["carol"]
    with pytest.raises(BadRequest, match="needs further approval"):
        await team.unwrap(pending)


async def test_request_on_a_denied_path_is_neither_counted_nor_withdrawn(team):
    pending = await team.defer()
    token = await create_token(team.node, PLANNER | {"kv/*": "deny"})
    assert await count_holdings(team, "alice", "requests", await create_token(team.node, PLANNER)) == 1
    assert await count_holdings(team, "alice", "requests", token) == 0
    with pytest.raises(PermissionDenied):
        await team.send(token, "update", f"sys/offboard/{team.entities['alice']}")
    assert await team.list_pending("bob") == [pending.accessor]


async def test_task_keeps_an_approval_that_the_person_gave_after_being_enabled_again(team):
    pending = await team.defer()
    await team.root(f"sys/offboard/{team.entities['bob']}")
    await team.root(f"identity/entity/id/{team.entities['bob']}", disabled=False)
    team.node.time += 1
    await team.add_person("bob", "approver")
    await team.approve(pending)
    await team.node.core.components.offboarding.revoke_holdings(team.entities["bob"])
    assert (await team.show(pending))["approved"]
