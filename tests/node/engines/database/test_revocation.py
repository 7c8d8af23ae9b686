"""Revocation on PostgreSQL: nothing gains privileges, access ends even if the drop fails, and no data is lost."""

from contextlib import ExitStack, closing, nullcontext

import psycopg2
import pytest
from psycopg2.errors import InsufficientPrivilege
from support.servers.databases.postgres import ADMIN, ADMIN_PASSWORD, running_postgres

from strongroom_node.engines.database.plugins.postgresql_revocation import UserRevocation
from strongroom_node.lease_index.lease import Lease
from strongroom_node.sdk.errors import NotFound

from .conftest import connect, running_harness

pytestmark = pytest.mark.integration

CREATE = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'; "
READER = CREATE + 'GRANT SELECT ON orders TO "{{name}}"; '
MEMBER = CREATE + 'GRANT shop TO "{{name}}"; '
ATTRIBUTES = {"superuser": "SUPERUSER", "createrole": "CREATEROLE", "noinherit": "CREATEROLE NOINHERIT"}
# Only `keeper`, the connection's user, may read `payroll`.
SCHEMA = """
CREATE ROLE keeper LOGIN PASSWORD 'keeper' {attributes};
GRANT ALL ON SCHEMA public TO PUBLIC;
SET ROLE keeper;
CREATE ROLE shop;
CREATE TABLE orders AS SELECT 'order' AS item;
CREATE TABLE payroll AS SELECT 'salary' AS item;
GRANT SELECT ON orders TO shop;
RESET ROLE;
"""


class Harness:
    """A node and a PostgreSQL, with sessions that close when the test ends."""

    def __init__(self, node, server, stack):
        self.node, self.server, self._stack = node, server, stack
        self.admin = self.log_in(ADMIN, ADMIN_PASSWORD)

    def log_in(self, username, password, database="app"):
        """Return a function that runs statements in a new session."""
        session = psycopg2.connect(
            host="127.0.0.1", port=self.server.port, dbname=database, user=username, password=password
        )
        self._stack.enter_context(closing(session)).autocommit = True

        def run(statement):
            with session.cursor() as cursor:
                cursor.execute(statement)
                return cursor.fetchall() if cursor.description else []

        return run

    async def lease(self, statements=READER, role="app", **fields):
        await self.node.request(
            "update", f"database/roles/{role}", db_name="pg", creation_statements=statements, **fields
        )
        return await self.node.request("read", f"database/creds/{role}")

    async def revoke(self, lease):
        await self.node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=True)

    async def fail_to_revoke(self, lease):
        return str(
            await self.node.expect_error("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=True)
        )

    def exists(self, lease):
        return bool(self.admin(f"SELECT 1 FROM pg_roles WHERE rolname LIKE '%{lease.data['username'][:40]}%'"))

    def assert_locked_out(self, lease, *sessions):
        with pytest.raises(psycopg2.OperationalError):
            self.log_in(**lease.data)
        for session in sessions:
            with pytest.raises(psycopg2.Error):
                session("SELECT * FROM orders")
        privileged = "rolname ~ '^(v|revoked)-' AND NOT rolcanlogin AND has_table_privilege(oid, 'orders', 'SELECT')"
        assert self.admin(f"SELECT rolname FROM pg_roles WHERE {privileged}") == []


@pytest.fixture(params=["superuser", "createrole"])
def administrator(request):
    return request.param


@pytest.fixture
def is_as_at_expiry():
    """Whether a revocation counts as an expiry. An early one terminates all sessions, which would hide a missed one."""
    return True


@pytest.fixture
async def harness(administrator, is_as_at_expiry, monkeypatch):
    if is_as_at_expiry:
        monkeypatch.setattr(Lease, "is_revoked_early", lambda _lease, _now: False)
    with running_postgres() as server, ExitStack() as stack:
        async with running_harness() as node:
            harness = Harness(node, server, stack)
            harness.admin(SCHEMA.format(attributes=ATTRIBUTES[administrator]))
            await connect(node, server.address, username="keeper", password="keeper")
            yield harness


DROP = 'REVOKE ALL ON orders FROM "{{name}}"; DROP ROLE "{{name}}"'


@pytest.mark.parametrize("statements", ["", DROP], ids=["default", "custom"])
@pytest.mark.parametrize("is_early", [True, False])
@pytest.mark.parametrize("is_as_at_expiry", [False])
async def test_idle_session_ends_only_if_its_lease_is_revoked_before_the_expiry(harness, statements, is_early):
    lease = await harness.lease(revocation_statements=statements, default_ttl=600)
    session = harness.log_in(**lease.data)
    harness.node.time += 599 if is_early else 600
    await harness.revoke(lease)
    assert not harness.exists(lease)
    with pytest.raises(psycopg2.OperationalError) if is_early else nullcontext():
        session("SELECT 1")


@pytest.mark.parametrize("administrator", ["createrole"])
@pytest.mark.parametrize("statements", ["", DROP], ids=["default", "custom"])
@pytest.mark.parametrize("is_as_at_expiry", [False])
async def test_user_is_dropped_and_its_session_is_reported_if_it_cannot_be_terminated(harness, statements):
    harness.admin("REVOKE EXECUTE ON FUNCTION pg_terminate_backend FROM PUBLIC")
    connected, idle = [await harness.lease(revocation_statements=statements) for _ in range(2)]
    harness.log_in(**connected.data)
    (warning,) = (
        await harness.node.request("update", "sys/leases/revoke", lease_id=connected.secret.lease_id)
    ).warnings
    assert f"{connected.data['username']} is revoked, but may still have sessions" in warning
    assert await harness.node.request("update", "sys/leases/revoke", lease_id=idle.secret.lease_id) is None
    assert not harness.exists(connected)


@pytest.mark.parametrize("administrator", ["createrole"])
@pytest.mark.parametrize("catalog", ["pg_stat_activity", "pg_shdepend"])
@pytest.mark.parametrize("is_as_at_expiry", [False])
async def test_revocation_statements_drop_the_user_if_its_sessions_cannot_be_listed(harness, catalog):
    harness.admin(f"REVOKE SELECT ON {catalog} FROM PUBLIC")
    lease = await harness.lease(revocation_statements=DROP)
    (warning,) = (await harness.node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id)).warnings
    assert "is revoked, but may still have sessions" in warning
    assert catalog in warning
    assert not harness.exists(lease)


async def test_objects_left_by_a_revoked_user_cannot_be_used_for_privilege_escalation(harness):
    attacker, accomplice, victim = [await harness.lease(MEMBER) for _ in range(3)]
    harness.log_in(**victim.data)("CREATE TABLE diary AS SELECT 'private' AS item")
    session = harness.log_in(**attacker.data)
    definer = "RETURNS text SECURITY DEFINER LANGUAGE plpgsql AS"
    session(f"""
        CREATE FUNCTION peek(t text) {definer} 'DECLARE r text; BEGIN EXECUTE ''TABLE '' || t INTO r; RETURN r; END';
        CREATE FUNCTION pg_temp.who() {definer} 'BEGIN RETURN current_user; END';
        CREATE VIEW window_view AS TABLE payroll;
        CREATE TABLE ruled (item text);
        CREATE RULE leak AS ON INSERT TO ruled DO INSTEAD SELECT * FROM payroll;
        CREATE TABLE triggered (item text);
        CREATE FUNCTION fire() RETURNS trigger SECURITY DEFINER LANGUAGE plpgsql
            AS 'BEGIN SELECT item INTO NEW.item FROM payroll; RETURN NEW; END';
        CREATE TRIGGER fire BEFORE INSERT ON triggered FOR EACH ROW EXECUTE FUNCTION fire();
        GRANT ALL ON window_view, ruled, triggered TO PUBLIC;
        ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO PUBLIC;
        SELECT lo_from_bytea(4242, 'blob')""")
    await harness.revoke(victim)
    await harness.revoke(attacker)

    harness.assert_locked_out(attacker, session)
    assert harness.admin("SELECT 1 FROM pg_proc WHERE proname = 'who'") == []
    other = harness.log_in(**accomplice.data)
    attempts = [f"SELECT peek('{table}')" for table in ("payroll", "orders", "diary")]
    attempts += ["TABLE window_view", "INSERT INTO ruled VALUES ('')", "INSERT INTO triggered VALUES ('')"]
    harness.log_in("keeper", "keeper")("CREATE TABLE later (item text)")
    for attempt in [*attempts, "TABLE later"]:
        with pytest.raises(InsufficientPrivilege):
            other(attempt)
    assert harness.admin("SELECT item, encode(lo_get(4242), 'escape') FROM diary") == [("private", "blob")]


async def test_revoked_user_that_is_retained_because_it_owns_objects_has_no_privileges(harness):
    harness.admin("""
        GRANT CREATE ON DATABASE app TO keeper WITH GRANT OPTION; ALTER ROLE keeper CREATEDB; SET ROLE keeper;
        CREATE SCHEMA "Odd.Name"; CREATE SEQUENCE "Odd.Name".counter; CREATE TYPE mood AS ENUM ('ok');
        CREATE PROCEDURE tidy(int) LANGUAGE sql AS ''; SELECT lo_create(7); RESET ROLE""")
    objects = [
        "DATABASE app",
        'SCHEMA "Odd.Name"',
        '"Odd.Name".counter',
        "TYPE mood",
        "PROCEDURE tidy",
        "LARGE OBJECT 7",
    ]
    grants = [f"GRANT ALL ON {name}" for name in objects] + ["GRANT SELECT (item) ON payroll", "GRANT shop"]
    grants += [f"ALTER DEFAULT PRIVILEGES {scope} GRANT SELECT ON TABLES" for scope in ("", "IN SCHEMA public")]
    statements = "".join(grant + ' TO "{{name}}"; ' for grant in grants)
    lease = await harness.lease(READER + statements + 'ALTER ROLE "{{name}}" CREATEDB CREATEROLE')
    harness.log_in(**lease.data)("CREATE TABLE kept AS SELECT 1")
    await harness.revoke(lease)

    [(oid, name, *attributes)] = harness.admin(
        "SELECT oid, rolname, rolcanlogin, rolcreatedb, rolcreaterole, rolpassword FROM pg_authid "
        "WHERE oid = (SELECT relowner FROM pg_class WHERE relname = 'kept')"
    )
    assert name.startswith(f"revoked-{oid}-v-")
    assert attributes == [False, False, False, None]
    assert harness.admin(f"SELECT DISTINCT deptype FROM pg_shdepend WHERE refobjid = {oid}") == [("o",)]
    assert harness.admin(f"SELECT 1 FROM pg_auth_members WHERE member = {oid}") == []
    assert (await harness.node.request("list", "database/unleased/pg")).data["keys"] == [name]
    assert "owner of table" in str(await harness.node.expect_error("delete", f"database/unleased/pg/{name}"))
    harness.admin("DROP TABLE kept")
    await harness.node.request("delete", f"database/unleased/pg/{name}")
    assert isinstance(await harness.node.expect_error("list", "database/unleased/pg"), NotFound)


@pytest.mark.guarantee(label="G44")
async def test_user_defined_function_cannot_shadow_a_built_in(harness):
    attacker = await harness.lease()
    trap = "LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION ''shadowed''; END'"
    signatures = ["shobj_description(oid, text)", "pg_get_userbyid(oid)", "current_setting(text)", "format(text, name)"]
    session = harness.log_in(**attacker.data)
    for signature in signatures:
        session(f"CREATE FUNCTION public.{signature} RETURNS text {trap}")
    session(f"CREATE FUNCTION public.starts_with(text, text) RETURNS bool {trap}")
    session(f"CREATE FUNCTION public.equal(oid, regclass) RETURNS bool {trap}")
    session("CREATE OPERATOR public.= (LEFTARG = oid, RIGHTARG = regclass, FUNCTION = public.equal)")
    harness.admin("ALTER ROLE keeper SET search_path = public, pg_catalog")
    await harness.node.request("update", "database/reset/pg")
    await harness.revoke(await harness.lease(READER + 'GRANT shop TO "{{name}}"'))
    custom = await harness.lease(revocation_statements='REVOKE ALL ON orders FROM "{{name}}"; DROP ROLE "{{name}}"')
    await harness.revoke(custom)  # `orders` is resolved through the operator's search path
    assert not harness.exists(custom)
    assert isinstance(await harness.node.expect_error("list", "database/unleased/pg"), NotFound)


async def test_login_is_disabled_for_a_user_that_cannot_be_dropped(harness):
    lease = await harness.lease(READER + 'GRANT shop TO "{{name}}"')
    session = harness.log_in(**lease.data)
    harness.log_in(**lease.data, database="postgres")("SELECT lo_create(7)")
    assert "1 object in database postgres" in await harness.fail_to_revoke(lease)
    harness.assert_locked_out(lease, session)
    harness.log_in(ADMIN, ADMIN_PASSWORD, "postgres")("SELECT lo_unlink(7)")
    await harness.revoke(lease)
    assert not harness.exists(lease)


async def test_open_sessions_neither_block_a_revocation_nor_keep_access(harness):
    for statement in (
        "CREATE TEMP TABLE scratch (); COMMIT; BEGIN; LOCK scratch",
        "BEGIN; ALTER ROLE CURRENT_USER PASSWORD 'mine'",
        "BEGIN; GRANT SELECT ON orders TO PUBLIC",
        "BEGIN; CREATE TABLE uncommitted ()",
        "SET ROLE shop",
        "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO PUBLIC",
    ):
        lease = await harness.lease(READER + 'GRANT shop TO "{{name}}"' if "shop" in statement else READER)
        session = harness.log_in(**lease.data)
        session(statement)
        await harness.revoke(lease)
        harness.assert_locked_out(lease, session)
        assert not harness.exists(lease), statement


@pytest.mark.parametrize("administrator", ATTRIBUTES)
async def test_open_transaction_of_a_revoked_user_can_no_longer_read(harness):
    for opening, read in (
        ("PREPARE peek AS TABLE orders; BEGIN; EXECUTE peek", "EXECUTE peek"),
        ("BEGIN; DECLARE peek CURSOR FOR TABLE orders", "FETCH ALL peek"),
    ):
        lease, idle_lease = await harness.lease(), await harness.lease()
        session, idle_session = harness.log_in(**lease.data), harness.log_in(**idle_lease.data)
        session(opening)
        await harness.node.request("update", "sys/leases/revoke-prefix/database/creds/app", sync=True)
        with pytest.raises(psycopg2.Error):
            session(read)
        assert idle_session("SELECT 1") == [(1,)]


@pytest.mark.parametrize("administrator", ["createrole"])
async def test_login_is_disabled_although_another_users_lock_blocks_the_revocation(harness):
    lease, blocker = await harness.lease(), harness.log_in(**(await harness.lease()).data)
    session = harness.log_in(**lease.data)
    blocker("BEGIN; GRANT SELECT ON orders TO PUBLIC")  # grants nothing, but locks the table's ACL
    assert "lock timeout" in await harness.fail_to_revoke(lease)
    with pytest.raises(psycopg2.OperationalError):
        harness.log_in(**lease.data)
    with pytest.raises(psycopg2.OperationalError):
        session("TABLE orders")
    blocker("ROLLBACK")
    await harness.revoke(lease)
    assert not harness.exists(lease)


@pytest.mark.parametrize("administrator", ["superuser"])
async def test_table_created_just_before_a_session_exits_is_not_dropped(harness, monkeypatch):
    lease = await harness.lease(CREATE + 'CREATE POLICY mine ON orders TO "{{name}}" USING (true)')
    end_sessions = UserRevocation._terminate_sessions

    async def create_table_first(revocation, users):
        harness.admin(f'SET ROLE "{lease.data["username"]}"; CREATE TABLE IF NOT EXISTS late (); RESET ROLE')
        return await end_sessions(revocation, users)

    monkeypatch.setattr(UserRevocation, "_terminate_sessions", create_table_first)
    await harness.fail_to_revoke(lease)
    assert harness.admin("TABLE late") == []


@pytest.mark.parametrize(
    ("administrator", "is_as_at_expiry"), [("superuser", True), ("createrole", True), ("createrole", False)]
)
async def test_login_is_disabled_if_the_revocation_statements_fail(harness):
    lease = await harness.lease(revocation_statements='DROP ROLE "{{name}}"; SELECT no_such_function()')
    session = harness.log_in(**lease.data)
    assert "SQLSTATE" in await harness.fail_to_revoke(lease)
    harness.assert_locked_out(lease, session)


@pytest.mark.parametrize("administrator", ATTRIBUTES)
async def test_revocation_drops_users_for_every_combination_of_admin_and_user_privileges(harness):
    harness.admin("CREATE ROLE sales; GRANT sales TO keeper; CREATE TABLE leads (); ALTER TABLE leads OWNER TO sales")
    has_cycles = harness.admin("SELECT current_setting('server_version_num')::int < 160000") == [(True,)]
    if has_cycles:  # later versions make a creator a member of its roles, and so forbid this
        harness.admin("GRANT keeper TO shop")
    for statements in (
        CREATE,
        MEMBER,
        CREATE + 'GRANT keeper TO "{{name}}"' if has_cycles else READER,
        CREATE + 'SET ROLE sales; GRANT SELECT ON leads TO "{{name}}"',
        READER + 'CREATE POLICY mine ON orders TO "{{name}}" USING (true)',
    ):
        lease = await harness.lease(statements)
        harness.log_in(**lease.data)("CREATE TEMP TABLE scratch ()")
        await harness.revoke(lease)
        assert not harness.exists(lease), statements


@pytest.mark.guarantee(label="G44")
@pytest.mark.parametrize("administrator", ATTRIBUTES)
async def test_reassign_to_transfers_the_objects_of_a_revoked_user_but_never_to_an_administrator(harness):
    harness.admin("CREATE ROLE heir; GRANT heir TO keeper")
    for new_owner, expected in (("heir", "heir"), ("keeper", "revoked-"), (ADMIN, "revoked-")):
        lease = await harness.lease(reassign_to=new_owner)
        harness.log_in(**lease.data)(f"CREATE TABLE for_{new_owner} AS SELECT 1")
        await harness.revoke(lease)
        [(owner,)] = harness.admin(f"SELECT tableowner FROM pg_tables WHERE tablename = 'for_{new_owner}'")
        assert owner.startswith(expected)
        assert harness.exists(lease) is (expected != "heir")


@pytest.mark.parametrize("administrator", ["createrole"])
async def test_session_state_does_not_leak_into_the_next_operation(harness):
    harness.log_in("keeper", "keeper")("GRANT shop TO keeper")
    for leak in ("SET ROLE shop", "SET search_path = nowhere", "CREATE TEMP TABLE orders ()"):
        revocation = 'DROP ROLE "{{name}}"; ' + leak
        leaky = [await harness.lease(CREATE + leak, "leaky", revocation_statements=revocation) for _ in range(2)]
        await harness.node.request("update", "sys/leases/revoke-prefix/database/creds/leaky", sync=True)
        assert not any(map(harness.exists, leaky))
        await harness.node.request(
            "update", "database/roles/bad", db_name="pg", creation_statements=f"{leak}; COMMIT; SELECT 1/0"
        )
        assert "division by zero" in str(await harness.node.expect_error("read", "database/creds/bad"))
        assert harness.log_in(**(await harness.lease()).data)("TABLE orders") == [("order",)]


@pytest.mark.parametrize("administrator", ["superuser"])
async def test_revocation_fails_if_the_connection_now_points_to_another_server_that_lacks_the_user(harness, postgres):
    first, second = await harness.lease(), await harness.lease()
    await connect(harness.node, postgres.address)
    assert f"write moved_from={harness.server.address}" in await harness.fail_to_revoke(first)
    await connect(harness.node, harness.server.address)
    await harness.revoke(first)
    assert not harness.exists(first)
    assert await connect(harness.node, postgres.address, moved_from=harness.server.address) is None
    await harness.revoke(second)


@pytest.mark.parametrize("administrator", ["createrole"])
@pytest.mark.parametrize("is_as_at_expiry", [False])
async def test_early_revocation_leaves_a_retained_user_as_the_revocation_statements_leave_it(harness):
    harness.log_in("keeper", "keeper")("CREATE ROLE analyst LOGIN")
    await harness.node.request("update", "database/config/pg", username_template="analyst")
    alter = 'ALTER ROLE "{{name}}" '

    async def revoke_with(statements):
        await harness.revoke(await harness.lease(alter + "PASSWORD '{{password}}'", revocation_statements=statements))
        return harness.admin("SELECT rolcanlogin FROM pg_roles WHERE rolname = 'analyst'")[0][0]

    for _ in range(2):
        lease = await harness.lease(alter + "PASSWORD '{{password}}'", revocation_statements=alter + "PASSWORD NULL")
        session = harness.log_in(**lease.data)
        await harness.revoke(lease)
        with pytest.raises(psycopg2.OperationalError):
            session("SELECT 1")
    assert not await revoke_with(alter + "NOLOGIN")
    assert not await revoke_with(alter + "PASSWORD NULL")  # the revocation has not disabled this login


@pytest.mark.parametrize("administrator", ["createrole"])
@pytest.mark.parametrize("is_as_at_expiry", [False])
async def test_early_revocation_works_if_only_a_function_may_alter_the_user(harness):
    harness.admin(
        "CREATE ROLE analyst LOGIN; ALTER ROLE keeper NOCREATEROLE; CREATE FUNCTION set_password(password text)"
        " RETURNS void SECURITY DEFINER LANGUAGE plpgsql AS"
        " $$ BEGIN EXECUTE format('ALTER ROLE analyst PASSWORD %L', password); END $$"
    )
    await harness.node.request("update", "database/config/pg", username_template="analyst")
    lease = await harness.lease(
        "SELECT set_password('{{password}}')", revocation_statements="SELECT set_password(NULL)"
    )
    await harness.revoke(lease)
    harness.assert_locked_out(lease)
