"""Run the commands of a page of the manual, and compare their output with the page.

Every `sh` block is a step. A `text` block after it is its expected output, in which `...` matches anything and white
space is ignored. A `console` block has both: its commands follow `$ `. Only the ports are changed, unless a test
substitutes a placeholder or an external host.
"""

import os
import re
import shlex
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Self

from markdown_it import MarkdownIt
from support.servers.server import BINARY, clean_environment, free_port, running_dev

PROJECT = Path(__file__).resolve().parents[3]
TIMEOUT_SECONDS = 480
"""Reached only if a wait loop of the page never ends."""
SEPARATOR = "=== end of step ==="
UNKNOWN_FIELD_WARNING = "ignored these unrecognized parameters"
PORT = re.compile(r"\b(82[0-3][01]|8250|5432)\b")


@dataclass(frozen=True, slots=True)
class Block:
    """A code block of a page. An indented one has the language None."""

    page: Path
    line: int
    heading: str
    language: str | None
    text: str

    def __str__(self) -> str:
        return f"{self.page.relative_to(PROJECT)}:{self.line}"


@dataclass(frozen=True, slots=True)
class Step:
    commands: str
    output: str = "..."
    source: Block | None = field(default=None, compare=False, repr=False)

    def substitute(self, replacements: Mapping[str, object]) -> Self:
        """Replace placeholders and external hosts. Each must occur, so that no edited host is contacted."""
        commands = self.commands
        for old, new in replacements.items():
            assert old in commands, f"{old!r} is not in:\n{commands}"
            commands = commands.replace(old, str(new))
        return replace(self, commands=commands)

    def expect(self, output: str) -> Self:
        """Require an output that the page does not show."""
        assert self.output == "...", f"the page shows the output of:\n{self.commands}"
        return replace(self, output=output)

    def match_only(self, *parts: str) -> Self:
        """Require only these parts of the page's output, whose other parts are sample values such as times."""
        output = "...".join(["", *parts, ""])
        assert matches_output(output, self.output), f"the page does not show {parts}"
        return replace(self, output=output)

    def type_at_prompt(self, command_end: str, *secrets: str) -> Self:
        """Run one command on a terminal, once for each secret. A secret is a shell word, such as `"$(cat key)"`."""
        (line,) = re.findall(rf"(?m)^(.*{re.escape(command_end)})(?: +#.*)?$", self.commands)
        runs = "".join(
            f": > terminal.log\n(until grep -qE 'hidden|Script done' terminal.log; do sleep 0.2; done; echo {secret}) |"
            f" script -qefc {shlex.quote(line)} terminal.log\n"
            for secret in secrets
        )
        return replace(self, commands=re.sub(rf"(?m)^{re.escape(line)}(?: +#.*)?\n", lambda _: runs, self.commands))


executed_blocks: set[Block | None] = set()
"""The sources of the steps that have succeeded in the current test. `pytest_plugins/examples.py` checks them."""


def list_pages() -> list[Path]:
    """Return the README and the pages of the manual. The runbooks have their own tests in `tests/deploy`."""
    return [PROJECT / "README.md", *sorted((PROJECT / "docs").rglob("*.md"))]


def read_blocks(page: Path) -> list[Block]:
    """Return the code blocks of a page in order, including those in lists."""
    tokens = MarkdownIt("commonmark").disable("inline").parse(page.read_text())
    blocks = []
    heading = ""
    for index, token in enumerate(tokens):
        if token.type == "heading_open":
            heading = tokens[index + 1].content
        elif token.type in {"fence", "code_block"}:
            language = token.info if token.type == "fence" else None
            blocks.append(Block(page.resolve(), token.map[0] + 1, heading, language, token.content))
    return blocks


def read_steps(page: Path, heading: str = "") -> list[Step]:
    """Return the `sh` steps of a page in order, or only those between a heading and the next one."""
    steps: list[Step] = []
    for block in read_blocks(page):
        if heading and block.heading != heading:
            continue
        if block.language == "sh":
            steps.append(Step(block.text, source=block))
        elif block.language == "text" and steps:
            steps[-1] = replace(steps[-1], output=block.text)
    assert steps, f"{page} {heading} has no commands"
    return steps


def find_step(page: Path, fragment: str) -> Step:
    """Return the only example of a page whose commands contain the fragment. That of a `python` block is its code."""
    blocks = read_blocks(page)
    steps = [_parse_console(block) for block in blocks if block.language == "console"]
    steps += [Step(block.text, source=block) for block in blocks if block.language == "python"]
    if any(block.language == "sh" for block in blocks):
        steps += read_steps(page)
    matches = [step for step in steps if fragment in step.commands]
    assert len(matches) == 1, f"{len(matches)} examples of {page} contain {fragment!r}"
    return matches[0]


def _parse_console(block: Block) -> Step:
    command = re.compile(r"(?m)^\$ (.*\n)")
    return Step("".join(command.findall(block.text)), command.sub("", block.text) or "...", block)


def run_steps(
    steps: Sequence[Step], directory: Path, environment: Mapping[str, str], ports: Mapping[str, int] | None = None
) -> list[str]:
    """Run the steps in one shell, and return the output of each. Fail if it differs from the page, or a command fails.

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
        assert UNKNOWN_FIELD_WARNING not in output or UNKNOWN_FIELD_WARNING in step.output, f"{step.commands}{output}"
    executed_blocks.update(step.source for step in steps)
    return outputs[:-1]


def run_on_dev_server(
    steps: Sequence[Step],
    directory: Path,
    environment: Mapping[str, str] | None = None,
    ports: Mapping[str, int] | None = None,
    configuration: Path | None = None,
) -> list[str]:
    """Run the steps of a reference page, which assumes a running server and a root token.

    Both the server and the shell get the variables of `environment`.
    """
    with running_dev(environment, configuration=configuration) as server:
        path = os.pathsep.join([str(BINARY.parent), os.environ["PATH"]])
        variables = {"PATH": path, **(environment or {}), "VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}
        return run_steps(steps, directory, variables, ports)


def read_printed_field(output: str, name: str) -> str:
    """Return a field's value in the last table of a step's output that has it."""
    return re.findall(rf"(?m)^{re.escape(name)} +(\S+)", output)[-1]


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
    (step,) = read_steps(PROJECT / "README.md")
    install, *use = step.commands.splitlines(keepends=True)
    return install, Step("".join(use), "... s3cret", step.source)


def list_anchors(document: Path) -> set[str]:
    headings = re.findall(r"^#+ (.+)$", document.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}
