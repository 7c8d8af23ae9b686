from contextlib import closing

import psycopg2
import pytest
from support.fakes.scripted_auth import log_in, mount_scripted
from support.harness.due_work import revoke_all_due
from support.servers.databases.postgres import running_postgres

from strongroom_node.engines.database.credentials import USER
from strongroom_node.engines.database.database import Database
from strongroom_node.expiration.intents import LeaseIntent
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.sdk.request import Operation, Request

from .conftest import connect, rows, running_harness

USERS = "SELECT rolname FROM pg_roles WHERE rolname LIKE 'v-%'"


async def revoke(node, made):
    await node.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)


async def test_a_user_lasts_as_long_as_its_lease(node, ask):
    made = await node.request("read", "database/creds/readonly")
    account = made.data["username"], made.data["password"]
    assert made.secret.ttl == 3600
    assert ask("SELECT current_user", *account) == [(made.data["username"],)]
    end = f"SELECT extract(epoch FROM rolvaliduntil)::float FROM pg_roles WHERE rolname = '{account[0]}'"
    assert abs(ask(end)[0][0] - (node.time + 3605)) < 2
    await node.request("update", "sys/leases/renew", lease_id=made.secret.lease_id, increment=7200)
    assert abs(ask(end)[0][0] - (node.time + 7205)) < 2
    await revoke(node, made)
    with pytest.raises(psycopg2.OperationalError, match="authentication failed"):
        ask("SELECT 1", *account)
    assert ask(USERS) == []


async def test_what_the_database_refuses_leaves_nothing(node, ask):
    half = 'CREATE ROLE "{{name}}" LOGIN PASSWORD \'{{password}}\'; GRANT nobody_here TO "{{name}}"'
    await node.request("update", "database/roles/half", db_name="pg", creation_statements=half)
    refusal = await node.expect_error("read", "database/creds/half")
    assert 'failed to execute query: ERROR: role "nobody_here" does not exist (SQLSTATE 42704)' in str(refusal)
    assert ask(USERS) == []
    assert node.core.components.expiration._index.view.list_page("due") == []


async def test_what_statements_commit_by_themselves_is_removed_after_a_failure(node, ask, creation_waits):
    """PostgreSQL undoes only what stands behind the `COMMIT`."""
    half = 'CREATE ROLE "{{name}}" LOGIN PASSWORD \'{{password}}\'; COMMIT; GRANT nobody_here TO "{{name}}"'
    await node.request("update", "database/roles/half", db_name="pg", creation_statements=half)
    assert 'role "nobody_here" does not exist' in str(await node.expect_error("read", "database/creds/half"))
    node.time += 61
    await revoke_all_due(node.core.components.expiration)
    assert (ask(USERS), creation_waits) == ([], [25])


async def test_a_nul_does_not_make_the_database_look_away(node, ask):
    """PostgreSQL reads a message up to there, and answers as if the connection were broken."""
    await mount_scripted(node, "s")
    await node.policy("reader", 'path "database/creds/readonly" { capabilities = ["read"] }')
    caller = await log_in(node, "s", alias="a", display_name="a\0b", token={"policies": ["reader"]})
    made = await node.request("read", "database/creds/readonly", caller.client_token)
    assert made.data["username"].startswith("v-s-a_b-readonly-")
    assert ask("SELECT 1", made.data["username"], made.data["password"]) == [(1,)]
    await revoke(node, made)
    await node.request("update", "database/roles/odd", db_name="pg", creation_statements='CREATE ROLE "{{name}}"; --\0')
    assert "a statement contains a NUL character" in str(await node.expect_error("read", "database/creds/odd"))
    assert ask(USERS) == []
    await revoke(node, await node.request("read", "database/creds/readonly"))


@pytest.mark.parametrize("more", ["", "; COMMIT; BEGIN", "; /* kept */ end", '; ROLLBACK; CREATE ROLE "{{name}}"'])
async def test_no_user_is_there_before_its_intent_is_stored(node, ask, monkeypatch, more):
    creation = f"CREATE ROLE \"{{{{name}}}}\" LOGIN PASSWORD '{{{{password}}}}'{more}"
    await node.request("update", "database/roles/checked", db_name="pg", creation_statements=creation)
    seen = []
    check = LeaseIntent.check

    async def late(intent):
        await check(intent)
        seen.append(ask(USERS))
        raise Unavailable("the lead has ended")

    monkeypatch.setattr(LeaseIntent, "check", late)
    assert "the lead has ended" in str(await node.expect_error("read", "database/creds/checked"))
    monkeypatch.undo()
    assert seen == [[]]
    assert ask(USERS) == []
    await revoke(node, await node.request("read", "database/creds/checked"))
    assert ask(USERS) == []


async def test_a_session_ends_with_its_user_if_the_connection_says_so(node, ask, postgres):
    await connect(node, postgres.address, end_sessions=True)
    made = await node.request("read", "database/creds/readonly")
    account = f"{made.data['username']}:{made.data['password']}"
    with closing(psycopg2.connect(f"postgresql://{account}@{postgres.address}/app")) as session:
        await revoke(node, made)
        with pytest.raises(psycopg2.OperationalError):
            session.cursor().execute("SELECT 1")


async def test_a_deleted_connection_removes_its_users(node, ask):
    made = await node.request("read", "database/creds/readonly")
    await node.request("delete", "database/config/pg")
    assert "failed to find entry" in str(await node.expect_error("read", "database/creds/readonly"))
    await revoke(node, made)
    assert ask(USERS) == []


async def test_no_user_of_another_lease_is_removed(node, ask, postgres):
    """A template without a random part makes the same name again, and the second user is refused."""
    await connect(node, postgres.address, username_template="v-always-the-same")
    first = await node.request("read", "database/creds/readonly")
    assert "already exists" in str(await node.expect_error("read", "database/creds/readonly"))
    node.time += 61
    await revoke_all_due(node.core.components.expiration)
    assert ask(USERS) == [("v-always-the-same",)]
    await revoke(node, first)
    assert ask(USERS) == []


async def test_users_without_a_lease_are_listed_and_removed(node, ask):
    kept = await node.request("read", "database/creds/readonly")
    lost = await node.request("read", "database/creds/readonly")
    await node.request("update", "database/roles/readonly", revocation_statements="SELECT no_such_function()")
    await node.request("update", f"sys/leases/revoke-force/{lost.secret.lease_id}")
    name = lost.data["username"]
    assert (await node.request("list", "database/unleased/pg")).data["keys"] == [name]
    assert "still has a lease" in str(
        await node.expect_error("delete", f"database/unleased/pg/{kept.data['username']}")
    )
    await node.request("delete", f"database/unleased/pg/{name}")
    assert ask(USERS) == [(kept.data["username"],)]
    await node.request("update", "database/roles/readonly", revocation_statements="")
    await revoke(node, kept)


@pytest.mark.integration
async def test_the_server_gets_no_password():
    """It logs statements if it is asked to."""
    with running_postgres(log_statement="all") as server:
        async with running_harness() as node:
            await connect(node, server.address)
            made = await node.request("read", "database/creds/readonly")
            assert "SCRAM-SHA-256$4096:" in server.log
            assert made.data["password"] not in server.log
            block = "DO $$ BEGIN CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'; END $$"
            await node.request("update", "database/roles/block", db_name="pg", creation_statements=block)
            made = await node.request("read", "database/creds/block")
            assert rows(server, "SELECT 1", made.data["username"], made.data["password"]) == [(1,)]
            assert made.data["password"] not in server.log
            await connect(node, server.address, password_authentication="password")
            made = await node.request("read", "database/creds/readonly")
            assert made.data["password"] in server.log


async def test_a_role_that_fills_tables_with_names_is_warned_of(node):
    crowded = 'CREATE ROLE "{{name}}"; GRANT SELECT ON ALL TABLES IN SCHEMA public TO "{{name}}"'
    answer = await node.request("update", "database/roles/crowded", db_name="pg", creation_statements=crowded)
    assert "grant to a group role" in answer.warnings[0]


async def test_no_name_ends_its_quotes_where_backslashes_count(node, ask, postgres):
    ask("ALTER DATABASE app SET standard_conforming_strings = off")
    try:
        await connect(node, postgres.address, username_template="v-{{random 8}}\\")
        creation = "CREATE ROLE \"{{name}}\"; SELECT '{{name}}', 'more'"
        await node.request("update", "database/roles/quoted", db_name="pg", creation_statements=creation)
        made = await node.request("read", "database/creds/quoted")
        assert ask(USERS) == [(made.data["username"],)]
        await revoke(node, made)
    finally:
        ask("ALTER DATABASE app RESET standard_conforming_strings")


async def test_a_comment_ends_with_its_line(node, ask):
    creation = "-- for reports\nCREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' -- until the evening"
    await node.request("update", "database/roles/noted", db_name="pg", creation_statements=creation)
    made = await node.request("read", "database/creds/noted")
    assert ask("SELECT 1", made.data["username"], made.data["password"]) == [(1,)]
    await revoke(node, made)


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
async def test_statements_are_tokenised_as_the_server_does(node, ask, creation, authentication):
    await node.request(
        "update", "sys/policies/password/odd", policy='length = 40\nrule "charset" { charset = "a\'\\\\;" }'
    )
    await node.request("update", "database/config/pg", password_policy="odd", password_authentication=authentication)
    assert await node.request("update", "database/roles/app", db_name="pg", creation_statements=creation) is None
    lease = await node.request("read", "database/creds/app")
    assert ask("SELECT 1", lease.data["username"], lease.data["password"]) == [(1,)]
    await revoke(node, lease)
    assert ask(USERS) == []


async def test_a_mistyped_placeholder_never_becomes_the_password(node, ask):
    creation = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{passwd}}'"
    response = await node.request("update", "database/roles/typo", db_name="pg", creation_statements=creation)
    assert "unknown placeholder {{passwd}}" in response.warnings[0]
    assert "{{passwd}} would be the password" in str(await node.expect_error("read", "database/creds/typo"))
    assert ask(USERS) == []


@pytest.mark.parametrize(
    ("fields", "warning"),
    [
        ({"db_name": "gp"}, 'there is no connection "gp"'),
        ({"db_name": "gp", "creation_statements": "ro.sql"}, "creation_statements=@FILE"),
        ({"revocation_statements": "sql/drop.sql"}, "revocation_statements=@FILE"),
        ({"creation_statements": "CREATE ROLE app -- {{name}}"}, "has no {{name}}"),
        ({"renew_statements": "ALTER ROLE {{name}} VALID UNTIL '{{ expiration }}'"}, "placeholder {{ expiration }}"),
        ({"revocation_statements": 'REASSIGN OWNED BY "{{name}}" TO postgres'}, "the new owner's privileges"),
        ({"reassign_to": "shop"}, "the privileges of reassign_to"),
    ],
)
async def test_a_probable_mistake_in_a_role_gets_a_warning(node, fields, warning):
    role = {"db_name": "pg", "creation_statements": "CREATE ROLE {{name}}; SELECT '{{1,2},{3,4}}'::int[]"}
    assert await node.request("update", "database/roles/app", **role) is None
    assert warning in (await node.request("update", "database/roles/app", **fields)).warnings[0]


async def test_a_connection_that_is_deleted_meanwhile_makes_no_user(node, ask, monkeypatch):
    """Nobody could remove it: a deleted connection is kept only for users that are there already."""
    server = Database.get_server_info

    async def late(database):
        found = await server(database)
        await node.request("delete", "database/config/pg")
        return found

    monkeypatch.setattr(Database, "get_server_info", late)
    assert 'the connection "pg" was deleted' in str(await node.expect_error("read", "database/creds/readonly"))
    assert ask(USERS) == []


async def test_a_removal_that_runs_again_leaves_the_next_user_of_that_name(node, ask, postgres):
    """The node may stop when the user is gone and its lease is not."""
    await connect(node, postgres.address, username_template="v-always-the-same")
    first = await node.request("read", "database/creds/readonly")
    await revoke(node, first)
    second = await node.request("read", "database/creds/readonly")
    engine = node.core.components.router.find("database/").engine
    again = Request(operation=Operation.REVOKE, path="database/creds/readonly", secret_data=first.secret.internal)
    await USER.revoke(engine, again)
    again.secret_data = {**first.secret.internal, "mark": "strongroom of the first lease"}  # one that was not settled
    await USER.revoke(engine, again)
    assert ask(USERS) == [("v-always-the-same",)]
    await revoke(node, second)
    assert ask(USERS) == []


async def test_the_next_password_is_hashed_before_it_is_needed(node, ask):
    """A role or connection with a policy of its own gets no such password."""
    engine = node.core.components.router.find("database/").engine
    made = []
    for _ in range(3):
        made.append(await node.request("read", "database/creds/readonly"))
        await engine._running.join()
        assert engine._next is not None
        assert engine._next[0] not in {each.data["password"] for each in made}
    spare = engine._next
    await node.request(
        "update", "sys/policies/password/digits", policy='length = 20\nrule "charset" { charset = "0123" }'
    )
    await node.request("update", "database/roles/readonly", credential_config={"password_policy": "digits"})
    made.append(await node.request("read", "database/creds/readonly"))
    assert set(made[-1].data["password"]) <= set("0123")
    assert engine._next is spare
    for each in made:
        assert ask("SELECT 1", each.data["username"], each.data["password"]) == [(1,)]
        await revoke(node, each)


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_connection_that_moves_away_from_its_users_says_so(node, postgres, is_deleted):
    other = postgres.address.replace("127.0.0.1", "localhost")
    made = await node.request("read", "database/creds/readonly")
    if is_deleted:
        await node.request("delete", "database/config/pg")
    moved = await connect(node, other, verify_connection=False)
    begin = f"users that were created on {postgres.address} will be removed from {other} only: "
    assert moved.warnings[0].startswith(begin)
    assert await connect(node, f"{other},{postgres.address}") is None  # one server more
    await revoke(node, made)
    assert await connect(node, postgres.address) is None


async def test_a_role_that_moves_to_another_connection_still_removes_its_users(node, ask, postgres):
    await connect(node, postgres.address, name="other")
    made = await node.request("read", "database/creds/readonly")
    strange = "SELECT no_such_function()"
    statements = {"revocation_statements": strange, "renew_statements": strange}
    await node.request("update", "database/roles/readonly", db_name="other", **statements)
    await node.request("update", "sys/leases/renew", lease_id=made.secret.lease_id, increment=7200)
    await revoke(node, made)
    assert ask(USERS) == []


async def test_users_of_a_deleted_connection_can_be_cleared_away(node, ask):
    """A connection is kept as long as it has users, also those whose leases were forgotten."""
    kept, lost = [await node.request("read", "database/creds/readonly") for _ in range(2)]
    await node.request("update", "database/roles/readonly", revocation_statements="SELECT no_such_function()")
    await node.request("delete", "database/config/pg")
    await node.request("update", f"sys/leases/revoke-force/{lost.secret.lease_id}")
    name = lost.data["username"]
    assert (await node.request("list", "database/unleased/pg")).data["keys"] == [name]
    await node.request("delete", f"database/unleased/pg/{name}")
    await node.request("update", "database/roles/readonly", revocation_statements="")
    await node.request("update", "database/reset/pg")
    await revoke(node, kept)
    assert ask(USERS) == []
    assert "failed to find entry" in str(await node.expect_error("update", "database/reset/pg"))


async def test_the_name_of_a_user_that_somebody_else_removed_can_be_freed(node, ask, postgres):
    await connect(node, postgres.address, username_template="v-always-the-same")
    made = await node.request("read", "database/creds/readonly")
    freeing = "delete", "database/unleased/pg/v-always-the-same"
    assert "still has a lease" in str(await node.expect_error(*freeing))
    await node.request("update", "database/roles/readonly", revocation_statements="SELECT no_such_function()")
    await node.request("update", f"sys/leases/revoke-force/{made.secret.lease_id}")
    await node.request("update", "database/roles/readonly", revocation_statements="")
    ask('DROP OWNED BY "v-always-the-same"; DROP ROLE "v-always-the-same"')
    assert "already exists" in str(await node.expect_error("read", "database/creds/readonly"))
    await node.request(*freeing)
    await revoke(node, await node.request("read", "database/creds/readonly"))
    assert ask(USERS) == []
