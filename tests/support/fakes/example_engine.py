"""A secrets engine that creates accounts in an external system: the example to start from.

It has two kinds of records, a leased credential, and a connection that it closes. A real engine is a package with one
module for each group of paths, and uses TLS.
"""

import asyncio
from typing import Final

import msgspec

from strongroom_node.sdk.api import (
    BadRequest,
    Creation,
    Duration,
    Engine,
    EngineType,
    Int,
    MountContext,
    Path,
    Records,
    Request,
    Response,
    RestoreRules,
    Secret,
    SecretType,
    SystemRejected,
    SystemUnreachable,
    Text,
    Where,
    apply_request_fields,
    random_base62,
)

RESPONSE_TIMEOUT_SECONDS: Final = 5.0


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The server's address, and its API key."""

    host: str = ""
    port: int = 0
    key: str = ""

    def __repr__(self) -> str:
        """Omit the key."""
        return f"<Config {self.host}:{self.port}>"


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The group and the TTL of new accounts."""

    group: str = ""
    ttl: float = 0.0


class ServerResponse(msgspec.Struct):
    """The server's response. `error` is empty on success."""

    error: str


CONFIG: Final = Records("config", Config)
ROLES: Final = Records("role/", Role)


class ExampleEngine(Engine):
    """Keeps one connection to the server, with one request in flight at a time."""

    def __init__(self, context: MountContext) -> None:
        """Create the engine. The first request opens the connection."""
        super().__init__(context)
        self._lock = asyncio.Lock()
        self._connected: tuple[Config, asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._is_closed = False

    async def send_command(self, do: str, **account: str) -> None:
        """Send one command. Raises BadRequest if the server rejects it, and SystemUnreachable on a timeout."""
        config = CONFIG.get(self.view)
        if config is None:
            raise BadRequest("config is missing")
        message = msgspec.json.encode({"key": config.key, "do": do, **account}) + b"\n"
        with self.system.get_health_tracker().track_call(do):
            async with asyncio.timeout(RESPONSE_TIMEOUT_SECONDS), self._lock:
                error = (await self._exchange(config, message)).error
            if error == "wrong key":
                raise SystemRejected(error)
        if error:
            raise BadRequest(f"the server refused: {error}")

    async def _exchange(self, config: Config, message: bytes) -> ServerResponse:
        has_response = False
        try:
            reader, writer = await self._connect(config)
            writer.write(message)
            response = msgspec.json.decode(await reader.readline(), type=ServerResponse)
            has_response = True
        except ValueError:
            raise SystemUnreachable("it sent no response") from None
        finally:
            if self._is_closed or not has_response:  # a late response would be mistaken for the next one
                self._disconnect()
        return response

    async def _connect(self, config: Config) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if self._connected is None or self._connected[0] != config or self._connected[1].at_eof():
            self._disconnect()
            self._connected = config, *await asyncio.open_connection(config.host, config.port)
        return self._connected[1:]

    def _disconnect(self) -> None:
        if self._connected is not None:
            self._connected[2].close()
            self._connected = None

    async def close(self) -> None:
        """Disconnect after the request in flight. Later requests disconnect themselves."""
        self._is_closed = True
        async with self._lock:
            self._disconnect()


def _parse_config(before: Config | None, request: Request) -> Config:
    config = apply_request_fields(before or Config(), request)
    if not (config.host and 0 < config.port < 1 << 16):
        raise BadRequest("host and port are needed")
    return config


async def _configure(engine: ExampleEngine, request: Request) -> Response | None:
    await CONFIG.update_from_request(engine, request, _parse_config)
    await engine.system.retry_revocations()
    return None


async def _create_account(engine: ExampleEngine, request: Request) -> Response | None:
    role = ROLES.find(engine, request)
    if role is None:
        raise BadRequest("unknown role")
    engine.system.get_health_tracker().require_reachable()
    username, password = f"v-{random_base62(20)}", random_base62(32)
    secret = Secret(ACCOUNT.name, ttl=role.ttl, renewable=False, internal={"username": username})
    intent = engine.system.prepare_intent(
        request, secret, wait_seconds=RESPONSE_TIMEOUT_SECONDS, second_revocation_seconds=60
    )
    async with Creation(intent) as creation:
        await creation.send(lambda: engine.send_command("add", name=username, password=password, group=role.group))
    return await intent.issue_lease({"username": username, "password": password})


async def _revoke_account(engine: ExampleEngine, request: Request) -> Response | None:
    await engine.send_command("remove", name=request.secret_data["username"])
    return None


ACCOUNT: Final = SecretType("account", _revoke_account)

_SERVER: Final = {"host": Text("Name or address."), "port": Int("Port."), "key": Text("Key.", secret=True)}
_ROLE: Final = {"name": Text("Name."), "group": Text("Group of the accounts."), "ttl": Duration("TTL of the accounts.")}

ENGINE: Final = EngineType(
    name="example",
    summary="Creates accounts in an external system.",
    create=ExampleEngine,
    paths=(
        *CONFIG.paths(
            "config",
            fields=_SERVER,
            write=_configure,
            describe=lambda config: {"host": config.host, "port": config.port},
            help="Configure the server.",
        ),
        *ROLES.paths(
            "roles/{name}",
            fields=_ROLE,
            build_record=lambda before, request: apply_request_fields(before or Role(), request),
            describe=msgspec.structs.asdict,
            help="Manage roles.",
            list_help="List roles.",
        ),
        Path("creds/{name}", read=_create_account, where=Where.ACTIVE, help="Create an account."),
    ),
    secrets=(ACCOUNT,),
    list_external_systems=lambda engine: [] if CONFIG.get(engine.view) is None else [""],
    restore=RestoreRules(roles={"roles/": ROLES}, returning={"config": CONFIG}),
)
