"""The external systems of a simulated day: a real PostgreSQL, and moto for AWS.

Each is behind a relay that can cut requests in flight.
"""

import asyncio
import random
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Protocol
from unittest.mock import patch

import asyncpg
from support.fakes.aws.strict import list_access_keys
from support.harness.node import Node
from support.servers.databases.postgres import Postgres, running_postgres
from support.servers.moto import Moto, running_moto
from support.servers.relay import Relay

from strongroom_node.engines.aws import users as aws_users
from strongroom_node.engines.database.plugins import postgresql
from strongroom_node.engines.database.plugins.port import CHANGE_TIMEOUT_SECONDS
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.sdk.cloud.aws import rotation as aws_rotation
from strongroom_node.sdk.errors import BadRequest, NotFound

STATEMENT_SECONDS = 1
"""The database's idle and statement timeouts, which a removal also waits for; 5 s in the product.

They must be equal. Otherwise, on a busy machine, a request could create its user after the removal has checked for it.
"""
CREATION = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
TTLS = {"short": "1m", "middle": "20m", "long": "6h"}
"""The TTL of each role."""
MARKS = "SELECT rolname, shobj_description(oid, 'pg_authid') FROM pg_roles WHERE rolname LIKE 'v-%'"

WAIT_SECONDS = 2.0
"""How long a removal waits for AWS requests in flight; 15 s in the product. Moto responds sooner."""
POLICY = '{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}'


class ExternalSystem(Protocol):
    """A system in which accounts are created. `roles` are the roles of its mount."""

    mount: str
    roles: tuple[str, ...]
    relay: Relay

    async def prepare(self, node: Node) -> None:
        """Mount the engine and configure it."""

    async def rotate(self, node: Node, rng: random.Random) -> None:
        """Rotate a password or key early."""

    async def list_accounts(self, node: Node) -> set[str]:
        """Return the lease ID of each account, or the account's name if it has no lease."""

    async def check(self, node: Node) -> None:
        """Check that the system accepts the rotated credentials."""


async def list_leases(node: Node, system: ExternalSystem) -> set[str]:
    """Return the IDs of all leases of a mount."""
    lease_ids = set()
    for role in system.roles:
        folder = f"{system.mount}/creds/{role}"
        with suppress(NotFound):
            listed = await node.request("list", f"sys/leases/lookup/{folder}")
            lease_ids |= {f"{folder}/{key}" for key in listed.data["keys"]}
    return lease_ids


class Database:
    """The `database` engine with PostgreSQL."""

    mount = "database"
    roles = tuple(TTLS)

    def __init__(self, server: Postgres) -> None:
        self.relay = Relay(server.port)
        self._server = server

    async def prepare(self, node: Node) -> None:
        session = await asyncpg.connect(self._server.url)
        await session.execute("CREATE ROLE maker SUPERUSER LOGIN PASSWORD 'first'; CREATE ROLE fixed LOGIN")
        await session.close()
        await node.request("update", "sys/mounts/database", type="database")
        url = f"postgresql://{{{{username}}}}:{{{{password}}}}@{self.relay.address}/app?sslmode=disable"
        account = {"username": "maker", "password": "first", "allowed_roles": "*"}
        plugin = "postgresql-database-plugin"
        await node.request("update", "database/config/pg", plugin_name=plugin, connection_url=url, **account)
        for role, ttl in TTLS.items():
            times = {"default_ttl": ttl, "max_ttl": "24h"}
            await node.request("update", f"database/roles/{role}", db_name="pg", creation_statements=CREATION, **times)
        fixed = {"db_name": "pg", "username": "fixed", "rotation_period": "1h"}
        await node.request("update", "database/static-roles/fixed", **fixed)

    async def rotate(self, node: Node, rng: random.Random) -> None:
        await node.request("update", rng.choice(["database/rotate-role/fixed", "database/rotate-root/pg"]))

    async def list_accounts(self, _node: Node) -> set[str]:
        session = await asyncpg.connect(self._server.url)
        marks = await session.fetch(MARKS)
        await session.close()
        return {mark.rpartition(" ")[2] if mark else name for name, mark in marks}

    async def check(self, node: Node) -> None:
        fixed = (await node.request("read", "database/static-creds/fixed")).data
        account = {"user": fixed["username"], "password": fixed["password"], "database": "app", "ssl": False}
        await (await asyncpg.connect(host="127.0.0.1", port=self._server.port, **account)).close()


class AWS:
    """The `aws` engine with moto."""

    mount = "aws"
    roles = ("s3",)

    def __init__(self, moto: Moto) -> None:
        self.relay = Relay(int(moto.address.rpartition(":")[2]))
        self._moto = moto
        self._operator = asyncio.Lock()

    async def prepare(self, node: Node) -> None:
        keys = self._moto.make_user("maker")
        self._moto.make_user("fixed")
        await node.request("update", "sys/mounts/aws", type="aws")
        address = f"http://{self.relay.address}"
        account = {"access_key": keys.access_key, "secret_key": keys.secret_key}
        await node.request("update", "aws/config/root", iam_endpoint=address, sts_endpoint=address, **account)
        await node.request("update", "aws/config/lease", lease="20m", lease_max="24h")
        await node.request("update", "aws/roles/s3", credential_type="iam_user", policy_document=POLICY)
        await node.request("update", "aws/static-roles/fixed", username="fixed", rotation_period="1h")

    async def rotate(self, node: Node, _rng: random.Random) -> None:
        """Rotate the keys of `config/root`; the static role rotates automatically.

        If the response with a new key was lost, the next rotation requires the operator to delete that key.
        """
        async with self._operator:
            try:
                await node.request("update", "aws/config/rotate-root")
            except BadRequest:
                for key in set(list_access_keys(self._moto, "maker")) - {await self._read_root_key(node)}:
                    self._moto.call("iam", "DeleteAccessKey", UserName="maker", AccessKeyId=key)

    async def _read_root_key(self, node: Node) -> str:
        return (await node.request("read", "aws/config/root")).data["access_key"]

    async def list_accounts(self, node: Node) -> set[str]:
        index = LeaseIndex(node.core.components.barrier)
        leases = {
            index.get_lease(lease_id).internal["username"]: lease_id for lease_id in await list_leases(node, self)
        }
        listed = self._moto.call("iam", "ListUsers", MaxItems="1000").iterfind(".//{*}UserName")
        return {leases.get(user.text, user.text) for user in listed} - {"maker", "fixed"}

    async def check(self, node: Node) -> None:
        assert await self._read_root_key(node) in list_access_keys(self._moto, "maker")
        assert (await node.request("read", "aws/static-creds/fixed")).data["access_key"] in list_access_keys(
            self._moto, "fixed"
        )


@contextmanager
def running_external_systems() -> Iterator[tuple[ExternalSystem, ...]]:
    """Run both systems, with shorter timeouts than the product's."""
    begin = postgresql._BEGIN.replace(f"{CHANGE_TIMEOUT_SECONDS}s", f"{STATEMENT_SECONDS}s")
    with (
        running_postgres() as server,
        running_moto() as moto,
        patch.object(postgresql, "_BEGIN", begin),
        patch.object(postgresql.PostgreSQL, "statement_seconds", STATEMENT_SECONDS),
        patch.object(aws_rotation, "KEY_POLL_SECONDS", 0.1),
        patch.object(aws_users, "IN_FLIGHT_SECONDS_MAX", WAIT_SECONDS),
    ):
        yield Database(server), AWS(moto)
