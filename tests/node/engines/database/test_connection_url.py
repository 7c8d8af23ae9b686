"""Parsing of connection URLs, and redaction of their passwords."""

import pytest
from support.harness.node import running_node
from support.samples.certificates import SampleCA
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD

from strongroom_node.engines.database.plugins.connection_url import parse_mysql_dsn, parse_postgresql_url
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage import conninfo

SAFE = "postgresql://{{username}}:{{password}}@one/app"


@pytest.mark.parametrize(
    "url", ["postgresql://me:secret@one/app", "postgresql://me:se%63ret@one:5432/app?sslmode=disable"]
)
def test_password_in_the_userinfo_is_replaced_by_a_placeholder(url):
    parsed = parse_postgresql_url(url)
    assert parsed.password == "secret"
    assert "{{password}}" in parsed.template
    assert "ret" not in parsed.template


@pytest.mark.parametrize(
    "url",
    [
        f"{SAFE}?password=secret",
        f"{SAFE}?sslmode=disable&password=secret",
        "host=one password=secret options={{password}}",
    ],
)
def test_password_parameter_is_replaced_by_a_placeholder(url):
    parsed = parse_postgresql_url(url)
    assert (parsed.password, parsed.template) == ("secret", url.replace("secret", "{{password}}"))


@pytest.mark.parametrize(
    ("url", "hosts", "tls"),
    [
        ("me:a:b@c@unix(/run/mysqld/mysqld.sock)/app?tls=0", [("/run/mysqld/mysqld.sock", 3306)], "disable"),
        ("me:a:b@c@tcp([::1]:1,two)/app?tls=1", [("::1", 1), ("two", 3306)], "verify-full"),
        ("me:a:b@c@/app?parseTime=true&tls=False", [("localhost", 3306)], "disable"),
    ],
)
def test_mysql_urls_are_parsed_as_the_go_driver_does(url, hosts, tls):
    parsed = parse_mysql_dsn(url)
    assert (list(parsed.address.hosts), parsed.address.tls, parsed.address.database) == (hosts, tls, "app")
    assert (parsed.username, parsed.password, parsed.template) == ("me", "a:b@c", url.replace("a:b@c", "{{password}}"))


@pytest.mark.parametrize("option", ["sslrootcert", "sslkey", "passfile", "servicefile", "sslcrl"])
def test_url_option_that_reads_a_local_file_is_rejected(option):
    with pytest.raises(BadRequest, match=f"{option} is not supported, because it reads a file on the node"):
        parse_postgresql_url(f"{SAFE}?{option}=/a/file")


def test_sslrootcert_system_is_accepted_and_implies_verify_full():
    assert parse_postgresql_url(f"{SAFE}?sslrootcert=system").address.tls == "verify-full"


@pytest.fixture
async def configure():
    """Return a function that writes a connection and returns its `connection_details`."""
    async with running_node() as node:
        await node.request("update", "sys/mounts/database", type="database")

        async def write(url, plugin_name="postgresql-database-plugin", **fields):
            await node.request("update", "database/config/db", plugin_name=plugin_name, connection_url=url, **fields)
            return (await node.request("read", "database/config/db")).data["connection_details"]

        yield write


@pytest.mark.parametrize(
    ("url", "fields"),
    [
        ("host=127.0.0.1 port=PORT dbname=app user=odd@srv password='p@ %41'", {}),
        ("postgres://127.0.0.1:PORT/app?user=odd@srv&password=p@%20%2541", {}),
        ("postgres://{{username}}@srv:{{password}}@127.0.0.1:PORT/app", {"username": "odd", "password": "p@ %41"}),
        ("postgres://odd@srv:{{password}}@127.0.0.1:PORT/app", {"password": "p%40%20%2541", "disable_escaping": True}),
        ("host=127.0.0.1 port=PORT dbname=app user=odd@srv password={{password}}", {"password": "p@ %41", "disable_escaping": True}),
        ("postgres://odd@srv@127.0.0.1:PORT/app?default_query_exec_mode=exec&statement_cache_capacity=0&sslsni=0&channel_binding=prefer", {"password": "p@ %41"}),
    ],
)  # fmt: skip
async def test_every_credential_syntax_in_the_url_is_accepted_and_the_password_is_not_returned(
    configure, postgres, run_sql, url, fields
):
    run_sql("""DROP ROLE IF EXISTS "odd@srv"; CREATE ROLE "odd@srv" LOGIN PASSWORD 'p@ %41'""")
    details = await configure(url.replace("PORT", str(postgres.port)), **fields)
    assert "p@" not in str(details)
    assert details.get("username") == fields.get("username")


async def test_disable_escaping_does_not_percent_decode_a_password_that_the_server_accepts_unchanged(
    configure, postgres, run_sql
):
    run_sql("DROP ROLE IF EXISTS percent; CREATE ROLE percent LOGIN PASSWORD 'p%41'")
    url = f"postgres://percent:{{{{password}}}}@127.0.0.1:{postgres.port}/app"
    await configure(url, password="p%41", disable_escaping=True)
    await configure(url, password="p%41", disable_escaping=True, verify_connection=False)
    assert (await configure(url, verify_connection=True))["connection_url"] == url


async def test_unknown_url_parameter_is_rejected_with_an_error_that_names_it(configure, postgres):
    with pytest.raises(BadRequest, match='unrecognized configuration parameter "ssl_mode"'):
        await configure(f"{postgres.url}&ssl_mode=require")


async def test_url_that_requires_channel_binding_is_rejected_unless_it_is_already_stored(configure, monkeypatch):
    url = f"{SAFE}?channel_binding=require"
    with pytest.raises(BadRequest, match="requires channel_binding, which is not supported"):
        await configure(url, verify_connection=False)
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(conninfo, "_UNENFORCEABLE_PARAMETERS", {})
        await configure(url, verify_connection=False)
    assert (await configure(url, username="other", verify_connection=False))["username"] == "other"


async def test_mysql_is_reached_through_its_socket(configure, mariadb):
    url = f"{ADMIN}:{ADMIN_PASSWORD}@unix({mariadb.home}/socket)/app?tls=0"
    assert (await configure(url, "mysql-database-plugin"))["connection_url"].startswith(
        f"{ADMIN}:{{{{password}}}}@unix("
    )


@pytest.mark.parametrize("host", ["one..example", "a" * 64, "one%0Aexample"])
def test_invalid_hostname_is_rejected(host):
    with pytest.raises(BadRequest, match="has an invalid host"):
        parse_postgresql_url(f"postgresql://{{{{username}}}}@{host}/app")


@pytest.mark.parametrize("port", ["0", "65536", "00008099999", "0001" + "0" * 4000, "x"])
def test_invalid_port_is_rejected(port):
    with pytest.raises(BadRequest, match="has an invalid port"):
        parse_postgresql_url(f"host=one port={port}")


@pytest.mark.parametrize("parse", [parse_mysql_dsn, parse_postgresql_url])
def test_oversized_url_is_rejected(parse):
    with pytest.raises(BadRequest, match="more than 4096 characters"):
        parse("@a(" * 100_000)


def test_password_placeholder_is_accepted_in_keyword_and_mysql_dsns():
    assert parse_postgresql_url("host=one user={{username}} password={{password}}").password == "{{password}}"
    assert parse_mysql_dsn("{{username}}:{{password}}@tcp(one:3306)/app").password == "{{password}}"


async def test_config_read_returns_the_client_certificate_without_its_key():
    issued = SampleCA().issue()
    fields = {"plugin_name": "mysql-database-plugin", "connection_url": "root@tcp(one)/", "verify_connection": False}
    async with running_node() as node:
        await node.request("update", "sys/mounts/database", type="database")
        await node.request("update", "database/config/my", tls_certificate_key=issued.key_pem + issued.pem, **fields)
        data = (await node.request("read", "database/config/my")).data
        assert data["connection_details"]["tls_certificate"] == issued.pem.strip()
        assert "PRIVATE" not in str(data)
        error = await node.expect_error("update", "database/config/my", tls_certificate_key="/a/file.pem", **fields)
        assert "in PEM" in str(error)


async def test_changing_the_host_requires_the_password_again_if_hide_root_is_set():
    async with running_node() as node:
        await node.request("update", "sys/mounts/database", type="database")
        kind = {"plugin_name": "postgresql-database-plugin", "verify_connection": False}
        root = {"username": "root", "password": "secret"}
        await node.request("update", "database/config/pg", connection_url=SAFE, hide_root=True, **root, **kind)
        changes = {"connection_url": f"{SAFE}?sslmode=require", "max_connection_lifetime": "90s"}
        await node.request("update", "database/config/pg", **changes, **kind)
        details = (await node.request("read", "database/config/pg")).data["connection_details"]
        assert details["max_connection_lifetime"] == "1m30s", "Terraform accepts only a string"
        other_url = SAFE.replace("@one", "@other")
        assert "provide the password again" in str(
            await node.expect_error("update", "database/config/pg", connection_url=other_url, **kind)
        )
        await node.request(
            "update", "database/config/pg", connection_url=other_url, username="root", password="new", **kind
        )
