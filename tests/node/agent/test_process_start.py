"""Signals and shutdowns that reach the agent when a program runs, but asyncio has not returned its process yet."""

import asyncio
import json
import os
import signal
import subprocess

import pytest
from support.harness.clients.agents import running_agent
from support.harness.polling import wait_for

from strongroom_node.process.tree.control import ProcessTree

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("log")]

VARIABLE = 'env_template "A" { contents = "a" }'


def build_command(app, script):
    return json.dumps(["sh", "-c", f"cd {app.directory}; {script}"])


@pytest.fixture
def during_start(app, monkeypatch):
    """Return a function that sets what happens inside `Popen`, once the program has written the file `ready`."""

    def set_action(action):
        popen = subprocess.Popen

        def start_slowly(*arguments, **options):
            process = popen(*arguments, **options)
            wait_for(lambda: app.read("ready"))
            action()
            return process

        monkeypatch.setattr(subprocess, "Popen", start_slowly)

    return set_action


@pytest.mark.parametrize("name", ["USR1", "USR2", "WINCH", "TERM"])
async def test_signal_during_the_start_reaches_the_program_of_exec(app, monkeypatch, name):
    script = f"trap 'echo {name} > received; exit 0' {name}; echo > ready; while :; do sleep 0.05; done"
    async with running_agent(app.configure(VARIABLE, f"exec {{ command = {build_command(app, script)} }}")) as agent:
        number = signal.Signals[f"SIG{name}"]
        wait_for_start = ProcessTree.wait_for_start

        async def start_slowly(tree):
            wait_for(lambda: app.read("ready"))
            if name == "TERM":
                agent.agent.stop()
            else:
                agent.agent.supervisor.forward_signal(number)
            return await wait_for_start(tree)

        monkeypatch.setattr(ProcessTree, "wait_for_start", start_slowly)
        assert await agent.task == 0
    assert app.read("received") == f"{name}\n"


async def test_shutdown_during_the_start_of_a_template_command_kills_its_descendants(app, during_start):
    os.mkfifo(app.directory / "pipe")
    command = build_command(app, "(echo > ready; sleep 20; echo survived) > pipe & wait")
    template = (
        f'template {{\n contents = "a"\n destination = "{app.directory}/out"\n exec {{ command = {command} }}\n}}'
    )
    async with running_agent(app.configure(template)) as agent:
        during_start(agent.agent.stop)
        assert await asyncio.to_thread((app.directory / "pipe").read_text) == ""
