"""`mongodb-database-plugin` against a real replica set, over TLS and with an administrator that is not root."""

import asyncio
import gc
import json

import pytest
import trustme
from cryptography import x509
from pymongo.asynchronous.srv_resolver import _SrvResolver
from support.harness.hold import try_everything_on_hold, try_own_credential
from support.harness.node import running_node
from support.harness.polling import wait_until
from support.servers.databases.mongodb import PASSWORD, running_mongodb

from strongroom_node.engines.database.plugins import mongodb_session
from strongroom_node.engines.database.plugins.mongodb import MongoDB
from strongroom_node.engines.database.plugins.mongodb_session import MongoDBSession
from strongroom_node.sdk.errors import SystemUnreachable
from strongroom_storage.crypto.entropy import random_uuid

pytestmark = [
    pytest.mark.interop,
    # If a client closes while its monitor connects, PyMongo leaves that socket to the garbage collector.
    pytest.mark.filterwarnings("ignore:unclosed <socket.socket:ResourceWarning"),
]

REVOKE_ALL = "sys/leases/revoke-prefix/database/creds"


@pytest.fixture(scope="module")
def mongodb():
    with running_mongodb() as server:
        yield server
    gc.collect()


@pytest.fixture
def connection(mongodb):
    return mongodb.create_connection(f"manager-{random_uuid()}", "shop?authSource=admin&replicaSet=test")


@pytest.fixture
async def node(connection, monkeypatch):
    monkeypatch.setattr(MongoDB, "statement_seconds", 0.01)
    async with running_node() as running:
        await running.request("update", "sys/mounts/database", type="database")
        await configure(running, **connection)
        await write_role(running, db="shop", roles=[{"role": "read"}])
        yield running
    await asyncio.gather(*mongodb_session._closing_tasks)


async def configure(node, **fields):
    return await node.request("update", "database/config/mongo", "root", fields)


async def write_role(node, **statement):
    await node.request("update", "database/roles/app", db_name="mongo", creation_statements=json.dumps(statement))


async def issue(node):
    data = (await node.request("read", "database/creds/app")).data
    return data["username"], data["password"]


@pytest.mark.parametrize(
    ("txt_record", "path"),
    [("authSource=admin", "shop?"), ("authSource=other", "shop?authSource=admin&"), (None, "admin?"), (None, "?")],
)
async def test_srv_url_takes_auth_source_from_its_option_then_the_txt_record_then_its_database(
    node, mongodb, connection, monkeypatch, txt_record, path
):
    async def get_hosts(_resolver):
        return [("127.0.0.1", mongodb.port)]

    async def get_options(_resolver):
        return txt_record

    monkeypatch.setattr(_SrvResolver, "get_hosts", get_hosts)
    monkeypatch.setattr(_SrvResolver, "get_options", get_options)
    url = "mongodb+srv://{{username}}:{{password}}@" + f"db.example.test/{path}replicaSet=test"
    await configure(node, **connection | {"connection_url": url})
    await node.request("update", "database/rotate-root/mongo")
    assert mongodb.can_read(*await issue(node), "shop")


async def test_user_is_dropped_from_its_own_database_after_its_role_has_changed(node, mongodb):
    before = mongodb.list_users()
    lease = await node.request("read", "database/creds/app")
    assert mongodb.can_read(lease.data["username"], lease.data["password"], "shop")
    await node.request("update", "sys/leases/renew", lease_id=lease.secret.lease_id)
    await write_role(node, roles=[{"role": "read", "db": "shop"}])
    assert mongodb.can_read(*await issue(node))
    await node.request("update", REVOKE_ALL, sync=True)
    assert mongodb.list_users() == before


async def test_deleting_a_namespace_drops_only_its_users(node, mongodb, connection):
    await issue(node)
    before = mongodb.list_users()
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "team/sys/mounts/database", type="database")
    await node.request("update", "team/database/config/mongo", "root", connection)
    statement = json.dumps({"db": "shop", "roles": [{"role": "read"}]})
    await node.request("update", "team/database/roles/app", db_name="mongo", creation_statements=statement)
    data = (await node.request("read", "team/database/creds/app")).data
    assert mongodb.can_read(data["username"], data["password"], "shop")
    await node.request("delete", "sys/namespaces/team")
    await wait_until(lambda: mongodb.list_users() == before)


@pytest.mark.parametrize(
    ("roles", "message"),
    [([], "roles array is required"), ([{"role": "no"}], "no@admin"), ([{"role": "read", "db": "hr"}], "userAdmin")],
)
async def test_rejected_creation_leaves_no_user(node, mongodb, roles, message):
    before = mongodb.list_users()
    await write_role(node, roles=roles)
    assert message in str(await node.expect_error("read", "database/creds/app"))
    assert mongodb.list_users() == before


@pytest.mark.parametrize("template", ["", "fixed"])
@pytest.mark.parametrize("is_created", [False, True])
async def test_interrupted_creation_leaves_no_user(node, mongodb, monkeypatch, is_created, template):
    await configure(node, username_template=template)
    before, create_user = mongodb.list_users(), MongoDBSession.create_user

    async def interrupt(*arguments):
        if is_created:
            await create_user(*arguments)
        raise SystemUnreachable("the server closed the connection")

    monkeypatch.setattr(MongoDBSession, "create_user", interrupt)
    await node.expect_error("read", "database/creds/app")
    assert len(mongodb.list_users() - before) == is_created
    node.time += 61
    await node.request("update", REVOKE_ALL, sync=True)
    assert mongodb.list_users() == before


async def test_interrupted_creation_does_not_drop_another_user_of_that_name(node, mongodb, monkeypatch):
    async def interrupt(*_arguments):
        raise SystemUnreachable("the server closed the connection")

    mongodb.create_user("taken", ("read", "shop"), database="shop")
    await configure(node, username_template="taken")
    assert "already exists" in str(await node.expect_error("read", "database/creds/app"))
    monkeypatch.setattr(MongoDBSession, "create_user", interrupt)
    await node.expect_error("read", "database/creds/app")
    node.time += 61
    await node.request("update", REVOKE_ALL, sync=True)
    assert mongodb.can_read("taken", PASSWORD, "shop")


async def test_deleting_an_unleased_user_keeps_a_user_with_the_same_name_in_another_database(
    node, mongodb, monkeypatch
):
    async def skip(*_arguments):
        pass

    username, password = await issue(node)
    mongodb.create_user(username, ("read", "shop"))
    with monkeypatch.context() as patched:
        patched.setattr(MongoDBSession, "delete_users", skip)
        await node.request("update", REVOKE_ALL, sync=True)
    assert (await node.request("list", "database/unleased/mongo")).data["keys"] == [username]
    await node.request("delete", f"database/unleased/mongo/{username}")
    assert not mongodb.can_read(username, password, "shop")
    assert mongodb.can_read(username, PASSWORD)


async def test_static_role_rotates_a_user_of_the_database_in_the_url(node, mongodb):
    mongodb.create_user("report", ("read", "shop"), database="shop")
    await node.request("update", "database/static-roles/a", db_name="mongo", username="report", rotation_period="1h")
    assert await node.request("update", "database/rotate-role/a") is None  # no warning of a failed login
    password = (await node.request("read", "database/static-creds/a")).data["password"]
    assert mongodb.can_read("report", password, "shop")
    assert not mongodb.can_read("report", PASSWORD, "shop")


async def test_connection_works_after_root_rotation(node, mongodb, connection):
    await node.request("update", "database/rotate-root/mongo")
    assert mongodb.can_read(*await issue(node), "shop")
    error = await node.expect_error("update", "database/config/old", "root", connection)
    assert "authentication failed" in str(error)
    await node.request("update", "database/reset/mongo")
    assert mongodb.can_read(*await issue(node), "shop")


async def test_client_certificate_logs_in(node, mongodb, connection):
    client = mongodb.ca.issue_cert("client", organization_name="Clients")
    subject = x509.load_pem_x509_certificate(client.cert_chain_pems[0].bytes()).subject.rfc4514_string()
    mongodb.call("$external", {"createUser": subject, "roles": [{"role": "userAdminAnyDatabase", "db": "admin"}]})
    bundle = client.private_key_and_cert_chain_pem.bytes().decode()
    url = f"mongodb://127.0.0.1:{mongodb.port}/admin"
    await configure(node, connection_url=url, username=subject, password="", tls_certificate_key=bundle)
    assert mongodb.can_read(*await issue(node), "shop")


async def test_server_certificate_from_an_untrusted_ca_is_rejected(node, monkeypatch):
    monkeypatch.setattr(mongodb_session, "CONNECT_TIMEOUT_SECONDS", 1)
    error = await node.expect_error("update", "database/config/mongo", tls_ca=trustme.CA().cert_pem.bytes().decode())
    assert "CERTIFICATE_VERIFY_FAILED" in str(error)


async def test_ssl_option_after_a_semicolon_enables_tls(node, mongodb, connection, monkeypatch):
    """The server requires TLS, and `tls_ca` would enable it too."""
    monkeypatch.setattr(mongodb_session, "CONNECT_TIMEOUT_SECONDS", 1)
    url = connection["connection_url"].partition("?")[0] + "?authSource=admin;ssl=true"
    fields = connection | {"connection_url": url, "tls_ca": ""}
    assert "CERTIFICATE_VERIFY_FAILED" in str(await node.expect_error("update", "database/config/mongo", **fields))
    await configure(node, **fields | {"connection_url": url + ";sslInsecure=true;ssl_ca_certs=bundle.pem"})
    assert mongodb.can_read(*await issue(node), "shop")


async def test_creation_fails_if_its_write_concern_is_not_met(node):
    await configure(node, write_concern='{"w": 2, "wtimeout": 50}')
    assert "write concern" in str(await node.expect_error("read", "database/creds/app"))


async def test_no_mongodb_user_changes_during_the_takeover_hold(node, mongodb):
    lease = await node.request("read", "database/creds/app")
    before = mongodb.list_users()
    await try_everything_on_hold(node, "database/", [lease])
    await try_own_credential(node, "read", "database/creds/app")
    assert mongodb.list_users() == before
