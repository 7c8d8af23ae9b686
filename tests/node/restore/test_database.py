"""Connections, static roles and users of the database engine, through a restore."""

import secrets
import time

import psycopg2
import pytest
from node.engines.database.conftest import fetch_rows
from support.harness.due_work import revoke_all_due

pytestmark = pytest.mark.integration

CREATION = "CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}'"


async def connect(node, name="pg", address="127.0.0.1:1", **fields) -> None:
    defaults = {
        "plugin_name": "postgresql-database-plugin",
        "connection_url": f"postgresql://{{{{username}}}}:{{{{password}}}}@{address}/app?sslmode=disable",
        "allowed_roles": "*",
        "username": "root",
        "password": "initial",
        "verify_connection": False,
    }
    await node.write(f"db/config/{name}", **defaults | fields)


async def import_role(node, name, **fields) -> None:
    defaults = {"db_name": "pg", "username": "app", "password": "initial", "rotation_period": "1h"}
    await node.write(f"db/static-roles/{name}", skip_import_rotation=True, **defaults | fields)


async def advance(node, seconds) -> None:
    node.clock.advance(seconds)
    await revoke_all_due(node.core.components.expiration)


@pytest.fixture
async def node(root_node):
    await root_node.write("sys/mounts/db", type="database")
    return root_node


class Server:
    """PostgreSQL with a root user that is no superuser, and a user for a static role."""

    def __init__(self, postgres) -> None:
        self._postgres = postgres
        self.root = f"root_{secrets.token_hex(4)}"
        self.app = f"app_{secrets.token_hex(4)}"
        fetch_rows(postgres, f"CREATE ROLE {self.root} LOGIN CREATEROLE PASSWORD 'initial'")
        fetch_rows(postgres, f"CREATE ROLE {self.app} LOGIN", self.root, "initial")

    def accepts(self, credentials) -> bool:
        try:
            return bool(fetch_rows(self._postgres, "SELECT 1", credentials["username"], credentials["password"]))
        except psycopg2.OperationalError:
            return False


@pytest.fixture
async def server(node, postgres):
    server = Server(postgres)
    node.clock.now = time.time()  # PostgreSQL has its own clock
    await connect(node, address=postgres.address, username=server.root)
    await node.write("db/roles/read", db_name="pg", creation_statements=CREATION, default_ttl="24h")
    await node.write("db/static-roles/app", db_name="pg", username=server.app, rotation_period="1h")
    yield server
    fetch_rows(postgres, f"DROP ROLE {server.app}, {server.root}")


async def test_later_user_survives_and_ends_with_its_token_after_its_connection_has_returned(node, server):
    archive = await node.save()
    await node.write("sys/policies/acl/app", policy='path "db/creds/*" { capabilities = ["read"] }')
    token = await node.create_token(policies=["app"])
    user = await node.read("db/creds/read", token=token)
    await node.write("db/rotate-root/pg")
    await node.write("db/rotate-role/app")
    for path in ("static-roles/app", "roles/read", "config/pg"):
        await node.delete(f"db/{path}")

    await node.restore(archive)
    assert (await node.read_report())["returned_with_credentials"] == ["db/config/pg", "db/static-roles/app"]
    await advance(node, 3601)
    assert server.accepts(user)
    assert server.accepts(await node.read("db/static-creds/app"))  # a rotation has replaced the outdated password
    await node.write("auth/token/revoke-self", token=token)
    await advance(node, 1)
    assert not server.accepts(user)


async def test_rotated_passwords_stay_and_the_static_role_rotates_again(node, server):
    archive = await node.save()
    await node.write("db/rotate-root/pg")
    await node.write("db/rotate-role/app")
    rotated = await node.read("db/static-creds/app")

    await node.restore(archive)
    assert await node.read_report() == {"changed": ["db/config/pg", "db/static-roles/app"]}
    assert await node.read("db/static-creds/app") == rotated
    await advance(node, 3601)
    assert [server.accepts(each) for each in (rotated, await node.read("db/static-creds/app"))] == [False, True]


@pytest.mark.parametrize(
    ("fields", "returns"),
    [
        ({}, False),
        ({"username": "other", "second_username": "app"}, False),
        ({"db_name": "same-server"}, False),
        ({"db_name": "other-server"}, True),
        ({"username": "other"}, True),
    ],
)
async def test_deleted_static_role_returns_unless_a_later_one_has_its_user(node, fields, returns):
    for name, address in (("pg", "127.0.0.1:1"), ("same-server", "127.0.0.1:1"), ("other-server", "127.0.0.1:2")):
        await connect(node, name, address)
    await import_role(node, "old")
    archive = await node.save()
    await node.delete("db/static-roles/old")
    await import_role(node, "new", **fields)
    await node.restore(archive)
    outcome = "returned_with_credentials" if returns else "still_deleted"
    assert await node.read_report() == {outcome: ["db/static-roles/old"], "kept": ["db/static-roles/new"]}
    assert await node.succeeds("read", "db/static-creds/old") == returns


async def test_later_static_role_keeps_its_user_when_its_connection_returns(node):
    await connect(node)
    await import_role(node, "old")
    archive = await node.save()
    await node.delete("db/static-roles/old")
    await import_role(node, "new")
    await node.delete("db/config/pg")
    await node.restore(archive)
    assert (await node.read_report())["still_deleted"] == ["db/static-roles/old"]


async def test_static_role_returns_beside_one_that_already_shared_its_username(node):
    await connect(node)
    for name in ("a", "b"):
        await import_role(node, name)
    archive = await node.save()
    await node.delete("db/static-roles/a")
    await node.restore(archive)
    assert await node.read_report() == {"returned_with_credentials": ["db/static-roles/a"]}


@pytest.mark.parametrize(("period", "outcome"), [("1h", "still_deleted"), (0, "returned_with_credentials")])
async def test_deleted_connection_returns_unless_it_would_rotate_the_user_of_a_later_one(node, period, outcome):
    await connect(node, "old", rotation_period=period)
    archive = await node.save()
    await node.delete("db/config/old")
    await connect(node, "new")
    await node.restore(archive)
    assert await node.read_report() == {outcome: ["db/config/old"], "kept": ["db/config/new"]}


@pytest.mark.parametrize(("earlier", "later"), [("roles", "static-roles"), ("static-roles", "roles")])
async def test_role_stays_deleted_if_one_of_the_other_kind_has_its_name(node, earlier, later):
    async def create(kind) -> None:
        if kind == "roles":
            await node.write("db/roles/app", db_name="pg", creation_statements=CREATION)
        else:
            await import_role(node, "app")

    await connect(node)
    await create(earlier)
    archive = await node.save()
    await node.delete(f"db/{earlier}/app")
    await create(later)
    await node.restore(archive)
    assert await node.read_report() == {"still_deleted": [f"db/{earlier}/app"], "kept": [f"db/{later}/app"]}
    await create(later)


async def test_canceled_root_rotation_stays_canceled_when_a_role_of_the_same_name_returns(node):
    await connect(node, rotation_period="24h")
    await import_role(node, "pg")
    archive = await node.save()
    await connect(node, disable_automated_rotation=True)
    await node.delete("db/static-roles/pg")
    await node.restore(archive)
    system = node.core.components.router.find("db/").engine.system
    assert [system.get_task(kind, "pg") is not None for kind in ("rotate-root", "rotate-role")] == [False, True]


async def test_deleted_connection_returns_with_its_root_rotation(node):
    await connect(node, rotation_period="24h")
    archive = await node.save()
    await node.delete("db/config/pg")
    await node.restore(archive)
    assert node.core.components.router.find("db/").engine.system.get_task("rotate-root", "pg") is not None
