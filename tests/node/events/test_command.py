"""`events subscribe` prints each event once, across disconnects."""

import asyncio
import json

from support.harness.clients.in_process_cli import run_command
from support.harness.polling import wait_until

from strongroom_node.cli.commands import events


async def test_command_resumes_after_a_disconnect_and_fails_when_events_are_lost(node, monkeypatch, tmp_path):
    monkeypatch.setattr(events, "RETRY_DELAY_SECONDS", 0.01)
    feed = node.core.components.event_feed
    environment = {"VAULT_ADDR": node.address, "VAULT_TOKEN": "root", "HOME": str(tmp_path)}
    await node.log.start_recording()
    line = f"events subscribe -after={node.log.get_position()} -filter='data_path contains app' kv*"
    await node.put("app0")
    command = asyncio.create_task(run_command(line, environment))
    for name in ("noise", "app1", "app2"):
        await wait_until(lambda: node.is_subscriber_idle() or command.done())
        feed.terminate_all("a test ended it")
        await node.put(name)
    await wait_until(lambda: node.is_subscriber_idle() or command.done())
    await node.log.stop_recording()
    result = await command
    paths = [json.loads(line)["data"]["event"]["metadata"]["path"] for line in result.out.splitlines()]
    assert paths == [f"secret/data/app{number}" for number in range(3)]
    assert (result.code, result.err.count("a test ended it")) == (2, 3)
    assert "The subscription has ended: the events after this position are not available" in result.err


async def test_command_reports_a_rejected_subscription(node, tmp_path):
    environment = {"VAULT_ADDR": node.address, "VAULT_TOKEN": "root", "HOME": str(tmp_path)}
    result = await run_command("events subscribe -filter='a == b' kv*", environment)
    assert (result.code, "invalid filter: unknown field 'a'" in result.err) == (2, True)
