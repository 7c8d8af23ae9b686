"""How a node connects: logins, privileges, TLS, the server's defaults, and the tables."""

import asyncio
import struct
import time
from urllib.parse import quote
from uuid import uuid4

import pytest
from cluster.database.conftest import DatabaseHarness, write
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID
from structlog.testing import capture_logs
from support.harness.clusters.database_cluster import running_database_cluster
from support.samples.certificates import SampleCA
from support.servers.databases.mariadb import MariaDB

from strongroom_cluster.database.port import DatabaseRejected, DatabaseUnreachable
from strongroom_cluster.mysql.address import MySQLAddress, load_tls_context
from strongroom_cluster.mysql.connection import connect
from strongroom_storage.errors import StorageError

pytestmark = pytest.mark.integration


async def require_writable(harness: DatabaseHarness) -> None:
    await harness.start("a")
    index = await (await harness.leader()).log.propose(write("k", b"v"))
    assert (await harness.start("b", campaigns=False)).applied_index == index
    await harness.close()


async def test_a_failed_login_is_logged_without_the_password(harness: DatabaseHarness):
    harness.url = harness.url.replace("vault_password", "hunter2")
    with capture_logs() as logs, pytest.raises(StorageError, match="Access denied for user 'vault'") as raised:
        await harness.start("a")
    assert "Access denied" in logs[0]["reason"]
    assert "hunter2" not in f"{logs} {raised.value}"


async def test_create_privilege_is_needed_only_until_the_database_is_created(harness: DatabaseHarness, database_server):
    user, password = uuid4().hex, "p\N{EURO SIGN} @/x"
    database_server.sql(
        f"CREATE USER '{user}'@'%' IDENTIFIED BY '{password}'",
        f"GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON `o``d-{user}`.* TO '{user}'@'%'",
    )
    harness.url = f"mysql://{user}:{quote(password, safe='')}@{database_server.address}/o`d-{user}"
    await require_writable(harness)
    database_server.sql(f"REVOKE CREATE ON `o``d-{user}`.* FROM '{user}'@'%'")
    await require_writable(harness)


async def test_an_ed25519_user_logs_in_with_the_right_password_only(harness: DatabaseHarness, database_server):
    if not isinstance(database_server, MariaDB):
        pytest.skip("not applicable: only MariaDB has this plugin")
    user, password = uuid4().hex, "p\N{EURO SIGN}"
    database_server.sql(
        f"CREATE USER '{user}'@'%' IDENTIFIED VIA ed25519 USING PASSWORD('{password}')",
        f"GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON `{user}`.* TO '{user}'@'%'",
    )
    harness.url = f"mysql://{user}:{quote(password)}@{database_server.address}/{user}"
    await require_writable(harness)
    with pytest.raises(DatabaseRejected, match="Access denied"):
        await connect(MySQLAddress("127.0.0.1", database_server.port, user, "wrong", None))


async def test_unsupported_authentication_plugin_is_reported_with_the_supported_ones():
    async def request_plugin(reader, writer):
        writer.write(build_greeting(b"mysql_native_password"))
        await reader.readexactly(int.from_bytes((await reader.readexactly(4))[:3], "little"))
        request = b"\xfeauth_gssapi_client\x00"
        writer.write(bytes([len(request), 0, 0, 2]) + request)
        writer.close()

    async with await asyncio.start_server(request_plugin, "127.0.0.1", 0) as server:
        with pytest.raises(DatabaseRejected, match=r"plugin auth_gssapi_client; supported are .*client_ed25519"):
            await connect(MySQLAddress("127.0.0.1", server.sockets[0].getsockname()[1], "vault", "hunter2", None))


async def test_tables_that_a_crashed_node_left_incomplete_are_completed(harness: DatabaseHarness):
    await harness.start("a", campaigns=False)
    await harness.stop("a")
    await harness.sql("DROP TABLE {lead}, {nodes}")
    await harness.start("b")
    await harness.leader()


@pytest.mark.parametrize(
    ("statement", "reason"),
    [("DELETE FROM {lead}", "restore all tables from one backup"), ("ALTER TABLE {lead} ENGINE = MyISAM", "ENGINE")],
)
async def test_tables_that_cannot_fence_a_leader_are_rejected(harness: DatabaseHarness, statement, reason):
    await require_writable(harness)
    await harness.sql(statement)
    with pytest.raises(StorageError, match=reason):
        await harness.start("c")


async def test_server_defaults_are_overridden_and_risky_settings_are_logged(tmp_path, running_server):
    options = ("--autocommit=0", "--transaction-isolation=SERIALIZABLE", "--sql-mode=ANSI,NO_BACKSLASH_ESCAPES")
    options += ("--default-storage-engine=MyISAM", "--default-time-zone=+05:00", "--character-set-server=latin1")
    with running_server(*options, "--completion-type=CHAIN", "--log-bin=binlog", "--sync-binlog=0") as server:
        server.sql("SET GLOBAL sql_safe_updates = 1, sql_select_limit = 1")
        harness = DatabaseHarness(tmp_path, server.url, "it's \\ \N{EURO SIGN}")
        with capture_logs() as logs:
            await require_writable(harness)  # an open transaction would hide the entry, or block the second node
        for name in ("innodb_flush_log_at_trx_commit = 0", "sync_binlog = 0"):
            assert sum(name in log["event"] for log in logs) == 2, "once on each node"
        server.sql("SET GLOBAL binlog_format = STATEMENT")
        harness.settings["connect_retries_max"] = 0  # retrying cannot help
        with pytest.raises(StorageError, match="binlog_format = STATEMENT"):
            await harness.start("a")


async def test_tls_verifies_the_chain_and_the_name(tmp_path, running_server):
    ca, other_ca = SampleCA(now=time.time()), SampleCA("Other", now=time.time())
    issued = ca.issue("db", names=[x509.DNSName("localhost")], usages=[ExtendedKeyUsageOID.SERVER_AUTH])
    with running_server() as server:
        for name, text in {"ca": ca.pem, "other": other_ca.pem, "cert": issued.pem, "key": issued.key_pem}.items():
            (server.home / name).write_text(text)
        plain_url = server.url.partition("?")[0].replace("127.0.0.1", "localhost")
        server.sql("ALTER USER 'vault'@'%' REQUIRE SSL")
        server.stop()
        server.options += [f"--ssl-{name}={server.home}/{name}" for name in ("ca", "cert", "key")]
        server.start()
        # A real node, because its event loop has another TLS implementation.
        with running_database_cluster(tmp_path / "node", f"{plain_url}?tls_ca_file={server.home}/ca", 1) as cluster:
            cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv"})
        for url, reason in {
            plain_url: "Access denied",
            f"{plain_url}?tls_ca_file={server.home}/other": "certificate verify failed",
            f"{plain_url.replace('localhost', '127.0.0.1')}?tls_ca_file={server.home}/ca": "IP address mismatch",
        }.items():
            with pytest.raises(StorageError, match=reason):
                await DatabaseHarness(tmp_path, url).start("c")


def build_greeting(plugin: bytes) -> bytes:
    """Build the first packet of a server without TLS."""
    capabilities = struct.pack("<HBHHB", 0xF7FF, 45, 2, 0x00FF, 21)
    body = b"\x0a8.0.36\x00" + bytes(4) + b"12345678\x00" + capabilities + bytes(10) + b"123456789012\x00" + plugin
    return struct.pack("<I", len(body) + 1) + body + b"\x00"


@pytest.mark.parametrize(
    ("greeting", "has_ca", "error", "reason"),
    [
        (build_greeting(b"mysql_native_password"), True, DatabaseRejected, "does not support TLS"),
        (build_greeting(b"mysql_clear_password"), False, DatabaseRejected, "password in plaintext"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", False, DatabaseUnreachable, "127.0.0.1"),
        (b"\x01\x00\x00\x00\x0a", False, DatabaseUnreachable, "not a MySQL server"),
    ],
    ids=["no-tls", "cleartext", "http", "truncated"],
)
async def test_credentials_are_not_sent_to_an_insecure_or_non_mysql_server(tmp_path, greeting, has_ca, error, reason):
    (tmp_path / "ca").write_text(SampleCA(now=time.time()).pem)
    received = asyncio.get_running_loop().create_future()

    async def greet(reader, writer):
        writer.write(greeting)
        received.set_result(await reader.read())
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as server:
        tls = load_tls_context(str(tmp_path / "ca")) if has_ca else None
        with pytest.raises(error, match=reason):
            await connect(MySQLAddress("127.0.0.1", server.sockets[0].getsockname()[1], "vault", "hunter2", tls))
        assert await received == b""
