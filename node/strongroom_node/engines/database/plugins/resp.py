"""A minimal client for Redis's protocol, RESP2: https://redis.io/docs/latest/develop/reference/protocol-spec/."""

import asyncio
from typing import Final

from strongroom_node.sdk.errors import SystemUnreachable

REPLY_BYTES_MAX: Final = 16 << 20
"""Maximum size of a reply. `ACL USERS` with 100,000 generated names has about 7 MiB."""
NESTING_MAX: Final = 8
"""Maximum nesting depth of arrays in a reply. `ACL GETUSER` has three levels."""

_NOT_REDIS: Final = "the server's reply is not valid RESP (the Redis protocol); check host, port and tls"

Reply = str | int | list["Reply"] | None


class RedisError(Exception):
    """An error reply. Its text starts with a code such as `ERR` or `NOPERM`, and may quote the command."""

    @property
    def code(self) -> str:
        """Return the first word of the reply."""
        return str(self).partition(" ")[0]


def encode_command(*arguments: str) -> bytes:
    """Encode a command. Each argument has a length prefix, which prevents command injection."""
    encoded = [argument.encode() for argument in arguments]
    return b"*%d\r\n" % len(encoded) + b"".join(b"$%d\r\n%b\r\n" % (len(argument), argument) for argument in encoded)


class RedisConnection:
    """One connection, with one command in flight at a time."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._bytes_left = 0

    async def execute(self, *arguments: str) -> Reply:
        """Send a command and return its reply. Raises RedisError, OSError or SystemUnreachable."""
        if self._writer.is_closing():
            raise SystemUnreachable("the server closed the connection")
        self._writer.write(encode_command(*arguments))
        self._bytes_left = REPLY_BYTES_MAX
        try:
            return await self._read_reply(0)
        except asyncio.IncompleteReadError:
            raise SystemUnreachable("the server closed the connection") from None
        except ValueError, asyncio.LimitOverrunError:
            raise SystemUnreachable(_NOT_REDIS) from None

    async def _read_reply(self, depth: int) -> Reply:
        line = await self._reader.readuntil(b"\r\n")
        self._count_bytes(len(line))
        reply_type, text = line[:1], line[1:-2].decode(errors="replace")
        if reply_type == b"-" and not depth:
            raise RedisError(text)
        if reply_type == b"+":
            return text
        if reply_type not in {b":", b"$", b"*"} or depth > NESTING_MAX:
            raise SystemUnreachable(_NOT_REDIS)
        number = int(text)
        if reply_type == b":":
            return number
        if number < 0:
            return None
        if reply_type == b"*":
            return [await self._read_reply(depth + 1) for _ in range(number)]
        self._count_bytes(number)
        return (await self._reader.readexactly(number + 2))[:-2].decode(errors="replace")

    def _count_bytes(self, count: int) -> None:
        self._bytes_left -= count
        if self._bytes_left < 0:
            raise SystemUnreachable("the server's reply is too large")

    def close(self) -> None:
        """Close the connection immediately."""
        self._writer.transport.abort()
