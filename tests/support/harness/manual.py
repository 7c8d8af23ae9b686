"""Run the commands of a page of the manual, and compare their output with the page.

Every `sh` block is a step. A `text` block after it is its expected output, in which `...` matches anything and white
space is ignored. Only the ports are changed.
"""

import os
import re
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from support.servers.server import BINARY, clean_environment, free_port, running_dev

PROJECT = Path(__file__).resolve().parents[3]
TIMEOUT_SECONDS = 240
"""Reached only if a wait loop of the page never ends."""
SEPARATOR = "=== end of step ==="
PORT = re.compile(r"\b(82[0-3][01]|8250|5432)\b")


@dataclass(frozen=True, slots=True)
class Step:
    commands: str
    output: str = "..."


def read_steps(page: Path, heading: str = "") -> list[Step]:
    """Return the steps of a page in order, or only those between a heading and the next one."""
    content = page.read_text()
    if heading:
        content = re.split(r"(?m)^##+ ", content.partition(f"# {heading}\n")[2])[0]
    steps: list[Step] = []
    for language, text in re.findall(r"^```(\w*)\n(.*?)^```$", content, re.MULTILINE | re.DOTALL):
        if language == "sh":
            steps.append(Step(text))
        elif language == "text":
            steps[-1] = replace(steps[-1], output=text)
    assert steps, f"{page} {heading} has no commands"
    return steps


def run_steps(
    steps: Sequence[Step], directory: Path, environment: Mapping[str, str], ports: Mapping[str, int] | None = None
) -> None:
    """Run the steps in one shell, and fail if a command fails or its output differs from the page.

    `ports` maps printed ports to those of servers that already run. Every other port is replaced by a free one.
    """
    actual_ports = dict(ports or {})

    def replace_ports(text: str) -> str:
        return PORT.sub(lambda port: str(actual_ports.setdefault(port[0], free_port())), text)

    script = replace_ports("".join(f"{step.commands}echo '{SEPARATOR}'\n" for step in steps))
    environment = {**environment, "VAULT_DEV_LISTEN_ADDRESS": replace_ports("127.0.0.1:8200")}
    outputs = _run_script(script, directory, clean_environment(directory, environment)).split(SEPARATOR)
    for step, output in zip(steps, outputs[:-1], strict=True):
        assert matches_output(replace_ports(step.output), drop_progress(output)), f"{step.commands}printed:{output}"


def run_on_dev_server(steps: Sequence[Step], directory: Path) -> None:
    """Run the steps of a reference page, which assumes a running server and a root token."""
    with running_dev() as server:
        path = os.pathsep.join([str(BINARY.parent), os.environ["PATH"]])
        run_steps(steps, directory, {"PATH": path, "VAULT_ADDR": server.address, "VAULT_TOKEN": server.token})


def drop_progress(output: str) -> str:
    """Remove the progress lines of a command with steps. Their number depends on the machine's speed."""
    return re.sub(r"(?m)^Step \d+ of \d+: .*\n", "", output)


def matches_output(expected: str, output: str) -> bool:
    pattern = ".*".join(re.escape(part) for part in "".join(expected.split()).split("..."))
    return re.fullmatch(pattern, "".join(output.split())) is not None


def _run_script(script: str, directory: Path, environment: Mapping[str, str]) -> str:
    transcript = directory / "transcript.log"
    with transcript.open("wb") as output:
        shell = subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", script], cwd=directory, env=environment,
            stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True,
        )  # fmt: skip
    try:
        with suppress(subprocess.TimeoutExpired):
            shell.wait(TIMEOUT_SECONDS)
    finally:
        # The servers that the script started in the background are in the shell's process group.
        with suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()
    logs = "".join(f"\n--- {log.name}\n{log.read_text()[-3000:]}" for log in sorted(directory.glob("*.log")))
    assert shell.returncode == 0, logs
    return transcript.read_text()


def read_quick_start() -> tuple[str, Step]:
    """Return the README's install command, and the step that must then print the secret."""
    install, use = read_steps(PROJECT / "README.md")
    return install.commands, replace(use, output="... s3cret")


def list_anchors(document: Path) -> set[str]:
    headings = re.findall(r"^#+ (.+)$", document.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}
