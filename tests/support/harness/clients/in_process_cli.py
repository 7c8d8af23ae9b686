"""Run a command line in a thread, so that servers on this event loop can respond to it."""

import asyncio
import io
import json
import shlex
from dataclasses import dataclass

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams


@dataclass(frozen=True)
class CommandResult:
    code: int
    out: str
    err: str

    @property
    def json(self):
        return json.loads(self.out)


async def run_command(line: str, environment: dict[str, str], stdin: bytes = b"") -> CommandResult:
    """Run `strongroom` with the words of a line."""
    out, err = io.StringIO(), io.StringIO()
    code = await asyncio.to_thread(run, shlex.split(line), environment, Streams(io.BytesIO(stdin), out, err))
    return CommandResult(code, out.getvalue(), err.getvalue())
