"""Run the CLI against a server process, as an operator does. The CLI runs in this process, which is cheaper."""

import io
import json
import re
import subprocess
import time
import urllib.request
from collections.abc import Callable

from support.servers.server import POLL_SECONDS, START_SECONDS_MAX, Server, clean_environment, exits_within

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams


class Operator:
    """Runs `strongroom ...` against one server; `token` is the root token once there is one."""

    def __init__(self, server: Server, token: str = "") -> None:
        self.server = server
        self.token = token

    def run(self, *arguments: str, status: int = 0) -> str:
        """Run a command, and return its stdout and stderr. An unexpected exit status fails the test."""
        done = self._run(*arguments)
        message = f"{' '.join(arguments)}: {done.returncode}\n{done.stdout}{done.stderr}\n{self.server.log[-2000:]}"
        assert done.returncode == status, message
        return done.stdout + done.stderr

    def table(self, *arguments: str, status: int = 0) -> dict[str, str]:
        """Run a command, and return the rows of its table."""
        rows = (re.split(r" {2,}", line, maxsplit=1) for line in self.run(*arguments, status=status).splitlines())
        return {row[0]: row[1] for row in rows if len(row) == 2}

    def init(self, *arguments: str) -> dict:
        init_response = json.loads(self.run("operator", "init", "-format=json", *arguments))
        self.token = init_response["root_token"]
        return init_response

    def status(self) -> dict:
        """Return the seal status over HTTP."""
        with urllib.request.urlopen(f"{self.server.address}/v1/sys/seal-status", timeout=60) as response:
            return json.load(response)

    def wait_until_unsealed(self) -> None:
        self.wait_until(lambda: not self.status()["sealed"])

    def wait_until(self, is_so: Callable[[], bool]) -> None:
        deadline = time.monotonic() + START_SECONDS_MAX
        while time.monotonic() < deadline and not exits_within(self.server.process, POLL_SECONDS):
            if is_so():
                return
        raise AssertionError(self.server.log[-3000:])

    def _run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        environment = {"VAULT_ADDR": self.server.address} | ({"VAULT_TOKEN": self.token} if self.token else {})
        out, err = io.StringIO(), io.StringIO()
        status = run(arguments, clean_environment(self.server.home, environment), Streams(io.BytesIO(), out, err))
        return subprocess.CompletedProcess(arguments, status, out.getvalue(), err.getvalue())
