"""Counting approvals reads each membership once, and agrees with the groups that a request of the approver has."""

import random

import pytest
from msgspec.structs import replace

from strongroom_node.core.approvals.membership import index_members
from strongroom_node.core.approvals.records import Participant
from strongroom_node.identity import groups
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.concurrency import pacing


def count_calls(monkeypatch, owner, name):
    calls, function = [], getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *arguments: calls.append(arguments) or function(*arguments))
    return calls


@pytest.mark.parametrize("seed", range(3))
async def test_index_of_members_equals_the_resolved_groups_of_each_entity(team, tenant, seed):
    rng, entities, group_ids = random.Random(seed), [], []
    for depth, people in enumerate((team, tenant)):
        entities += [(depth, entity_id) for entity_id in people.entities.values()]
        for _ in range(8):
            members = {
                "member_entity_ids": [entity_id for _, entity_id in rng.sample(entities, rng.randrange(3))],
                "member_group_ids": rng.sample(group_ids, min(len(group_ids), rng.randrange(3))),
            }
            group_ids.append((await people.root("identity/group", **members)).data["id"])
    await team.root("identity/entity/name/carol", disabled=True)
    (alias,) = (await team.send("root", "read", "identity/entity/name/eve")).data["aliases"]
    await team.send("root", "delete", f"identity/entity-alias/id/{alias['id']}")
    await team.root("identity/entity/merge", from_entity_ids=[team.entities["eve"]], to_entity_id=team.entities["bob"])
    descendants = team.node.core.components.descendants
    stores = [team.node.core.components.identity, descendants.open(descendants.locate("a/x")[0]).identity]
    index = index_members(stores, entities)
    for number, (depth, entity_id) in enumerate(entities):
        resolved = stores[depth].resolve(entity_id)
        resolved = resolved if depth else stores[1].resolve_guest(resolved)
        expected = {group.id for group in resolved.context.groups} if resolved.is_active else set()
        assert {group_id for group_id, bits in index.items() if bits >> number & 1} == expected


async def test_group_id_of_an_ancestor_namespace_in_a_tenants_factor_has_no_members(team, tenant):
    group_id = (await team.send("root", "read", "identity/group/name/security")).data["id"]
    await tenant.policy("gated", tenant.build_rule(group=group_id).replace("group_names", "group_ids"))
    await team.policy("approver", 'path "a/sys/control-group/authorize" { capabilities = ["update"] }')
    assert not await tenant.approve(await tenant.defer(), team.tokens["bob"], team.tokens["carol"])


async def test_describing_a_request_reads_each_group_once_however_many_approvals_it_has(team, monkeypatch):
    entity_ids = [(await team.root("identity/entity")).data["id"] for _ in range(20)]
    group_id = (await team.root("identity/group", member_entity_ids=entity_ids)).data["id"]
    await team.root("identity/group/name/security", member_group_ids=[group_id])
    wrap_info, store = await team.defer(), team.node.core.components.approvals.store
    pending = store.find_by_accessor(wrap_info.accessor)
    factors = tuple(replace(pending.factors[0], name=str(number)) for number in range(50))
    authorizations = tuple(Participant(entity_id, "", "", 0.0) for entity_id in entity_ids)
    with store.view.transaction() as tx:
        store.put_in_transaction(tx, replace(pending, factors=factors, authorizations=authorizations))
    await tx.commit()
    name_lookups = count_calls(monkeypatch, IdentityStore, "get_group_by_name")
    parent_lookups = count_calls(monkeypatch, groups, "list_parents")
    view = await team.show(wrap_info)
    assert ({factor["approved_by"] for factor in view["factors"]}, len(view["authorizations"])) == ({20}, 20)
    assert (len(name_lookups), len(parent_lookups)) == (50, 2)


async def test_listing_yields_to_the_event_loop_after_each_slow_request(team, monkeypatch):
    for _ in range(3):
        await team.defer()
    monkeypatch.setattr(pacing, "SLICE_SECONDS", 0.0)
    yields = count_calls(monkeypatch, pacing.asyncio, "sleep")
    assert len(await team.list_pending("bob")) == 3
    assert yields.count((0,)) >= 3
