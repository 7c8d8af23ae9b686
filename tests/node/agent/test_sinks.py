"""Sinks hold the token in plain text, wrapped or encrypted."""

import json
import stat

import pytest
from support.harness.clients.agents import running_agent
from support.harness.clients.sink_recipient import Recipient

from strongroom_node.agent.errors import AgentFailed

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("log")]


async def run_once(app, auto_auth, **environ):
    async with running_agent(app.configure(auto_auth, "exit_after_auth = true"), **environ) as agent:
        assert await agent.task == 0


async def test_token_is_written_to_each_sink_with_the_file_mode_of_the_sink(app):
    await run_once(app, app.auto_auth(app.sink("one") + app.sink("two", file="mode = 0600")))
    assert app.read("one") == app.read("two")
    assert app.name in app.write("auth/token/lookup", token=app.read("one"))["policies"]
    assert [stat.S_IMODE((app.directory / name).stat().st_mode) for name in ("one", "two")] == [0o640, 0o600]


async def test_sink_with_wrap_ttl_holds_a_wrapped_token(app):
    await run_once(app, app.auto_auth(app.sink("plain") + app.sink("wrapped", 'wrap_ttl = "5m"')))
    wrap_info = json.loads(app.read("wrapped"))
    assert (wrap_info["ttl"], wrap_info["creation_path"]) == (300, "sys/wrapping/wrap")
    assert app.write("sys/wrapping/unwrap", token=wrap_info["token"]) == {"token": app.read("plain")}


async def test_auth_method_with_wrap_ttl_writes_a_wrapped_login_response(app):
    await run_once(app, app.auto_auth(app.sink(), method='wrap_ttl = "5m"'))
    wrap_info = json.loads(app.read("token"))
    assert wrap_info["creation_path"] == f"auth/{app.name}/login"
    assert app.name in app.write("sys/wrapping/unwrap", token=wrap_info["token"])["auth"]["policies"]


@pytest.mark.parametrize("derive_key", [False, True])
async def test_an_encrypted_sink_waits_for_the_public_key(app, derive_key):
    recipient = Recipient(app.directory / "dh")
    settings = f'{recipient.settings(derive_key=derive_key)}\n aad_env_var = "AAD"'
    config = app.configure(app.auto_auth(app.sink("plain") + app.sink("encrypted", settings)), "exit_after_auth = true")
    async with running_agent(config, AAD="MARKED") as agent:
        await agent.wait_for(lambda: agent.metric("sink.failure") == 1)
        recipient.path.write_text('{"curve25519_public_key": "short"}')
        await agent.wait_for(lambda: agent.metric("sink.failure") >= 2)
        assert app.read("encrypted") is None
        recipient.publish()
        assert await agent.task == 0
    assert recipient.decrypt(app.read("encrypted"), b"MARKED", derive_key=derive_key) == app.read("plain")


async def test_a_missing_directory_stops_the_agent_before_it_reads_its_credentials(app):
    with pytest.raises(AgentFailed, match="does not exist"):
        await run_once(app, app.auto_auth(app.sink("none/token"), config=""))
    assert app.read("secret-id")
