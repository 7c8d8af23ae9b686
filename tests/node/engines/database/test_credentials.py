from contextlib import closing

import psycopg2
import pytest
from support.fakes.scripted_auth import log_in, mount_scripted
from support.harness.due_work import revoke_all_due
from support.servers.databases.postgres import running_postgres

from strongroom_node.engines.database.credentials import USER_SECRET
from strongroom_node.engines.database.database import Database
from strongroom_node.expiration.intents import LeaseIntent
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.request import Operation, Request

from .conftest import connect, fetch_rows, running_harness

USERS = "SELECT rolname FROM pg_roles WHERE rolname LIKE 'v-%'"


async def revoke(node, lease):
    await node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=True)


async def test_user_is_created_renewed_and_dropped_with_its_lease(node, run_sql):
    lease = await node.request("read", "database/creds/readonly")
    account = lease.data["username"], lease.data["password"]
    assert lease.secret.ttl == 3600
    assert run_sql("SELECT current_user", *account) == [(lease.data["username"],)]
    expiry_query = f"SELECT extract(epoch FROM rolvaliduntil)::float FROM pg_roles WHERE rolname = '{account[0]}'"
    assert abs(run_sql(expiry_query)[0][0] - (node.time + 3605)) < 2
    await node.request("update", "sys/leases/renew", lease_id=lease.secret.lease_id, increment=7200)
    assert abs(run_sql(expiry_query)[0][0] - (node.time + 7205)) < 2
    await revoke(node, lease)
    with pytest.raises(psycopg2.OperationalError, match="authentication failed"):
        run_sql("SELECT 1", *account)
    assert run_sql(USERS) == []


async def test_failed_creation_leaves_no_user_and_no_lease(node, run_sql):
    creation = 'CREATE ROLE "{{name}}" LOGIN PASSWORD \'{{password}}\'; GRANT nobody_here TO "{{name}}"'
    await node.request("update", "database/roles/half", db_name="pg", creation_statements=creation)
    error = await node.expect_error("read", "database/creds/half")
    assert 'failed to execute query: ERROR: role "nobody_here" does not exist (SQLSTATE 42704)' in str(error)
    assert run_sql(USERS) == []
    assert node.core.components.expiration._index.view.list_page("due") == []


async def test_user_is_dropped_if_its_creation_statements_fail_after_a_commit(node, run_sql, creation_waits):
    """PostgreSQL rolls back only the statements after the `COMMIT`."""
    creation = 'CREATE ROLE "{{name}}" LOGIN PASSWORD \'{{password}}\'; COMMIT; GRANT nobody_here TO "{{name}}"'
    await node.request("update", "database/roles/half", db_name="pg", creation_statements=creation)
    assert 'role "nobody_here" does not exist' in str(await node.expect_error("read", "database/creds/half"))
    node.time += 61
    await revoke_all_due(node.core.components.expiration)
    assert (run_sql(USERS), creation_waits) == ([], [25])


async def test_nul_is_replaced_in_a_username_and_rejected_in_a_statement(node, run_sql):
    """PostgreSQL truncates a message at a NUL, and responds with an error that looks like a broken connection."""
    await mount_scripted(node, "s")
    await node.policy("reader", 'path "database/creds/readonly" { capabilities = ["read"] }')
    caller = await log_in(node, "s", alias="a", display_name="a\0b", token={"policies": ["reader"]})
    lease = await node.request("read", "database/creds/readonly", caller.client_token)
    assert lease.data["username"].startswith("v-s-a_b-readonly-")
    assert run_sql("SELECT 1", lease.data["username"], lease.data["password"]) == [(1,)]
    await revoke(node, lease)
    await node.request("update", "database/roles/odd", db_name="pg", creation_statements='CREATE ROLE "{{name}}"; --\0')
    assert "a statement contains a NUL character" in str(await node.expect_error("read", "database/creds/odd"))
    assert run_sql(USERS) == []
    await revoke(node, await node.request("read", "database/creds/readonly"))


@pytest.mark.parametrize("suffix", ["", "; COMMIT; BEGIN", "; /* kept */ end", '; ROLLBACK; CREATE ROLE "{{name}}"'])
async def test_user_is_not_committed_before_its_write_ahead_lease_intent_is_stored(node, run_sql, monkeypatch, suffix):
    creation = f"CREATE ROLE \"{{{{name}}}}\" LOGIN PASSWORD '{{{{password}}}}'{suffix}"
    await node.request("update", "database/roles/checked", db_name="pg", creation_statements=creation)
    seen = []
    check = LeaseIntent.check

    async def check_then_fail(intent):
        await check(intent)
        seen.append(run_sql(USERS))
        raise Unavailable("the lead has ended")

    monkeypatch.setattr(LeaseIntent, "check", check_then_fail)
    assert "the lead has ended" in str(await node.expect_error("read", "database/creds/checked"))
    monkeypatch.undo()
    assert seen == [[]]
    assert run_sql(USERS) == []
    await revoke(node, await node.request("read", "database/creds/checked"))
    assert run_sql(USERS) == []


async def test_end_sessions_terminates_the_sessions_of_an_expired_user(node, run_sql, postgres):
    await connect(node, postgres.address, end_sessions=True)
    lease = await node.request("read", "database/creds/readonly")
    account = f"{lease.data['username']}:{lease.data['password']}"
    with closing(psycopg2.connect(f"postgresql://{account}@{postgres.address}/app")) as session:
        node.time += 3601
        await revoke_all_due(node.core.components.expiration)
        with pytest.raises(psycopg2.OperationalError):
            session.cursor().execute("SELECT 1")


async def test_users_can_be_revoked_after_their_connection_is_deleted(node, run_sql):
    lease = await node.request("read", "database/creds/readonly")
    await node.request("delete", "database/config/pg")
    assert "failed to find entry" in str(await node.expect_error("read", "database/creds/readonly"))
    await revoke(node, lease)
    assert run_sql(USERS) == []


async def test_name_collision_does_not_drop_the_user_of_another_lease(node, run_sql, postgres):
    """A template without a random component repeats the name, so the second creation fails."""
    await connect(node, postgres.address, username_template="v-always-the-same")
    first = await node.request("read", "database/creds/readonly")
    assert "already exists" in str(await node.expect_error("read", "database/creds/readonly"))
    node.time += 61
    await revoke_all_due(node.core.components.expiration)
    assert run_sql(USERS) == [("v-always-the-same",)]
    await revoke(node, first)
    assert run_sql(USERS) == []


async def test_unleased_users_can_be_listed_and_deleted(node, run_sql):
    leased = await node.request("read", "database/creds/readonly")
    lost = await node.request("read", "database/creds/readonly")
    await node.request("update", "database/roles/readonly", revocation_statements="SELECT no_such_function()")
    await node.request("update", f"sys/leases/revoke-force/{lost.secret.lease_id}")
    name = lost.data["username"]
    assert (await node.request("list", "database/unleased/pg")).data["keys"] == [name]
    assert "still has a lease" in str(
        await node.expect_error("delete", f"database/unleased/pg/{leased.data['username']}")
    )
    await node.request("delete", f"database/unleased/pg/{name}")
    assert run_sql(USERS) == [(leased.data["username"],)]
    await node.request("update", "database/roles/readonly", revocation_statements="")
    await revoke(node, leased)


@pytest.mark.integration
async def test_password_reaches_the_server_only_as_a_scram_hash_by_default():
    """The server may log statements, and with them a plaintext password."""
    with running_postgres(log_statement="all") as server:
        async with running_harness() as node:
            await connect(node, server.address)
            lease = await node.request("read", "database/creds/readonly")
            assert "SCRAM-SHA-256$4096:" in server.log
            assert lease.data["password"] not in server.log
            block = "DO $$ BEGIN CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'; END $$"
            await node.request("update", "database/roles/block", db_name="pg", creation_statements=block)
            lease = await node.request("read", "database/creds/block")
            assert fetch_rows(server, "SELECT 1", lease.data["username"], lease.data["password"]) == [(1,)]
            assert lease.data["password"] not in server.log
            await connect(node, server.address, password_authentication="password")
            lease = await node.request("read", "database/creds/readonly")
            assert lease.data["password"] in server.log


async def test_role_with_per_table_grants_gets_a_warning(node):
    creation = 'CREATE ROLE "{{name}}"; GRANT SELECT ON ALL TABLES IN SCHEMA public TO "{{name}}"'
    response = await node.request("update", "database/roles/crowded", db_name="pg", creation_statements=creation)
    assert "grant the privileges to a group role" in response.warnings[0]


async def test_username_cannot_escape_its_quotes_without_standard_conforming_strings(node, run_sql, postgres):
    run_sql("ALTER DATABASE app SET standard_conforming_strings = off")
    try:
        await connect(node, postgres.address, username_template="v-{{random 8}}\\")
        creation = "CREATE ROLE \"{{name}}\"; SELECT '{{name}}', 'more'"
        await node.request("update", "database/roles/quoted", db_name="pg", creation_statements=creation)
        lease = await node.request("read", "database/creds/quoted")
        assert run_sql(USERS) == [(lease.data["username"],)]
        await revoke(node, lease)
    finally:
        run_sql("ALTER DATABASE app RESET standard_conforming_strings")


async def test_line_comment_in_a_statement_ends_at_the_newline(node, run_sql):
    creation = "-- for reports\nCREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' -- until the evening"
    await node.request("update", "database/roles/noted", db_name="pg", creation_statements=creation)
    lease = await node.request("read", "database/creds/noted")
    assert run_sql("SELECT 1", lease.data["username"], lease.data["password"]) == [(1,)]
    await revoke(node, lease)


@pytest.mark.parametrize(
    "creation",
    [
        "-- app user\rCREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}';",
        "/* a /* nested */ user's comment */ CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'",
        'CREATE ROLE "{{name}}" LOGIN PASSWORD $pw${{password}}$pw$; SELECT $é$it\'s; "$é$',
        "CREATE ROLE U&\"{{name}}\" LOGIN PASSWORD U&'{{password}}'; SELECT E'a''b\\'c', E'a'\n'\\''",
        "DO $$ BEGIN -- it's code\n EXECUTE $q$CREATE ROLE {{name}} LOGIN PASSWORD '{{password}}'$q$; END $$",
        "DO $$ BEGIN EXECUTE format('CREATE ROLE %I LOGIN PASSWORD %L', $n${{name}}$n$, '{{password}}'); END $$",
        "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}';" + 'GRANT USAGE ON SCHEMA public TO "{{name}}";' * 500,
    ],
    ids=["cr", "nested-comment", "dollar-literal", "escapes", "execute", "format", "many"],
)
@pytest.mark.parametrize("authentication", ["scram-sha-256", "password"])
async def test_statements_are_tokenised_as_the_server_does(node, run_sql, creation, authentication):
    await node.request(
        "update", "sys/policies/password/odd", policy='length = 40\nrule "charset" { charset = "a\'\\\\;" }'
    )
    await node.request("update", "database/config/pg", password_policy="odd", password_authentication=authentication)
    assert await node.request("update", "database/roles/app", db_name="pg", creation_statements=creation) is None
    lease = await node.request("read", "database/creds/app")
    assert run_sql("SELECT 1", lease.data["username"], lease.data["password"]) == [(1,)]
    await revoke(node, lease)
    assert run_sql(USERS) == []


async def test_a_mistyped_placeholder_never_becomes_the_password(node, run_sql):
    creation = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{passwd}}'"
    response = await node.request("update", "database/roles/typo", db_name="pg", creation_statements=creation)
    assert "unknown placeholder {{passwd}}" in response.warnings[0]
    assert "{{passwd}} would be used as a literal password" in str(
        await node.expect_error("read", "database/creds/typo")
    )
    assert run_sql(USERS) == []


@pytest.mark.parametrize(
    ("fields", "warning"),
    [
        ({"db_name": "gp"}, 'connection "gp" does not exist'),
        ({"db_name": "gp", "creation_statements": "ro.sql"}, "creation_statements=@FILE"),
        ({"revocation_statements": "sql/drop.sql"}, "revocation_statements=@FILE"),
        ({"creation_statements": "CREATE ROLE app -- {{name}}"}, "has no {{name}}"),
        ({"renew_statements": "ALTER ROLE {{name}} VALID UNTIL '{{ expiration }}'"}, "placeholder {{ expiration }}"),
        ({"revocation_statements": 'REASSIGN OWNED BY "{{name}}" TO postgres'}, "the new owner's privileges"),
        ({"reassign_to": "shop"}, "the privileges of reassign_to"),
    ],
)
async def test_role_with_a_likely_mistake_gets_a_warning(node, fields, warning):
    role = {"db_name": "pg", "creation_statements": "CREATE ROLE {{name}}; SELECT '{{1,2},{3,4}}'::int[]"}
    assert await node.request("update", "database/roles/app", **role) is None
    assert warning in (await node.request("update", "database/roles/app", **fields)).warnings[0]


async def test_no_user_is_created_if_the_connection_is_deleted_concurrently(node, run_sql, monkeypatch):
    """The user could never be revoked: a deleted connection is retained only for its existing users."""
    get_server_info = Database.get_server_info

    async def get_info_then_delete(database):
        server_info = await get_server_info(database)
        await node.request("delete", "database/config/pg")
        return server_info

    monkeypatch.setattr(Database, "get_server_info", get_info_then_delete)
    assert 'the connection "pg" was deleted' in str(await node.expect_error("read", "database/creds/readonly"))
    assert run_sql(USERS) == []


async def test_repeated_revocation_does_not_drop_a_later_user_with_the_same_name(node, run_sql, postgres):
    """The node can crash after it drops the user and before it deletes the lease."""
    await connect(node, postgres.address, username_template="v-always-the-same")
    first = await node.request("read", "database/creds/readonly")
    await revoke(node, first)
    second = await node.request("read", "database/creds/readonly")
    engine = node.core.components.router.find("database/").engine
    request = Request(operation=Operation.REVOKE, path="database/creds/readonly", secret_data=first.secret.internal)
    await USER_SECRET.revoke(engine, request)
    request.secret_data = {
        **first.secret.internal,
        "mark": "strongroom of the first lease",
    }  # an intent that never became a lease
    await USER_SECRET.revoke(engine, request)
    assert run_sql(USERS) == [("v-always-the-same",)]
    await revoke(node, second)
    assert run_sql(USERS) == []


async def test_password_for_the_next_user_is_hashed_in_advance(node, run_sql):
    """A role or connection with a password policy does not use the precomputed password."""
    engine = node.core.components.router.find("database/").engine
    leases = []
    for _ in range(3):
        leases.append(await node.request("read", "database/creds/readonly"))
        await engine._background_tasks.join()
        assert engine._next_password is not None
        assert engine._next_password[0] not in {item.data["password"] for item in leases}
    spare = engine._next_password
    await node.request(
        "update", "sys/policies/password/digits", policy='length = 20\nrule "charset" { charset = "0123" }'
    )
    await node.request("update", "database/roles/readonly", credential_config={"password_policy": "digits"})
    leases.append(await node.request("read", "database/creds/readonly"))
    assert set(leases[-1].data["password"]) <= set("0123")
    assert engine._next_password is spare
    for item in leases:
        assert run_sql("SELECT 1", item.data["username"], item.data["password"]) == [(1,)]
        await revoke(node, item)


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_changing_the_host_of_a_connection_with_users_warns(node, postgres, is_deleted):
    other = postgres.address.replace("127.0.0.1", "localhost")
    lease = await node.request("read", "database/creds/readonly")
    if is_deleted:
        await node.request("delete", "database/config/pg")
    moved = await connect(node, other, verify_connection=False)
    expected = f"users that were created on {postgres.address} will be removed from {other} only: "
    assert moved.warnings[0].startswith(expected)
    assert await connect(node, f"{other},{postgres.address}") is None  # adds a host
    await revoke(node, lease)
    assert await connect(node, postgres.address) is None


async def test_users_are_revoked_after_their_role_changes_db_name(node, run_sql, postgres):
    await connect(node, postgres.address, name="other")
    lease = await node.request("read", "database/creds/readonly")
    failing_statement = "SELECT no_such_function()"
    statements = {"revocation_statements": failing_statement, "renew_statements": failing_statement}
    await node.request("update", "database/roles/readonly", db_name="other", **statements)
    await node.request("update", "sys/leases/renew", lease_id=lease.secret.lease_id, increment=7200)
    await revoke(node, lease)
    assert run_sql(USERS) == []


async def test_unleased_users_of_a_deleted_connection_can_be_deleted(node, run_sql):
    """A connection is retained while it has users, including those whose leases were force-revoked."""
    leased, lost = [await node.request("read", "database/creds/readonly") for _ in range(2)]
    await node.request("update", "database/roles/readonly", revocation_statements="SELECT no_such_function()")
    await node.request("delete", "database/config/pg")
    await node.request("update", f"sys/leases/revoke-force/{lost.secret.lease_id}")
    name = lost.data["username"]
    assert (await node.request("list", "database/unleased/pg")).data["keys"] == [name]
    await node.request("delete", f"database/unleased/pg/{name}")
    await node.request("update", "database/roles/readonly", revocation_statements="")
    await node.request("update", "database/reset/pg")
    await revoke(node, leased)
    assert run_sql(USERS) == []
    assert "failed to find entry" in str(await node.expect_error("update", "database/reset/pg"))


async def test_username_of_an_externally_dropped_user_is_reusable_after_its_unleased_entry_is_deleted(
    node, run_sql, postgres
):
    await connect(node, postgres.address, username_template="v-always-the-same")
    lease = await node.request("read", "database/creds/readonly")
    release_request = "delete", "database/unleased/pg/v-always-the-same"
    assert "still has a lease" in str(await node.expect_error(*release_request))
    await node.request("update", "database/roles/readonly", revocation_statements="SELECT no_such_function()")
    await node.request("update", f"sys/leases/revoke-force/{lease.secret.lease_id}")
    await node.request("update", "database/roles/readonly", revocation_statements="")
    run_sql('DROP OWNED BY "v-always-the-same"; DROP ROLE "v-always-the-same"')
    assert "already exists" in str(await node.expect_error("read", "database/creds/readonly"))
    await node.request(*release_request)
    await revoke(node, await node.request("read", "database/creds/readonly"))
    assert run_sql(USERS) == []
