"""A secrets engine that makes accounts in another system: the example to begin with.

It has two kinds of records, a leased credential, and a connection that it lets go. A real one lies in a folder of
`engines/`, with a module for each group of paths, and speaks TLS to its server.
"""

import asyncio
from typing import Final

import msgspec

from strongroom_node.sdk.engine import Engine, EngineType, MountContext, SecretType
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable
from strongroom_node.sdk.fields import Duration, Int, Text
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.records import Records, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret
from strongroom_storage.crypto.entropy import random_base62

ANSWER_SECONDS: Final = 5.0
"""How long the server may take for an answer."""


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Where the server is, and the key that it wants."""

    host: str = ""
    port: int = 0
    key: str = ""

    def __repr__(self) -> str:
        """Without the key."""
        return f"<Config {self.host}:{self.port}>"


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What accounts are made with."""

    group: str = ""
    ttl: float = 0.0


class Answer(msgspec.Struct):
    """The server's answer: why it refused, or nothing."""

    error: str


CONFIG: Final = Records("config", Config)
ROLES: Final = Records("role/", Role)


class ExampleEngine(Engine):
    """Keeps one connection to the server, and asks one question at a time."""

    def __init__(self, context: MountContext) -> None:
        """Nothing is connected before there is a question."""
        super().__init__(context)
        self._turn = asyncio.Lock()
        self._connected: tuple[Config, asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._is_closed = False

    async def ask(self, do: str, **account: str) -> None:
        """Have the server do something. Raises BadRequest if it refuses, SystemUnreachable if it does not answer in time."""
        config = CONFIG.get(self.view)
        if config is None:
            raise BadRequest("config is missing")
        question = msgspec.json.encode({"key": config.key, "do": do, **account}) + b"\n"
        with self.system.connection().asking(do):
            async with asyncio.timeout(ANSWER_SECONDS), self._turn:
                error = (await self._answer(config, question)).error
            if error == "wrong key":
                raise SystemRejected(error)
        if error:
            raise BadRequest(f"the server refused: {error}")

    async def _answer(self, config: Config, question: bytes) -> Answer:
        is_answered = False
        try:
            reader, writer = await self._connection(config)
            writer.write(question)
            answer = msgspec.json.decode(await reader.readline(), type=Answer)
            is_answered = True
        except ValueError:
            raise SystemUnreachable("it sent no answer") from None
        finally:
            if self._is_closed or not is_answered:  # a late answer would be taken for that to the next question
                self._disconnect()
        return answer

    async def _connection(self, config: Config) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if self._connected is None or self._connected[0] != config or self._connected[1].at_eof():
            self._disconnect()
            self._connected = config, *await asyncio.open_connection(config.host, config.port)
        return self._connected[1:]

    def _disconnect(self) -> None:
        if self._connected is not None:
            self._connected[2].close()
            self._connected = None

    async def close(self) -> None:
        """Disconnect after the question that is being answered; later ones disconnect themselves."""
        self._is_closed = True
        async with self._turn:
            self._disconnect()


def _config(before: Config | None, request: Request) -> Config:
    config = apply_request_fields(before or Config(), request)
    if not (config.host and 0 < config.port < 1 << 16):
        raise BadRequest("host and port are needed")
    return config


async def _configure(engine: ExampleEngine, request: Request) -> Response | None:
    await CONFIG.change(engine, request, _config)
    await engine.system.retry_removals()
    return None


async def _give(engine: ExampleEngine, request: Request) -> Response | None:
    role = ROLES.find(engine, request)
    if role is None:
        raise BadRequest("unknown role")
    engine.system.connection().require()
    username, password = f"v-{random_base62(20)}", random_base62(32)
    secret = Secret(ACCOUNT.name, ttl=role.ttl, renewable=False, internal={"username": username})
    intent = engine.system.intend(request, secret, wait_seconds=ANSWER_SECONDS, again_seconds=60)
    await intent.begin()
    await intent.check()
    await engine.ask("add", name=username, password=password, group=role.group)
    return await intent.settle({"username": username, "password": password})


async def _take_back(engine: ExampleEngine, request: Request) -> Response | None:
    await engine.ask("remove", name=request.secret_data["username"])
    return None


ACCOUNT: Final = SecretType("account", _take_back)

_SERVER: Final = {"host": Text("Name or address."), "port": Int("Port."), "key": Text("Key.", secret=True)}
_ROLE: Final = {"name": Text("Name."), "group": Text("Of the accounts."), "ttl": Duration("How long they last.")}

ENGINE: Final = EngineType(
    name="example",
    summary="Makes accounts in another system.",
    make=ExampleEngine,
    paths=(
        *CONFIG.paths(
            "config",
            fields=_SERVER,
            write=_configure,
            describe=lambda config: {"host": config.host, "port": config.port},
            help="Say where the server is.",
        ),
        *ROLES.paths(
            "roles/{name}",
            fields=_ROLE,
            decide=lambda before, request: apply_request_fields(before or Role(), request),
            describe=msgspec.structs.asdict,
            help="Manage roles.",
            list_help="List roles.",
        ),
        Path("creds/{name}", read=_give, where=Where.ACTIVE, help="Make an account."),
    ),
    secrets=(ACCOUNT,),
    connections=lambda engine: [] if CONFIG.get(engine.view) is None else [""],
)
