"""Run commands as an operator does in one terminal."""

import re
import subprocess
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from support.harness.manual import Step, executed_blocks, matches_output

WAIT_SECONDS = 180
RETRY_INTERVAL_SECONDS = 0.5


def list_commands(output: str) -> list[str]:
    """Return the commands that `operator new-cluster` prints as the next steps."""
    return re.findall(r"(?m)^ {5}(.+)", output)


class Shell:
    """Runs commands in Bash, in the home directory. Exported variables stay for the next commands."""

    def __init__(self, home: Path | str, variables: Mapping[str, str], launcher: Sequence[str] = ()) -> None:
        self._variables = {"HOME": str(home), **variables}
        self._launcher = launcher

    def try_run(self, commands: str) -> tuple[int, str]:
        """Return the exit code, and both output streams as one text."""
        script = (
            f"cd; [ ! -e .exports ] || . ./.exports\n{commands}\n"
            "code=$?; cd; export -p > .exports.$$; mv .exports.$$ .exports; exit $code"
        )
        with tempfile.TemporaryFile("a+", errors="replace") as output:  # background processes would keep a pipe open
            code = subprocess.call(
                [*self._launcher, "bash", "-euo", "pipefail", "-c", script], env=self._variables, umask=0o022,
                stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            )  # fmt: skip
            output.seek(0)
            return code, output.read()

    def run(self, commands: str) -> str:
        """Return the output of commands that must succeed."""
        code, output = self.try_run(commands)
        print(f"{time.strftime('%X')} $ {commands}\n{output}", flush=True)
        assert code == 0, f"{commands}\nexited with {code}:\n{output}"
        return output

    def run_step(self, step: Step) -> None:
        output = self.run(step.commands)
        assert matches_output(step.output, output), output
        executed_blocks.add(step.source)

    def wait(self, command: str) -> None:
        """Repeat a command until it succeeds."""
        deadline = time.monotonic() + WAIT_SECONDS
        while (result := self.try_run(command))[0]:
            assert time.monotonic() < deadline, f"{command}: {result}"
            time.sleep(RETRY_INTERVAL_SECONDS)

    def wait_for_voters(self, count: int) -> None:
        self.wait(f'[ "$(strongroom operator raft list-peers | grep -c true)" = {count} ]')
