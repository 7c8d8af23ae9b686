"""MariaDB, which commits each statement by itself."""

import re
from contextlib import closing
from uuid import uuid4

import pymysql
import pytest
from support.harness.due_work import revoke_all_due
from support.harness.node import running_node
from support.samples.certificates import Authority
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.mariadb import MariaDB

from strongroom_node.sdk.errors import BadRequest, NotFound

CREATE = "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'; GRANT SELECT ON app.* TO '{{name}}'@'%';"


def rows(server, statement, user=ADMIN, password=ADMIN_PASSWORD):
    session = pymysql.connect(host="127.0.0.1", port=server.port, user=user, password=password)
    try:
        with session.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall()
    finally:
        session.close()


def made_users(server):
    return [name for (name,) in rows(server, "SELECT user FROM mysql.user WHERE user LIKE 'v-%'")]


@pytest.fixture
async def node(mariadb):
    async with running_node() as made:
        await made.request("update", "sys/mounts/database", type="database")
        await made.request(
            "update",
            "database/config/my",
            plugin_name="mysql-database-plugin",
            connection_url=f"{{{{username}}}}:{{{{password}}}}@tcp({mariadb.address})/",
            allowed_roles="*",
            username=ADMIN,
            password=ADMIN_PASSWORD,
        )
        await made.request("update", "database/roles/app", db_name="my", creation_statements=CREATE, default_ttl="1h")
        yield made


async def test_a_user_lasts_as_long_as_its_lease(node, mariadb):
    made = await node.request("read", "database/creds/app")
    account = made.data["username"], made.data["password"]
    assert rows(mariadb, "SELECT 1", *account) == ((1,),)
    await node.request("update", "sys/leases/renew", lease_id=made.secret.lease_id, increment=7200)
    await node.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)
    with pytest.raises(pymysql.OperationalError, match="Access denied"):
        rows(mariadb, "SELECT 1", *account)
    assert made_users(mariadb) == []


async def test_a_user_that_was_made_in_part_is_gone_when_the_error_is_answered(node, mariadb):
    broken = CREATE + "GRANT SELECT ON app.* TO nobody_here IDENTIFIEDD BY '{{password}}'"
    await node.request("update", "database/roles/broken", db_name="my", creation_statements=broken)
    refusal = await node.expect_error("read", "database/creds/broken")
    assert isinstance(refusal, BadRequest)
    assert "near 'IDENTIFIEDD BY […]'" in str(refusal)
    assert made_users(mariadb) == []


async def test_a_user_that_was_made_in_part_and_cannot_be_removed_is_not_forgotten(node, mariadb, creation_waits):
    """Whoever may write to `mysql` may make users, and not remove them."""
    rows(mariadb, "CREATE USER maker@'%' IDENTIFIED BY 'first'")
    rows(mariadb, "GRANT SELECT, INSERT ON mysql.* TO maker@'%'")
    await node.request("update", "database/config/my", username="maker", password="first")
    refusal = await node.expect_error("read", "database/creds/app")
    assert isinstance(refusal, BadRequest)
    assert len(made_users(mariadb)) == 1
    rows(mariadb, "GRANT CREATE USER ON *.* TO maker@'%'")
    await node.request("update", "database/reset/my")
    node.time += 61
    await revoke_all_due(node.core.components.expiration)
    assert (made_users(mariadb), creation_waits) == ([], [40])
    rows(mariadb, "DROP USER maker@'%'")


async def test_the_password_of_a_static_role_changes(node, mariadb):
    rows(mariadb, "CREATE USER app@'%' IDENTIFIED BY 'first'")
    await node.request("update", "database/static-roles/app2", db_name="my", username="app", rotation_period="1h")
    given = (await node.request("read", "database/static-creds/app2")).data
    assert rows(mariadb, "SELECT 1", given["username"], given["password"]) == ((1,),)
    rows(mariadb, "DROP USER app@'%'")


async def test_many_users_are_removed_together(node, mariadb):
    for _ in range(5):
        await node.request("read", "database/creds/app")
    assert len(made_users(mariadb)) == 5
    await node.request("update", "sys/leases/revoke-prefix/database/creds/app", sync=True)
    assert made_users(mariadb) == []


async def test_users_of_others_stay_and_are_not_listed(node, mariadb):
    """Without a random part, a name may be that of a user who is no concern of the node."""
    rows(mariadb, "CREATE USER app@'%' IDENTIFIED BY 'first'")
    await node.request("update", "database/config/my", username_template="{{.RoleName}}", password=ADMIN_PASSWORD)
    assert 'user "app" already exists' in str(await node.expect_error("read", "database/creds/app"))
    assert rows(mariadb, "SELECT 1", "app", "first") == ((1,),)
    assert isinstance(await node.expect_error("list", "database/unleased/my"), NotFound)
    assert "was not created by this mount" in str(await node.expect_error("delete", "database/unleased/my/app"))
    rows(mariadb, "DROP USER app@'%'")


async def test_a_user_that_cannot_be_found_again_is_not_made(node, mariadb):
    """Whoever may make users may not always read which there are."""
    rows(mariadb, "CREATE USER maker@'%' IDENTIFIED BY 'first'")
    rows(mariadb, "GRANT CREATE USER ON *.* TO maker@'%'")
    rows(mariadb, "CREATE USER app@'%' IDENTIFIED BY 'first'")
    await node.request("update", "database/config/my", username="maker", password="first")
    bound = "CREATE USER '{{name}}'@'127.0.0.1' IDENTIFIED BY '{{password}}'"
    await node.request("update", "database/roles/bound", db_name="my", creation_statements=bound)
    assert "grant SELECT" in str(await node.expect_error("read", "database/creds/bound"))
    await node.request(
        "update", "database/roles/app", db_name="my", creation_statements=bound.replace("127.0.0.1", "%")
    )
    made = await node.request("read", "database/creds/app")
    await node.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)
    assert made_users(mariadb) == []
    await node.request("update", "database/config/my", username_template="{{.RoleName}}")
    assert "CREATE USER failed" in str(await node.expect_error("read", "database/creds/app"))
    assert rows(mariadb, "SELECT 1", "app", "first") == ((1,),)
    rows(mariadb, "DROP USER app@'%', maker@'%'")


async def test_certificates_ask_for_tls(node, mariadb):
    """MariaDB has no certificate, and MySQL one of another CA. Neither gets the password."""
    authority = Authority().pem
    refusal = await node.expect_error("update", "database/config/my", tls_ca=authority, password=ADMIN_PASSWORD)
    assert ("the server has no TLS" if isinstance(mariadb, MariaDB) else "is not trusted") in str(refusal)


async def test_two_users_with_other_rights_are_noticed(node, mariadb):
    for statement in ("CREATE USER a, b", "CREATE ROLE shop", "GRANT shop TO a"):
        rows(mariadb, statement)
    turns = {"username": "a", "second_username": "b", "rotation_period": "1h"}
    written = await node.request("update", "database/static-roles/turns", db_name="my", **turns)
    assert "only one of a and b is a member of shop:" in written.warnings[0]
    await node.request("delete", "database/static-roles/turns")
    rows(mariadb, "DROP USER a, b")
    rows(mariadb, "DROP ROLE shop")


@pytest.fixture
async def maker(node, mariadb):
    """Switch the connection to a user with only the documented privileges."""
    rows(mariadb, "CREATE USER maker@'%' IDENTIFIED BY 'first'")
    rows(mariadb, "GRANT CREATE USER ON *.* TO maker@'%'")
    rows(mariadb, "GRANT SELECT ON mysql.user TO maker@'%'")
    rows(mariadb, "GRANT SELECT, CREATE VIEW ON app.* TO maker@'%' WITH GRANT OPTION")
    await node.request("update", "database/config/my", username="maker", password="first")
    yield
    rows(mariadb, "DROP USER maker@'%'")


async def test_end_sessions_names_the_privileges_that_it_lacks(node, mariadb, maker):
    await node.request("update", "database/config/my", end_sessions=True)
    lease = await node.request("read", "database/creds/app")
    revocation = {"lease_id": lease.secret.lease_id, "sync": True}
    account = {"user": lease.data["username"], "password": lease.data["password"]}
    with closing(pymysql.connect(host="127.0.0.1", port=mariadb.port, **account)) as session:
        for privilege in ("PROCESS", "CONNECTION ADMIN" if isinstance(mariadb, MariaDB) else "CONNECTION_ADMIN"):
            refusal = await node.expect_error("update", "sys/leases/revoke", **revocation)
            assert "needs PROCESS and CONNECTION_ADMIN" in str(refusal)
            assert made_users(mariadb) == []
            rows(mariadb, f"GRANT {privilege} ON *.* TO maker@'%'")
            await node.request("update", "database/reset/my")
        await node.request("update", "sys/leases/revoke", **revocation)
        with pytest.raises(pymysql.OperationalError):
            session.query("SELECT sleep(30)")


async def test_a_user_is_locked_out_if_the_operators_statements_fail(node, mariadb):
    await node.request("update", "database/roles/app", revocation_statements="DROP PERSON '{{name}}'")
    lease = await node.request("read", "database/creds/app")
    revocation = {"lease_id": lease.secret.lease_id, "sync": True}
    assert "Error 1064" in str(await node.expect_error("update", "sys/leases/revoke", **revocation))
    with pytest.raises(pymysql.OperationalError, match="locked"):
        rows(mariadb, "SELECT 1", lease.data["username"], lease.data["password"])
    assert len(rows(mariadb, f"SHOW GRANTS FOR '{lease.data['username']}'")) == 1  # USAGE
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
    assert made_users(mariadb) == []


@pytest.mark.parametrize(("host", "options"), [("10.%", ""), ("%", "REQUIRE X509"), ("%", "ACCOUNT LOCK")])
async def test_a_password_that_cannot_be_verified_is_returned(node, mariadb, host, options):
    rows(mariadb, f"CREATE USER app@'{host}' IDENTIFIED BY 'first' {options}")
    statement = f"ALTER USER '{{{{name}}}}'@'{host}' IDENTIFIED BY '{{{{password}}}}'"
    role = {"db_name": "my", "username": "app", "rotation_period": "1h", "rotation_statements": statement}
    assert "verification login" in (await node.request("update", "database/static-roles/static", **role)).warnings[0]
    assert "verification login" in (await node.request("update", "database/rotate-role/static")).warnings[0]
    password = (await node.request("read", "database/static-creds/static")).data["password"]
    rows(mariadb, f"RENAME USER app@'{host}' TO reachable@'%'")
    rows(mariadb, "ALTER USER reachable@'%' REQUIRE NONE ACCOUNT UNLOCK")
    assert rows(mariadb, "SELECT 1", "reachable", password) == ((1,),)
    rows(mariadb, "DROP USER reachable@'%'")


async def test_a_password_that_was_set_before_a_statement_failed_is_returned(node, mariadb):
    rows(mariadb, "CREATE USER app@'%' IDENTIFIED BY 'first'")
    statements = [f"ALTER USER '{{{{name}}}}'@'{host}' IDENTIFIED BY '{{{{password}}}}'" for host in ("%", "10.%")]
    role = {"db_name": "my", "username": "app", "rotation_period": "1h", "rotation_statements": statements}
    assert (
        "a rotation statement failed" in (await node.request("update", "database/static-roles/s", **role)).warnings[0]
    )
    password = (await node.request("read", "database/static-creds/s")).data["password"]
    assert rows(mariadb, "SELECT 1", "app", password) == ((1,),)
    rows(mariadb, "DROP USER app@'%'")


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
        assert rows(mariadb, "SELECT 1", response.data["username"], response.data["password"]) == ((1,),)
    names = (root, static, responses[0].data["username"])
    assert mariadb.sql(f"SELECT plugin FROM mysql.user WHERE user IN {names}") == [("ed25519",)] * 3
    await node.request("update", "sys/leases/revoke", lease_id=responses[0].secret.lease_id, sync=True)
    assert made_users(mariadb) == []
    mariadb.sql(f"DROP USER '{root}'@'%', '{static}'@'%'")


@pytest.mark.parametrize("owner", ["config/my", "roles/app"])
async def test_a_missing_password_policy_is_accepted_and_no_user_is_created_without_it(node, mariadb, owner):
    policy = {"password_policy": "later"}
    fields = policy if owner == "config/my" else {"credential_config": policy}
    assert '"later" does not exist' in (await node.request("update", f"database/{owner}", **fields)).warnings[0]
    role = {"db_name": "my", "username": "absent", "rotation_period": "1h", "credential_config": policy}
    for operation, path, body in (("read", "creds/app", {}), ("update", "static-roles/static", role)):
        with pytest.raises(BadRequest, match='password policy "later" does not exist'):
            await node.request(operation, f"database/{path}", **body)
    assert made_users(mariadb) == []
    response = await node.request("update", "database/static-roles/static", **role, skip_import_rotation=True)
    assert '"later" does not exist' in response.warnings[0]
    await node.request(
        "update", "sys/policies/password/later", policy='length = 40\nrule "charset" { charset = "abc" }'
    )
    response = await node.request("read", "database/creds/app")
    assert len(response.data["password"]) == 40
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)


async def test_a_read_returns_a_username_only_if_the_field_was_written(node, mariadb):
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
