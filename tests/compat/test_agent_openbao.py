"""Our agent against an OpenBao server, and side by side with OpenBao's agent."""

import json
import stat
import sys
from pathlib import Path

import pytest
from support.harness.clients.agents import Application, agent_process
from support.harness.clients.sink_recipient import Recipient
from support.samples.agent_configs import INVALID
from support.servers.server import BINARY, running_dev
from support.suites.agent_suite import AgentSuite

pytestmark = pytest.mark.slow

BAO = Path(sys.executable).with_name("bao")


@pytest.fixture(scope="module")
def server():
    with running_dev(binary=BAO) as server:
        yield server


class TestAgainstOpenBao(AgentSuite):
    pass


@pytest.mark.parametrize("name", INVALID)
def test_invalid_configuration_is_rejected_by_both_agents(server, tmp_path, name):
    (tmp_path / "token").write_text(server.token)
    (tmp_path / "agent.hcl").write_text(INVALID[name][0])
    for binary in (BINARY, BAO):
        with agent_process(tmp_path / "agent.hcl", binary=binary, VAULT_ADDR=server.address) as agent:
            assert agent.wait() == 1, agent.log


@pytest.mark.parametrize("binary", [BINARY, BAO], ids=["ours", "openbao"])
def test_both_agents_write_the_same_sinks_and_files(server, tmp_path, binary):
    app, recipient = Application(server.address, server.token, tmp_path), Recipient(tmp_path / "dh")
    recipient.publish()
    app.put("a", "new")
    (tmp_path / "out").write_text("old")
    (tmp_path / "out").chmod(0o600)
    sinks = (
        app.sink("plain"),
        app.sink("wrapped", 'wrap_ttl = "5m"'),
        app.sink("encrypted", f'{recipient.settings(derive_key=True)}\n aad = "x"'),
    )
    template = app.template("out", app.value_of("a"), 'backup = true\n command = "cat out > ran"')
    with agent_process(
        app.configure(app.auto_auth("".join(sinks)), template), "-exit-after-auth", binary=binary
    ) as agent:
        assert agent.wait() == 0, agent.log
    assert recipient.decrypt(app.read("encrypted"), b"x", derive_key=True) == app.read("plain")
    fields = ["token", "accessor", "ttl", "creation_time", "creation_path", "wrapped_accessor"]
    assert list(json.loads(app.read("wrapped"))) == fields
    assert (app.read("out"), app.read("out.bak"), app.read("ran")) == ("new", "old", "new")
    assert [stat.S_IMODE((tmp_path / name).stat().st_mode) for name in ("plain", "out")] == [0o640, 0o600]
