"""The MySQL plugin against MariaDB, which commits each statement separately."""

import re
from contextlib import closing, nullcontext
from uuid import uuid4

import pymysql
import pytest
from structlog.testing import capture_logs
from support.harness.due_work import revoke_all_due
from support.harness.node import running_node
from support.samples.certificates import SampleCA
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.mariadb import MariaDB

from strongroom_node.sdk.errors import BadRequest, NotFound

CREATE = "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'; GRANT SELECT ON app.* TO '{{name}}'@'%';"


def fetch_rows(server, statement, user=ADMIN, password=ADMIN_PASSWORD):
    session = pymysql.connect(host="127.0.0.1", port=server.port, user=user, password=password)
    try:
        with session.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall()
    finally:
        session.close()


def list_dynamic_users(server):
    return [name for (name,) in fetch_rows(server, "SELECT user FROM mysql.user WHERE user LIKE 'v-%'")]


@pytest.fixture
async def node(mariadb):
    async with running_node() as node:
        await node.request("update", "sys/mounts/database", type="database")
        await node.request(
            "update",
            "database/config/my",
            plugin_name="mysql-database-plugin",
            connection_url=f"{{{{username}}}}:{{{{password}}}}@tcp({mariadb.address})/",
            allowed_roles="*",
            username=ADMIN,
            password=ADMIN_PASSWORD,
        )
        await node.request("update", "database/roles/app", db_name="my", creation_statements=CREATE, default_ttl="1h")
        yield node


async def test_user_is_created_renewed_and_dropped_with_its_lease(node, mariadb):
    response = await node.request("read", "database/creds/app")
    account = response.data["username"], response.data["password"]
    assert fetch_rows(mariadb, "SELECT 1", *account) == ((1,),)
    await node.request("update", "sys/leases/renew", lease_id=response.secret.lease_id, increment=7200)
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    with pytest.raises(pymysql.OperationalError, match="Access denied"):
        fetch_rows(mariadb, "SELECT 1", *account)
    assert list_dynamic_users(mariadb) == []


async def test_partially_created_user_is_dropped_before_the_error_is_returned(node, mariadb):
    broken = CREATE + "GRANT SELECT ON app.* TO nobody_here IDENTIFIEDD BY '{{password}}'"
    await node.request("update", "database/roles/broken", db_name="my", creation_statements=broken)
    error = await node.expect_error("read", "database/creds/broken")
    assert isinstance(error, BadRequest)
    assert "near 'IDENTIFIEDD BY […]'" in str(error)
    assert list_dynamic_users(mariadb) == []


async def test_partially_created_user_is_dropped_later_if_the_first_drop_fails(node, mariadb, creation_waits):
    """INSERT on the `mysql` schema allows creating users, but not dropping them."""
    fetch_rows(mariadb, "CREATE USER maker@'%' IDENTIFIED BY 'first'")
    fetch_rows(mariadb, "GRANT SELECT, INSERT ON mysql.* TO maker@'%'")
    await node.request("update", "database/config/my", username="maker", password="first")
    error = await node.expect_error("read", "database/creds/app")
    assert isinstance(error, BadRequest)
    assert len(list_dynamic_users(mariadb)) == 1
    fetch_rows(mariadb, "GRANT CREATE USER ON *.* TO maker@'%'")
    await node.request("update", "database/reset/my")
    node.time += 61
    await revoke_all_due(node.core.components.expiration)
    assert (list_dynamic_users(mariadb), creation_waits) == ([], [40])
    fetch_rows(mariadb, "DROP USER maker@'%'")


async def test_static_role_password_is_rotated_on_creation(node, mariadb):
    fetch_rows(mariadb, "CREATE USER app@'%' IDENTIFIED BY 'first'")
    await node.request("update", "database/static-roles/app2", db_name="my", username="app", rotation_period="1h")
    data = (await node.request("read", "database/static-creds/app2")).data
    assert fetch_rows(mariadb, "SELECT 1", data["username"], data["password"]) == ((1,),)
    fetch_rows(mariadb, "DROP USER app@'%'")


async def test_revoke_prefix_drops_all_users(node, mariadb):
    for _ in range(5):
        await node.request("read", "database/creds/app")
    assert len(list_dynamic_users(mariadb)) == 5
    await node.request("update", "sys/leases/revoke-prefix/database/creds/app", sync=True)
    assert list_dynamic_users(mariadb) == []


async def test_user_that_the_mount_did_not_create_is_neither_dropped_nor_listed_as_unleased(node, mariadb):
    """A template without a random component can generate the name of an existing, unrelated user."""
    fetch_rows(mariadb, "CREATE USER app@'%' IDENTIFIED BY 'first'")
    await node.request("update", "database/config/my", username_template="{{.RoleName}}", password=ADMIN_PASSWORD)
    assert 'user "app" already exists' in str(await node.expect_error("read", "database/creds/app"))
    assert fetch_rows(mariadb, "SELECT 1", "app", "first") == ((1,),)
    assert isinstance(await node.expect_error("list", "database/unleased/my"), NotFound)
    assert "was not created by this mount" in str(await node.expect_error("delete", "database/unleased/my/app"))
    fetch_rows(mariadb, "DROP USER app@'%'")


async def test_host_bound_user_is_not_created_without_select_on_mysql_user(node, mariadb):
    """The CREATE USER privilege does not include listing users, which revocation needs to find their hosts."""
    fetch_rows(mariadb, "CREATE USER maker@'%' IDENTIFIED BY 'first'")
    fetch_rows(mariadb, "GRANT CREATE USER ON *.* TO maker@'%'")
    fetch_rows(mariadb, "CREATE USER app@'%' IDENTIFIED BY 'first'")
    await node.request("update", "database/config/my", username="maker", password="first")
    bound = "CREATE USER '{{name}}'@'127.0.0.1' IDENTIFIED BY '{{password}}'"
    await node.request("update", "database/roles/bound", db_name="my", creation_statements=bound)
    assert "grant SELECT" in str(await node.expect_error("read", "database/creds/bound"))
    await node.request(
        "update", "database/roles/app", db_name="my", creation_statements=bound.replace("127.0.0.1", "%")
    )
    response = await node.request("read", "database/creds/app")
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert list_dynamic_users(mariadb) == []
    await node.request("update", "database/config/my", username_template="{{.RoleName}}")
    assert "CREATE USER failed" in str(await node.expect_error("read", "database/creds/app"))
    assert fetch_rows(mariadb, "SELECT 1", "app", "first") == ((1,),)
    fetch_rows(mariadb, "DROP USER app@'%', maker@'%'")


async def test_tls_ca_makes_tls_mandatory(node, mariadb):
    """MariaDB has no certificate, and MySQL has one from another CA. Neither receives the password."""
    ca_pem = SampleCA().pem
    error = await node.expect_error("update", "database/config/my", tls_ca=ca_pem, password=ADMIN_PASSWORD)
    assert ("does not support TLS" if isinstance(mariadb, MariaDB) else "is not trusted") in str(error)


async def test_static_role_warns_if_its_two_users_have_different_database_roles(node, mariadb):
    for statement in ("CREATE USER a, b", "CREATE ROLE shop", "GRANT shop TO a"):
        fetch_rows(mariadb, statement)
    fields = {"username": "a", "second_username": "b", "rotation_period": "1h"}
    written = await node.request("update", "database/static-roles/turns", db_name="my", **fields)
    assert "only one of a and b is a member of shop:" in written.warnings[0]
    await node.request("delete", "database/static-roles/turns")
    fetch_rows(mariadb, "DROP USER a, b")
    fetch_rows(mariadb, "DROP ROLE shop")


@pytest.fixture
async def limited_admin(node, mariadb):
    """Switch the connection to a user with only the documented privileges."""
    fetch_rows(mariadb, "CREATE USER maker@'%' IDENTIFIED BY 'first'")
    fetch_rows(mariadb, "GRANT CREATE USER ON *.* TO maker@'%'")
    fetch_rows(mariadb, "GRANT SELECT ON mysql.user TO maker@'%'")
    fetch_rows(mariadb, "GRANT SELECT, CREATE VIEW ON app.* TO maker@'%' WITH GRANT OPTION")
    await node.request("update", "database/config/my", username="maker", password="first")
    yield
    fetch_rows(mariadb, "DROP USER maker@'%'")


async def test_revocation_with_end_sessions_reports_missing_admin_privileges(node, mariadb, limited_admin):
    await node.request("update", "database/config/my", end_sessions=True)
    lease = await node.request("read", "database/creds/app")
    revocation = {"lease_id": lease.secret.lease_id, "sync": True}
    account = {"user": lease.data["username"], "password": lease.data["password"]}
    with closing(pymysql.connect(host="127.0.0.1", port=mariadb.port, **account)) as session:
        for privilege in ("PROCESS", "CONNECTION ADMIN" if isinstance(mariadb, MariaDB) else "CONNECTION_ADMIN"):
            error = await node.expect_error("update", "sys/leases/revoke", **revocation)
            assert "requires the privileges PROCESS and CONNECTION_ADMIN" in str(error)
            assert list_dynamic_users(mariadb) == []
            fetch_rows(mariadb, f"GRANT {privilege} ON *.* TO maker@'%'")
            await node.request("update", "database/reset/my")
        await node.request("update", "sys/leases/revoke", **revocation)
        with pytest.raises(pymysql.OperationalError):
            session.query("SELECT sleep(30)")


def open_session(mariadb, lease):
    account = {"user": lease.data["username"], "password": lease.data["password"]}
    return closing(pymysql.connect(host="127.0.0.1", port=mariadb.port, **account))


async def grant_session_privileges(node, mariadb, count=2):
    for privilege in ("PROCESS", "CONNECTION ADMIN" if isinstance(mariadb, MariaDB) else "CONNECTION_ADMIN")[:count]:
        fetch_rows(mariadb, f"GRANT {privilege} ON *.* TO maker@'%'")
    await node.request("update", "database/reset/my")


@pytest.mark.parametrize("end", ["sync", "queued", "prefix", "token", "expiry"])
async def test_sessions_end_unless_the_lease_expires(node, mariadb, limited_admin, end):
    await grant_session_privileges(node, mariadb)
    token = (await node.request("update", "auth/token/create")).auth.client_token
    lease = await node.request("read", "database/creds/app", token)
    with open_session(mariadb, lease) as session:
        if end == "expiry":
            node.time += 3601
        elif end == "token":
            await node.request("update", "auth/token/revoke", token=token)
        elif end == "prefix":
            await node.request("update", "sys/leases/revoke-prefix/database/creds/app")
        else:
            await node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=end == "sync")
        await revoke_all_due(node.core.components.expiration)
        assert list_dynamic_users(mariadb) == []
        with nullcontext() if end == "expiry" else pytest.raises(pymysql.OperationalError):
            session.query("SELECT sleep(0.5)")


@pytest.mark.parametrize(("privilege_count", "reason"), [(0, "cannot list sessions"), (1, "cannot kill the sessions")])
@pytest.mark.parametrize("path", ["revoke/{}", "revoke-prefix/database/creds/app"])
async def test_user_is_dropped_and_sessions_are_reported_without_the_privileges(
    node, mariadb, limited_admin, path, privilege_count, reason
):
    await grant_session_privileges(node, mariadb, privilege_count)
    lease = await node.request("read", "database/creds/app")
    with open_session(mariadb, lease), capture_logs() as logs:
        response = await node.request("update", "sys/leases/" + path.format(lease.secret.lease_id))
    (warning,) = response.warnings
    assert all(text in warning for text in (lease.data["username"], reason, "PROCESS and CONNECTION_ADMIN"))
    assert [entry["user"] for entry in logs if "still be open" in entry["event"]] == [lease.data["username"]]
    assert list_dynamic_users(mariadb) == []
    await node.expect_error("update", "sys/leases/lookup", lease_id=lease.secret.lease_id)


async def test_sessions_end_through_the_procedure_of_rds_without_connection_admin(node, mariadb, limited_admin):
    fetch_rows(mariadb, "CREATE PROCEDURE mysql.rds_kill(thread BIGINT) SQL SECURITY DEFINER KILL thread")
    try:
        fetch_rows(mariadb, "GRANT EXECUTE ON PROCEDURE mysql.rds_kill TO maker@'%'")
        await grant_session_privileges(node, mariadb, count=1)
        lease = await node.request("read", "database/creds/app")
        with open_session(mariadb, lease) as first, open_session(mariadb, lease) as second:
            assert await node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id) is None
            for session in (first, second):
                with pytest.raises(pymysql.OperationalError):
                    session.query("SELECT sleep(30)")
    finally:
        fetch_rows(mariadb, "DROP PROCEDURE mysql.rds_kill")


async def test_account_is_locked_if_the_revocation_statements_fail(node, mariadb):
    await node.request("update", "database/roles/app", revocation_statements="DROP PERSON '{{name}}'")
    lease = await node.request("read", "database/creds/app")
    revocation = {"lease_id": lease.secret.lease_id, "sync": True}
    assert "Error 1064" in str(await node.expect_error("update", "sys/leases/revoke", **revocation))
    with pytest.raises(pymysql.OperationalError, match="locked"):
        fetch_rows(mariadb, "SELECT 1", lease.data["username"], lease.data["password"])
    assert len(fetch_rows(mariadb, f"SHOW GRANTS FOR '{lease.data['username']}'")) == 1  # USAGE
    await node.request("update", "database/roles/app", revocation_statements="")
    await node.request("update", "sys/leases/revoke", **revocation)


async def test_comments_are_skipped_and_session_state_does_not_leak(node, mariadb):
    leaky = {"creation_statements": f"# the shop's readers\nUSE app; {CREATE} SET @leak = 1"}
    leaky["revocation_statements"] = (
        "SELECT IF(@leak, (SELECT 1 UNION SELECT 2), 0); SET @leak = 1; DROP USER '{{name}}'"
    )
    await node.request("update", "database/roles/leaky", db_name="my", **leaky)
    await node.request("update", "database/roles/app", creation_statements=CREATE + "GRANT SELECT ON t TO '{{name}}'")
    for _ in range(2):
        await node.request("read", "database/creds/leaky")
    assert "No database selected" in str(await node.expect_error("read", "database/creds/app"))
    await node.request("update", "sys/leases/revoke-prefix/database/creds/leaky", sync=True)
    assert list_dynamic_users(mariadb) == []


@pytest.mark.parametrize(("host", "options"), [("10.%", ""), ("%", "REQUIRE X509"), ("%", "ACCOUNT LOCK")])
async def test_rotated_password_is_stored_with_a_warning_if_the_verification_login_is_impossible(
    node, mariadb, host, options
):
    fetch_rows(mariadb, f"CREATE USER app@'{host}' IDENTIFIED BY 'first' {options}")
    statement = f"ALTER USER '{{{{name}}}}'@'{host}' IDENTIFIED BY '{{{{password}}}}'"
    role = {"db_name": "my", "username": "app", "rotation_period": "1h", "rotation_statements": statement}
    assert "verification login" in (await node.request("update", "database/static-roles/static", **role)).warnings[0]
    assert "verification login" in (await node.request("update", "database/rotate-role/static")).warnings[0]
    password = (await node.request("read", "database/static-creds/static")).data["password"]
    fetch_rows(mariadb, f"RENAME USER app@'{host}' TO reachable@'%'")
    fetch_rows(mariadb, "ALTER USER reachable@'%' REQUIRE NONE ACCOUNT UNLOCK")
    assert fetch_rows(mariadb, "SELECT 1", "reachable", password) == ((1,),)
    fetch_rows(mariadb, "DROP USER reachable@'%'")


async def test_password_is_stored_if_a_later_rotation_statement_fails(node, mariadb):
    fetch_rows(mariadb, "CREATE USER app@'%' IDENTIFIED BY 'first'")
    statements = [f"ALTER USER '{{{{name}}}}'@'{host}' IDENTIFIED BY '{{{{password}}}}'" for host in ("%", "10.%")]
    role = {"db_name": "my", "username": "app", "rotation_period": "1h", "rotation_statements": statements}
    assert (
        "a rotation statement failed" in (await node.request("update", "database/static-roles/s", **role)).warnings[0]
    )
    password = (await node.request("read", "database/static-creds/s")).data["password"]
    assert fetch_rows(mariadb, "SELECT 1", "app", password) == ((1,),)
    fetch_rows(mariadb, "DROP USER app@'%'")


@pytest.mark.parametrize("kind", ["legacy", "rds", "aurora"])
async def test_legacy_plugins_generate_names_of_16_characters(node, kind):
    await node.request("update", "database/config/my", plugin_name=f"mysql-{kind}-database-plugin")
    await node.request("update", "database/roles/long-name", db_name="my", creation_statements=CREATE)
    lease = await node.request("read", "database/creds/long-name")
    assert re.fullmatch(r"v-long-\w{9}", lease.data["username"])
    await node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=True)


async def test_root_dynamic_and_static_users_may_have_ed25519_passwords(node, mariadb):
    root, static = f"root-{uuid4().hex}", f"app-{uuid4().hex}"
    create = "CREATE USER '{{name}}'@'%' IDENTIFIED VIA ed25519 USING PASSWORD('{{password}}')"
    rotate = "SET PASSWORD FOR '{{name}}'@'%' = PASSWORD('{{password}}')"
    mariadb.sql(*(create.replace("{{name}}", name).replace("{{password}}", "first") for name in (root, static)))
    mariadb.sql(f"GRANT ALL ON *.* TO '{root}'@'%' WITH GRANT OPTION")
    await node.request("update", "database/config/my", username=root, password="first", root_rotation_statements=rotate)
    assert await node.request("update", "database/rotate-root/my") is None
    await node.request("update", "database/reset/my")
    role = {"db_name": "my", "username": static, "rotation_period": "1h", "rotation_statements": rotate}
    assert await node.request("update", "database/static-roles/static", **role) is None
    await node.request("update", "database/roles/app", creation_statements=create)
    responses = [await node.request("read", f"database/{path}") for path in ("creds/app", "static-creds/static")]
    for response in responses:
        assert fetch_rows(mariadb, "SELECT 1", response.data["username"], response.data["password"]) == ((1,),)
    names = (root, static, responses[0].data["username"])
    assert mariadb.sql(f"SELECT plugin FROM mysql.user WHERE user IN {names}") == [("ed25519",)] * 3
    await node.request("update", "sys/leases/revoke", lease_id=responses[0].secret.lease_id, sync=True)
    assert list_dynamic_users(mariadb) == []
    mariadb.sql(f"DROP USER '{root}'@'%', '{static}'@'%'")


@pytest.mark.parametrize("owner", ["config/my", "roles/app"])
async def test_nonexistent_password_policy_warns_on_write_and_fails_user_creation(node, mariadb, owner):
    policy = {"password_policy": "later"}
    fields = policy if owner == "config/my" else {"credential_config": policy}
    assert '"later" does not exist' in (await node.request("update", f"database/{owner}", **fields)).warnings[0]
    role = {"db_name": "my", "username": "absent", "rotation_period": "1h", "credential_config": policy}
    for operation, path, body in (("read", "creds/app", {}), ("update", "static-roles/static", role)):
        with pytest.raises(BadRequest, match='password policy "later" does not exist'):
            await node.request(operation, f"database/{path}", **body)
    assert list_dynamic_users(mariadb) == []
    response = await node.request("update", "database/static-roles/static", **role, skip_import_rotation=True)
    assert '"later" does not exist' in response.warnings[0]
    await node.request(
        "update", "sys/policies/password/later", policy='length = 40\nrule "charset" { charset = "abc" }'
    )
    response = await node.request("read", "database/creds/app")
    assert len(response.data["password"]) == 40
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)


async def test_config_read_returns_a_username_only_if_the_field_was_written(node, mariadb):
    async def write_and_read(**fields):
        await node.request("update", "database/config/url", plugin_name="mysql-database-plugin", **fields)
        return (await node.request("read", "database/config/url")).data["connection_details"]

    details = await write_and_read(connection_url=f"{ADMIN}:{ADMIN_PASSWORD}@tcp({mariadb.address})/")
    assert "username" not in details
    assert details["connection_url"] == f"{ADMIN}:{{{{password}}}}@tcp({mariadb.address})/"
    assert (await write_and_read(username="unused"))["username"] == "unused"
    assert (await write_and_read(allowed_roles="*"))["username"] == "unused"
    template = f"{{{{username}}}}:{{{{password}}}}@tcp({mariadb.address})/"
    assert (await write_and_read(connection_url=template))["username"] == ADMIN
