"""A chat message about a request names people as the CLI does, and tells approvers what to run."""

import pytest
from msgspec.structs import replace

from strongroom_node.webhooks.message import TEXT_CHARACTERS_MAX, format_text


@pytest.mark.parametrize(("prefix", "option"), [("", ""), ("a/", "-namespace=a/ ")])
async def test_message_has_the_login_names_and_the_commands_until_the_request_is_approved(team, tenant, prefix, option):
    team = tenant if prefix else team
    for name, entity_name in {"alice": "entity_04e49dc7", "bob": "entity_0000000b"}.items():
        await team.root(f"identity/entity/id/{team.entities[name]}", name=entity_name)
    log = team.node.core.components.node.event_log
    await log.start_recording()
    position = log.get_position()
    pending = await team.defer()
    await team.approve(pending)
    events = [entry.event for entry in log.read_after(position, 100) if entry.event.type.startswith("control-group/")]
    request, first, second = (format_text(event, "prod").splitlines() for event in events)
    commands = [
        f"Review: `strongroom approval show {option}{pending.accessor}`",
        f"Approve: `strongroom approval approve {option}{pending.accessor}`",
    ]
    assert "`requester: alice (entity_04e49dc7)`" in request
    assert [line for line in first if "entity_0000000b" in line] == ["`entity_display_name: bob (entity_0000000b)`"]
    assert request[-2:] == first[-2:] == commands
    assert set(commands).isdisjoint(second)

    long_fields = {f"field_{number}": "x" * 300 for number in range(8)}
    text = format_text(replace(events[0], metadata=events[0].metadata | long_fields), "prod")
    assert len(text) <= TEXT_CHARACTERS_MAX
    assert text.splitlines()[-2:] == commands
    assert "Approve:" not in format_text(replace(events[0], type="plugin/request"), "prod")
