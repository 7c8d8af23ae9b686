"""The MongoDB plugin's settings and statements. `tests/interop/test_database_mongodb.py` has a real server."""

import base64
from pathlib import Path
from urllib.parse import quote

import pytest
from pymongo.common import MIN_SUPPORTED_SERVER_VERSION
from support.harness.node import running_node

from strongroom_node.engines.database.plugins import mongodb
from strongroom_node.engines.database.plugins.mongodb_statements import parse_user_statement
from strongroom_node.engines.database.plugins.mongodb_url import (
    build_write_concern,
    parse_mongodb_url,
    parse_write_concern,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.response import WARNING_HEADER

CONNECTION = {
    "plugin_name": "mongodb-database-plugin",
    "connection_url": "mongodb://{{username}}:{{password}}@db.test/admin",
    "username": "manager",
    "password": "p%40ss",
    "verify_connection": False,
}


@pytest.fixture
async def node():
    async with running_node() as running:
        await running.request("update", "sys/mounts/database", type="database")
        yield running


def test_url_is_split_into_its_hosts_options_and_password():
    url = parse_mongodb_url("mongodb://ann:p%40ss@A.test,[::1]:2/shop?replicaSet=rs&retryWrites=true")
    assert (url.username, url.password) == ("ann", "p@ss")
    assert url.template == "mongodb://ann:{{password}}@A.test,[::1]:2/shop?replicaSet=rs&retryWrites=true"
    assert (url.address.hosts, url.address.database) == ((("a.test", 27017), ("::1", 2)), "shop")
    assert url.address.settings == (("replicaset", "rs"),)


@pytest.mark.parametrize(
    ("url", "mode"),
    [
        ("mongodb://a.test", "disable"),
        ("mongodb://a.test/?ssl=true", "verify-full"),
        ("mongodb://a.test/?tls=true&tlsInsecure=false", "verify-full"),
        ("mongodb://a.test/?tls=true&tlsInsecure=true", "require"),
        ("mongodb://a.test/admin?authSource=admin;ssl=true", "verify-full"),
        ("mongodb://a.test/?retryWrites=true;tls=true;", "verify-full"),
        ("mongodb://a.test/?w=1&amp;ssl=true", "verify-full"),
        ("mongodb://a.test/?tlsDisableOCSPEndpointCheck=true", "verify-full"),
        ("mongodb://ann:ssl=true@a.test/?ssl=false", "disable"),
        ("mongodb+srv://a.test", "verify-full"),
        ("mongodb+srv://a.test/?tls=false", "disable"),
    ],
)
def test_url_selects_the_tls_mode(url, mode):
    assert parse_mongodb_url(url).address.tls == mode


@pytest.mark.parametrize(
    "suffix",
    [
        *("?ssl", "?tls=&w=1", "?ssl=true&ssl=false", "?authSource=admin,ssl=true", "?w=1?tls=true", "&ssl=true"),
        *("?sslmode=require", "?ssl-mode=VERIFY_IDENTITY", "?tlsMode=requireTLS"),
    ],
)
def test_url_that_mentions_tls_without_enabling_it_is_rejected(suffix):
    with pytest.raises(BadRequest, match="mentions TLS but does not enable it"):
        parse_mongodb_url(f"mongodb://a.test/admin{suffix}")


def test_options_of_the_go_driver_are_translated_and_unknown_ones_never_reach_the_driver():
    url = parse_mongodb_url("mongodb://a.test/?connect=direct;wtimeout=5&ssl_ca_certs=a.pem;uuidRepresentation=x")
    assert url.address.settings == (("directconnection", "true"), ("wtimeoutms", "5"))
    assert url.ignored_options == ("ssl_ca_certs", "uuidrepresentation")


async def test_unknown_option_is_stored_with_a_warning(node):
    url = CONNECTION["connection_url"] + "?gssapiServiceName=mongodb&maxPoolSize=1"
    response = await node.request("update", "database/config/one", **CONNECTION | {"connection_url": url})
    assert response.headers[WARNING_HEADER] == "these options in connection_url have no effect: gssapiservicename"


async def test_root_rotation_is_rejected_without_a_username(node):
    await node.request("update", "database/config/one", **CONNECTION | {"username": ""})
    assert "no username in configuration" in str(await node.expect_error("update", "database/rotate-root/one"))


@pytest.mark.parametrize(
    "url",
    [
        "mongodb://a.test/?tlsCAFile=ca.pem",
        "mongodb://a.test/?tlsCertificateKeyFile=key.pem",
        "mongodb://a.test/?authMechanism=MONGODB-AWS",
        "mongodb://a.test/?authMechanism=GSSAPI",
        "mongodb://a.test/?authMechanismProperties=ENVIRONMENT:gcp",
        "mongodb://a.test/?appName=a;tlsCAFile=ca.pem",
        "mongodb://a.test/?sslClientCertificateKeyPassword=marked",
        "mongodb://a.test/?tls=yes",
        "mongodb://%2Fabsent%2Fmongodb.sock",
        "mongodb://a.test,mongodb.SOCK:1",
        "mongodb://a.test:0",
        "mongodb://ann:marked/word@a.test/admin",
        "mongodb+srv://a.test:27017",
        "a.test:27017",
    ],
)
def test_invalid_url_or_one_that_uses_the_nodes_files_or_identity_is_rejected(url):
    with pytest.raises(BadRequest) as error:
        parse_mongodb_url(url)
    assert "marked" not in str(error.value)


@pytest.mark.parametrize(
    ("text", "concern"),
    [
        ("{}", {"w": "majority"}),
        ('{"wmode": "east", "wtimeout": 5000}', {"w": "east", "wtimeout": 5000}),
        (base64.b64encode(b'{"W": 2, "FSync": true}').decode(), {"w": 2, "j": True}),
    ],
)
def test_write_concern_text_is_converted_to_a_mongodb_document(text, concern):
    assert build_write_concern(dict(parse_write_concern(text))) == concern


def test_writes_are_always_acknowledged():
    assert build_write_concern({"w": "0"}) == {"w": 1}


def test_mongodb_role_without_a_db_defaults_to_the_users_database():
    statement = parse_user_statement(['{"DB": "shop", "roles": [{"role": "read"}, {"role": "read", "db": "hr"}]}'])
    assert statement.list_roles() == [{"role": "read", "db": "shop"}, {"role": "read", "db": "hr"}]
    assert parse_user_statement([]).database == "admin"
    with pytest.raises(BadRequest, match="must be JSON"):
        parse_user_statement(["CREATE USER"])


async def test_password_is_percent_decoded_as_in_vault(node):
    await node.request("update", "database/config/mongo", "root", CONNECTION)
    assert (await node.request("read", "database/root-creds/mongo")).data["password"] == "p@ss"


async def test_connection_in_a_child_namespace_cannot_use_the_nodes_sockets_files_or_identity(node, tmp_path):
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "team/sys/mounts/database", type="database")
    path = "team/database/config/mongo"
    await node.request("update", path, "root", CONNECTION)
    for address in [
        quote(f"{tmp_path}/mongodb.sock", safe=""),
        f"db.test/?tlsCertificateKeyFile={tmp_path}/key.pem",
        f"db.test/?tlsCAFile={tmp_path}/ca.pem",
        "db.test/?authMechanism=MONGODB-AWS",
        "db.test/?authMechanism=MONGODB-OIDC",
        "db.test/?authMechanism=GSSAPI",
    ]:
        fields = CONNECTION | {"connection_url": "mongodb://{{username}}:{{password}}@" + address}
        assert isinstance(await node.expect_error("update", path, "root", fields), BadRequest)
    details = (await node.request("read", path)).data["connection_details"]
    assert details["connection_url"] == CONNECTION["connection_url"]


async def test_invalid_write_concern_is_rejected(node):
    error = await node.expect_error("update", "database/config/mongo", "root", CONNECTION, write_concern="majority")
    assert "write_concern" in str(error)


async def test_missing_driver_is_reported_with_the_name_of_the_extra(node, monkeypatch):
    monkeypatch.setattr(mongodb, "find_spec", lambda _name: None)
    error = await node.expect_error("update", "database/config/m", "root", CONNECTION | {"verify_connection": True})
    assert '"mongodb" (see "Extras" in the manual' in str(error)


def test_manual_names_the_oldest_server_that_the_driver_supports():
    manual = Path(__file__).parents[4] / "docs/reference/engines/database-mongodb.md"
    assert f"MongoDB {MIN_SUPPORTED_SERVER_VERSION} or later" in manual.read_text()
