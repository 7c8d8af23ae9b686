"""The child process of `exec`: when it starts, restarts and stops, and what the agent exits with."""

import asyncio
import json
import os
import signal

import pytest
from support.harness.clients.agents import running_agent
from support.harness.clocks import ManualClock

from strongroom_node.agent.errors import AgentFailed

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("log")]

LOOP = 'echo "start $INHERITED $VALUE" >> events; while :; do sleep 0.05; done'


def configure(app, script: str, more: str = ""):
    app.put("a", "MARKED-0")
    command = json.dumps(["sh", "-c", f"cd {app.directory}; echo $$ > pid; {script}"])
    variable = f'env_template "VALUE" {{ contents = {json.dumps(app.value_of("a"))} }}'
    return app.configure(variable, f"exec {{\n command = {command}\n {more}\n}}")


def list_events(app) -> list[str]:
    return (app.read("events") or "").splitlines()


async def test_ten_changes_within_a_second_cause_one_restart(app):
    # Not SIGHUP: under `nohup` the shell would inherit it as ignored, and could not trap it.
    config = configure(app, f"trap 'echo stop >> events; exit 9' USR2; {LOOP}", 'restart_stop_signal = "SIGUSR2"')
    clock = ManualClock()
    async with running_agent(config, clock, INHERITED="yes") as agent:
        await clock.skip(0.1)
        await agent.wait_for(lambda: list_events(app) == ["start yes MARKED-0"])
        for number in range(1, 11):
            app.put("a", f"MARKED-{number}")
            await clock.skip(0.1)
            await agent.wait_for(lambda: agent.metric("template.rendered") == number + 1)
        assert agent.metric("exec.restart") == 0
        await clock.skip(2)
        await agent.wait_for(lambda: list_events(app)[1:] == ["stop", "start yes MARKED-10"])
    assert list_events(app)[3:] == ["stop"]  # and the agent exited with 0, although the child did with 9


@pytest.mark.parametrize("setting", ["", "template_config { exit_on_retry_failure = true }", "exit_after_auth = true"])
async def test_child_keeps_its_variable_while_the_key_is_missing(app, setting):
    clock = ManualClock()
    config = configure(app, LOOP)
    config.write_text(f"{config.read_text()}\n{setting}")
    async with running_agent(config, clock) as agent:
        await agent.wait_for(lambda: list_events(app), step=0.05)
        app.write(f"secret/data/{app.name}/a", data={"other": "MARKED"})
        await agent.wait_for(lambda: agent.metric("template.failure"), step=0.05)
        clock.advance(60)
        app.put("a", "MARKED-1")
        await agent.wait_for(lambda: len(list_events(app)) > 1, step=0.05)
        assert (list_events(app), agent.metric("exec.restart")) == (["start  MARKED-0", "start  MARKED-1"], 1)


async def test_a_child_that_ignores_the_stop_signal_is_killed_after_thirty_seconds(app):
    clock = ManualClock()
    async with running_agent(configure(app, f"trap '' TERM; {LOOP}"), clock) as agent:
        await agent.wait_for(lambda: list_events(app), step=0.05)
        app.put("a", "MARKED-1")
        for seconds in (0.1, 2, 30):
            await clock.skip(seconds)
        await agent.wait_for(lambda: len(list_events(app)) == 2)
        agent.agent.stop()
        await clock.skip(30)
        assert await agent.task == 0
    with pytest.raises(ProcessLookupError):
        os.kill(int(app.read("pid")), 0)


async def test_child_keeps_running_and_receives_signals_if_restart_on_secret_changes_is_never(app):
    config = configure(app, f"trap 'echo usr1 >> events' USR1; {LOOP}", 'restart_on_secret_changes = "never"')
    clock = ManualClock()
    async with running_agent(config, clock) as agent:
        await agent.wait_for(lambda: list_events(app), step=0.05)
        app.put("a", "MARKED-1")
        await agent.wait_for(lambda: agent.metric("template.rendered") == 2, step=0.05)
        clock.advance(60)
        await asyncio.sleep(0)
        agent.agent.supervisor.forward_signal(signal.SIGUSR1)
        await agent.wait_for(lambda: list_events(app) == ["start  MARKED-0", "usr1"])
        assert agent.metric("exec.restart") == 0


@pytest.mark.parametrize(("script", "code"), [("exit 0", 0), ("exit 7", 7), ("kill -KILL $$", 255)])
async def test_the_agent_exits_with_the_code_of_the_child(app, script, code):
    config = configure(app, f"echo $VALUE; {script}", f'child_process_stdout = "{app.directory}/stdout"')
    async with running_agent(config) as agent:
        assert await agent.task == code
    assert app.read("stdout") == "MARKED-0\n"


async def test_child_process_starts_only_after_every_environment_variable_is_rendered(app):
    config = configure(app, 'echo "$VALUE $LATE" > events')
    config.write_text(f'{config.read_text()}\nenv_template "LATE" {{ contents = {json.dumps(app.value_of("late"))} }}')
    async with running_agent(config) as agent:
        await agent.wait_for(lambda: agent.metric("template.rendered") == 1 and agent.metric("template.stale") == 1)
        app.put("late", "1")
        assert await agent.task == 0
    assert list_events(app) == ["MARKED-0 1"]


async def test_a_missing_program_is_an_error(app):
    config = app.configure('env_template "A" { contents = "MARKED" }', 'exec { command = ["/no/such/program"] }')
    async with running_agent(config) as agent:
        with pytest.raises(AgentFailed, match="/no/such/program: No such file"):
            await agent.task


@pytest.mark.parametrize("command", ["'{}' --serve", "true && '{}' --serve; echo after", "{}"])
async def test_command_string_runs_in_a_shell_unless_it_names_a_program(app, command):
    program = app.directory / "my app"
    traps = "trap 'echo usr1 >> events' USR1; trap 'sleep 0.1; echo stop >> events; exit' TERM"
    program.write_text(f"#!/bin/sh\ncd {app.directory}; {traps}; echo start >> events; while :; do sleep 0.05; done")
    program.chmod(0o700)
    config = app.configure('env_template "A" { contents = "a" }', f'exec {{ command = ["{command.format(program)}"] }}')
    async with running_agent(config) as agent:
        await agent.wait_for(lambda: list_events(app))
        agent.agent.supervisor.forward_signal(signal.SIGUSR1)
        await agent.wait_for(lambda: list_events(app) == ["start", "usr1"])
    assert list_events(app) == ["start", "usr1", "stop"]


async def test_restart_and_shutdown_end_the_descendants_of_the_child(app):
    config = configure(app, "(setsid sleep 600 & echo $! >> events); sleep 600")
    clock = ManualClock()
    async with running_agent(config, clock) as agent:
        await agent.wait_for(lambda: list_events(app), step=0.05)
        app.put("a", "MARKED-1")
        await agent.wait_for(lambda: len(list_events(app)) == 2, step=0.1)
        with pytest.raises(ProcessLookupError):
            os.kill(int(list_events(app)[0]), 0)
    with pytest.raises(ProcessLookupError):
        os.kill(int(list_events(app)[1]), 0)


async def test_job_that_the_child_awaits_completes_during_a_stop(app):
    config = configure(app, "trap exit TERM; sh -c 'echo start; sleep 3; echo done' >> events")
    async with running_agent(config) as agent:
        await agent.wait_for(lambda: list_events(app))
    assert list_events(app) == ["start", "done"]
