"""The agent as a process: flags, signals, exit codes and the modules that it imports."""

import json
import re
import signal
import sys

import pytest
from support.harness.clients.agents import agent_process
from support.servers.server import BINARY, free_port

pytestmark = pytest.mark.integration

ALLOWED_MODULES = re.compile(
    r"(strongroom_client|h11|msgspec|structlog|typing_extensions)(\..*)?|strongroom_cluster(\.network(\.tcp_ports)?)?"
    r"|strongroom_node(\.(agent|cli|config|gotemplate|hcl|process)(\..*)?|\.spelling|\.version"
    r"|\.sdk(\.parsing(\.(durations|sizes))?)?"
    r"|\.telemetry(\.(exposition|last_error|log|log_file|log_format|series|settings))?)?"
)
"""Each import is multiplied by the number of sidecars in a fleet."""
OPTIONAL_MODULES = re.compile(
    r"(_?attr|rich|pygments|greenlet|colorama|better_exceptions|twisted|org|apport.*|_.*|.*customize)(\..*)?"
)
"""What structlog, msgspec and Python's startup look for. The server's package installs none of them."""


def test_agent_handles_signals_and_writes_its_pid_file_and_log(app):
    app.put("a", "MARKED")
    blocks = app.template("out", app.value_of("a")), 'pid_file = "pid"', 'log_level = "error"'
    config = app.configure(*blocks, address=f"http://127.0.0.1:{free_port()}")
    flags = f"-address={app.address}", "-log-format=json", f"-log-file={app.directory}/"
    with agent_process(config.rename(config.with_name("a.hcl")), *flags, VAULT_LOG_LEVEL="debug") as agent:
        agent.wait_for(lambda: app.read("out") == "MARKED")
        assert int(app.read("pid")) == agent.process.pid
        app.configure(*blocks, app.template("added", "text"), name="a.hcl")
        agent.process.send_signal(signal.SIGUSR1)
        agent.process.send_signal(signal.SIGHUP)
        agent.wait_for(lambda: app.read("added") == "text")
        agent.process.terminate()
        assert agent.wait() == 0
    assert (app.read("out"), app.read("pid"), app.read("agent.log")) == ("MARKED", None, agent.log)
    events = [json.loads(line)["@message"] for line in agent.log.splitlines()]
    assert {"agent started", "logged in", "secret changed", "configuration reloaded", "agent stopped"} <= set(events)
    assert "MARKED" not in agent.log


def test_agent_starts_with_only_vault_addr_and_imports_few_modules(app):
    """The agent runs as `vault agent -config=.../agent.hcl`, with the server's address only in VAULT_ADDR."""
    (vault := app.directory / "vault").symlink_to(BINARY)
    app.put("a", "1")
    config = app.directory / "agent.hcl"
    config.write_text(app.auto_auth(app.sink()) + app.template("out", app.value_of("a")))
    with agent_process(config, binary=vault, VAULT_ADDR=app.address, PYTHONPROFILEIMPORTTIME="1") as agent:
        agent.wait_for(lambda: app.read("out") == "1" and app.read("token"))
        agent.process.send_signal(signal.SIGINT)
        assert agent.wait() == 0
    modules = set(re.findall(r"^import time: +\d+ \| +\d+ \| +(\S+)$", agent.log, re.MULTILINE))
    assert "strongroom_node.agent.renderer" in modules
    others = {name for name in modules if name.partition(".")[0] not in sys.stdlib_module_names}
    assert not {name for name in others if not ALLOWED_MODULES.fullmatch(name) and not OPTIONAL_MODULES.fullmatch(name)}


def test_the_child_gets_signals_and_is_stopped_with_the_agent(app):
    script = "trap 'echo usr2' USR2; trap 'echo term; exit 7' TERM; echo started $A; while :; do sleep 0.05; done"
    config = app.configure('env_template "A" { contents = "a" }', f'exec {{ command = ["sh", "-c", "{script}"] }}')
    with agent_process(config, "-log-level=error") as agent:
        agent.wait_for(lambda: agent.log == "started a\n")
        agent.process.send_signal(signal.SIGUSR2)
        agent.wait_for(lambda: "usr2" in agent.log)
        agent.process.terminate()
        assert agent.wait() == 0
    assert agent.log == "started a\nusr2\nterm\n"


@pytest.mark.parametrize(("contents", "code"), [("fine", 0), ('MARKED {{ index "MARKED" 99 }}', 1)])
def test_exit_after_auth_exits_with_0_on_success_and_1_on_a_template_error(app, contents, code):
    config = app.configure(app.template("out", contents), "template_config { exit_on_retry_failure = true }")
    with agent_process(config, "-exit-after-auth") as agent:
        assert agent.wait() == code
    assert app.read("out") == (None if code else contents)
    assert "Traceback" not in agent.log
