"""A fake account server on loopback: the external system of `example_engine.py`."""

import asyncio

import msgspec
from support.servers.loopback import LoopbackServer

KEY = "s3cret"


class FakeAccounts(LoopbackServer):
    """Exchanges requests and responses as JSON lines over persistent connections."""

    def __init__(self):
        super().__init__(self._handle_commands)
        self.accounts = {}  # password and group, by name
        self.may_respond = asyncio.Event()
        self.may_respond.set()

    async def unused(self):
        """Wait until no client is connected."""
        async with asyncio.timeout(60):
            while self.connections:
                await asyncio.sleep(0.01)

    async def _handle_commands(self, reader, writer):
        while line := await reader.readline():
            response = {"error": self._execute(**msgspec.json.decode(line))}
            await self.may_respond.wait()
            writer.write(msgspec.json.encode(response) + b"\n")

    def _execute(self, key, do, name, password="", group=""):
        if key != KEY:
            return "wrong key"
        if do == "remove":
            self.accounts.pop(name, None)
        elif group == "people":
            self.accounts[name] = password, group
        else:
            return "no such group"
        return ""
