"""Only the requester and possible approvers receive the events of a request, even once the request is gone."""

import pytest
from msgspec.structs import replace

from strongroom_node.core.approvals import audience
from strongroom_node.events.event import encode_event
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.system.events.access import TokenEventAccess

WILDCARD = 'path "*" { capabilities = ["read", "list", "subscribe"]\n subscribe_event_types = ["*"] }\n'
SUBSCRIBE = WILDCARD + WILDCARD.replace("*", audience.EVENT_PATH, 1)


async def record_withdrawn_request(team, requester):
    log = team.node.core.components.node.event_log
    await log.start_recording()
    position = log.get_position()
    pending = await team.defer(requester)
    await team.send(requester, "update", "sys/control-group/deny", accessor=pending.accessor)
    events = [entry.event for entry in log.read_after(position, 100) if entry.event.type.startswith("control-group/")]
    assert len(events) == 2
    return events


def count_visible(team, name, events):
    descendants = team.node.core.components.descendants
    components = descendants.open(descendants.locate(team.prefix + "x")[0])
    request = Request(Operation.READ, "sys/events/subscribe/*", token=team.tokens.get(name, name))
    request.resolved_namespace = components.namespace
    return sum(map(TokenEventAccess(components.descendants, request).authorize(), events))


@pytest.mark.parametrize("namespace", ["root", "tenant"])
async def test_subscriber_without_a_role_in_a_request_does_not_receive_its_events(team, tenant, namespace):
    team = tenant if namespace == "tenant" else team
    events = await record_withdrawn_request(team, "alice")
    await team.policy("subscriber", SUBSCRIBE)
    # Alice has a new token, Carol is a member without the capability, and Eve has the capability but is no member.
    for name, policy in {"alice": "default", "bob": "approver", "carol": "default", "eve": "approver"}.items():
        await team.add_person(name, "subscriber", policy)
    counts = {name: count_visible(team, name, events) for name in ("alice", "bob", "carol", "eve", "root")}
    assert counts == {"alice": 2, "bob": 2, "carol": 0, "eve": 0, "root": 2}
    assert count_visible(team, "bob", [replace(events[0], audience=())]) == 0  # as an older node writes it
    await team.set_members("eve")
    assert (count_visible(team, "bob", events), count_visible(team, "eve", events)) == (0, 2)


async def test_token_without_an_entity_receives_only_the_events_of_its_own_requests(team):
    await team.policy("subscriber", SUBSCRIBE)
    requester, other = [await team.node.token("gated", "subscriber") for _ in range(2)]
    events = await record_withdrawn_request(team, requester)
    assert (count_visible(team, requester, events), count_visible(team, other, events)) == (2, 0)


@pytest.mark.parametrize(("policy", "count"), [(SUBSCRIBE, 2), (WILDCARD, 0)], ids=["exact path", "wildcard"])
async def test_notifier_receives_all_events_only_with_sudo_on_their_exact_path(team, policy, count):
    await team.policy("notifier", policy.replace('"read"', '"read", "sudo"'))
    token = (await team.root("auth/token/create", policies=["notifier"], no_default_policy=True)).auth.client_token
    assert count_visible(team, token, await record_withdrawn_request(team, "alice")) == count


async def test_audience_of_many_groups_does_not_enlarge_an_event_beyond_its_limit(team):
    names = [f"g{number}" for number in range(audience.GROUPS_MAX * 2)]
    for name in names:
        await team.set_members(group=name)
    await team.policy("gated", team.build_rule().replace('["security"]', str(names).replace("'", '"')))
    assert len(encode_event((await record_withdrawn_request(team, "alice"))[0])) < 4096
