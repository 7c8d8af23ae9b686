import asyncio
from contextlib import closing

import msgspec
import psycopg2
import pytest
from structlog.testing import capture_logs
from support.harness.clocks import FakeClock
from support.harness.due_work import revoke_all_due
from support.harness.mounted import Mounted, build_mount, open_memory

from strongroom_node.engines.database import ENGINE
from strongroom_node.engines.database.database import Database
from strongroom_node.engines.database.password_rotation import PasswordRotation
from strongroom_node.engines.database.records import STATIC_ROLES, StaticRole
from strongroom_node.sdk.errors import BadRequest, NotFound, SystemUnreachable
from strongroom_node.sdk.rotation import password_schedule
from strongroom_node.sdk.rotation.passwords import Account, Passwords

from .conftest import ROUNDS, connect


@pytest.fixture
def user(run_sql):
    """Create an existing application user."""
    run_sql("CREATE ROLE app LOGIN PASSWORD 'first'")
    yield "app"
    run_sql("DROP ROLE app")


async def read_credentials(node):
    data = (await node.request("read", "database/static-creds/app")).data
    return data["username"], data["password"]


async def test_password_is_rotated_on_creation_on_schedule_and_on_demand(node, run_sql, user):
    await node.request("update", "database/static-roles/app", db_name="pg", username=user, rotation_period="1h")
    first = await read_credentials(node)
    assert run_sql("SELECT 1", *first) == [(1,)]
    with pytest.raises(psycopg2.OperationalError):
        run_sql("SELECT 1", user, "first")
    assert (await node.request("read", "database/static-creds/app")).data["ttl"] == 3600
    node.time += 3599
    await revoke_all_due(node.core.components.expiration)
    assert await read_credentials(node) == first
    node.time += 2
    await revoke_all_due(node.core.components.expiration)
    second = await read_credentials(node)
    assert second != first
    assert run_sql("SELECT 1", *second) == [(1,)]
    await node.request("update", "database/rotate-role/app")
    assert await read_credentials(node) != second


async def test_rotation_notifies_the_watchers_of_the_credentials(node, user):
    async def watch(paths):
        response = await node.request("update", "sys/watch", paths=paths, wait="0s")
        with closing(response.stream.pieces) as chunks:
            return msgspec.json.decode(b"".join([chunk async for chunk in chunks]))["data"]["changed"]

    paths = dict.fromkeys(("database/static-creds/app", "database/static-roles/app", "database/static-roles/"), 0)
    assert not await watch(paths)
    await node.request("update", "database/static-roles/app", db_name="pg", username=user, rotation_period="1h")
    indexes = await watch(paths)
    assert indexes.keys() == paths.keys()
    await node.request("update", "database/rotate-role/app")
    assert (await watch(indexes)).keys() == {"database/static-creds/app", "database/static-roles/app"}


async def test_rotations_and_new_credentials_emit_events(node, user):
    log = node.core.components.node.event_log
    await log.start_recording()
    position = log.get_position()
    await node.request("update", "database/static-roles/app", db_name="pg", username=user, rotation_period="1h")
    lease_id = (await node.request("read", "database/creds/readonly")).secret.lease_id
    await node.expect_error("update", "database/static-roles/x", db_name="pg", username="absent", rotation_period="1h")
    assert [f"{event.type} {event.path}".replace("database/", "") for event, _ in log.read_after(position, 20)] == [
        *("static-role-create static-roles/app", "static-creds-create static-creds/app", "rotate rotate-role/app"),
        *("creds-create creds/readonly", "static-role-create static-roles/x"),
        *("static-creds-create-fail static-creds/x", "rotate-fail rotate-role/x", "static-role-delete static-roles/x"),
    ]
    await node.request("update", "sys/leases/revoke", lease_id=lease_id, sync=True)  # other tests share the server


async def test_role_outside_allowed_roles_can_be_neither_read_nor_rotated(node, run_sql, user):
    await node.request("update", "database/static-roles/app", db_name="pg", username=user, rotation_period="1h")
    await node.request("update", "database/config/pg", allowed_roles="readonly")
    for request in (("read", "database/static-creds/app"), ("update", "database/rotate-role/app")):
        assert '"app" is not an allowed role' in str(await node.expect_error(*request))
    await node.request("update", "database/config/pg", allowed_roles="a*")
    assert run_sql("SELECT 1", *await read_credentials(node)) == [(1,)]


async def test_rotation_is_suspended_while_the_connection_is_missing_or_disallows_the_role(
    node, run_sql, user, postgres
):
    await node.request("update", "database/static-roles/app", db_name="pg", username=user, rotation_period="1h")
    first = await read_credentials(node)
    with capture_logs() as logs:
        for cause in ("update", "delete"):
            await node.request(cause, "database/config/pg", allowed_roles="readonly")
            for _ in range(3):
                node.time += 3601
                await revoke_all_due(node.core.components.expiration)
    assert run_sql("SELECT 1", *first) == [(1,)]
    warned = [(line["role"], line["error"]) for line in logs if line["log_level"] == "warning"]
    assert warned == [("app", "RoleNotAllowed"), ("app", "ConnectionNotConfigured")]
    await connect(node, postgres.address, allowed_roles="app")
    node.time += 3601
    await revoke_all_due(node.core.components.expiration)
    assert await read_credentials(node) != first


async def test_static_role_does_not_rotate_the_root_user_of_its_connection(node, run_sql, user, postgres):
    await node.request("update", "database/static-roles/app", db_name="pg", username=user, rotation_period="1h")
    username, password = await read_credentials(node)
    await connect(node, postgres.address, username=username, password=password)
    assert "use rotate-root" in str(await node.expect_error("update", "database/rotate-role/app"))
    node.time += 3601
    await revoke_all_due(node.core.components.expiration)
    await connect(node, postgres.address, username=username, password=password)


async def test_changing_db_name_rotates_the_password_on_the_new_connection(node, run_sql, user, postgres, monkeypatch):
    await node.request("update", "database/static-roles/app", db_name="pg", username=user, rotation_period="1h")
    first = await read_credentials(node)
    run_sql("CREATE ROLE weak LOGIN PASSWORD 'weak'")
    await connect(node, postgres.address, "weak", username="weak", password="weak")
    assert "permission denied" in str(await node.expect_error("update", "database/static-roles/app", db_name="weak"))
    assert await read_credentials(node) == first
    assert (await node.request("read", "database/static-roles/app")).data["db_name"] == "pg"
    node.time += 3601
    await revoke_all_due(node.core.components.expiration)
    second = await read_credentials(node)
    assert second != first

    run, seen = PasswordRotation.run, []

    async def read_before(rotation, passwords):
        seen.append(str(await node.expect_error("read", "database/static-creds/app")))
        await run(rotation, passwords)

    await connect(node, postgres.address, "other")
    monkeypatch.setattr(password_schedule, "ROTATION_WAIT_SECONDS", 0)
    monkeypatch.setattr(PasswordRotation, "run", read_before)
    await node.request("update", "database/static-roles/app", db_name="other", skip_import_rotation=True)
    assert "has not been set yet" in seen[0]
    assert await read_credentials(node) != second
    assert run_sql("SELECT 1", *await read_credentials(node)) == [(1,)]
    run_sql("DROP ROLE weak")


async def test_alternating_users_keep_the_previous_credentials_valid(node, run_sql, user):
    run_sql("CREATE ROLE app_b LOGIN")
    await node.request(
        "update",
        "database/static-roles/app",
        db_name="pg",
        username=user,
        second_username="app_b",
        rotation_period="1h",
    )
    seen = [await read_credentials(node)]
    for _ in range(4):
        await node.request("update", "database/rotate-role/app")
        seen.append(await read_credentials(node))
        for account in seen[-2:]:  # credentials stay valid until the second rotation after the read
            assert run_sql("SELECT current_user", *account) == [(account[0],)]
    assert [name for name, _ in seen] == ["app_b", "app", "app_b", "app", "app_b"]
    await node.request("delete", "database/static-roles/app")
    run_sql("DROP ROLE app_b")


async def test_no_login_fails_while_alternating_users_rotate(node, run_sql, user):
    """Eight readers log in continuously, each at least once between two rotations."""
    run_sql("CREATE ROLE app_b LOGIN")
    fields = {"username": user, "second_username": "app_b", "rotation_period": "1h"}
    await node.request("update", "database/static-roles/app", db_name="pg", **fields)

    async def read(has_logged_in):
        while True:
            await asyncio.to_thread(run_sql, "SELECT 1", *await read_credentials(node))
            has_logged_in.set()

    events = [asyncio.Event() for _ in range(8)]
    readers = [asyncio.create_task(read(event)) for event in events]
    for _ in range(5 * ROUNDS):
        await node.request("update", "database/rotate-role/app")
        for event in events:
            event.clear()
        all_logged_in = asyncio.gather(*(event.wait() for event in events))
        await asyncio.wait([all_logged_in, *readers], return_when=asyncio.FIRST_COMPLETED)
        assert not [reader.exception() for reader in readers if reader.done()]
    for reader in readers:
        reader.cancel()
    await asyncio.wait(readers)
    await node.request("delete", "database/static-roles/app")
    run_sql("DROP ROLE app_b")


async def test_static_role_warns_if_its_two_users_have_different_database_roles(node, run_sql, user):
    run_sql(
        "CREATE ROLE app_b LOGIN; CREATE ROLE shop; CREATE ROLE stock; GRANT shop, stock TO app; GRANT stock TO app_b"
    )
    fields = {"username": user, "second_username": "app_b", "rotation_period": "1h"}
    written = await node.request("update", "database/static-roles/app", db_name="pg", **fields)
    assert "only one of app and app_b is a member of shop:" in written.warnings[0]
    await node.request("delete", "database/static-roles/app")
    run_sql("GRANT shop TO app_b")
    assert await node.request("update", "database/static-roles/app", db_name="pg", **fields) is None
    await node.request("delete", "database/static-roles/app")
    run_sql("DROP ROLE app_b; DROP ROLE shop; DROP ROLE stock")


async def test_scheduled_rotation_runs_only_within_its_window(node, run_sql, user):
    fields = {"db_name": "pg", "username": user, "rotation_schedule": "0 3 * * *", "rotation_window": "1h"}
    await node.request("update", "database/static-roles/app", **fields)
    data = (await node.request("read", "database/static-roles/app")).data
    assert (data["rotation_schedule"], data["rotation_window"]) == ("0 3 * * *", 3600)
    first = await read_credentials(node)
    missed = (node.time // 86400 + 2) * 86400 + 4.5 * 3600  # 90 minutes after the scheduled time
    node.time = missed
    await revoke_all_due(node.core.components.expiration)
    assert await read_credentials(node) == first
    node.time = missed + 23 * 3600
    await revoke_all_due(node.core.components.expiration)
    assert await read_credentials(node) != first


async def test_static_role_is_not_stored_if_the_database_rejects_it(node):
    error = await node.expect_error(
        "update", "database/static-roles/no", db_name="pg", username="nobody_here", rotation_period="1h"
    )
    assert 'role "nobody_here" does not exist (SQLSTATE 42704)' in str(error)
    assert isinstance(await node.expect_error("read", "database/static-roles/no"), NotFound)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"username": "a", "rotation_period": "1h"}, "database name is a required field"),
        ({"db_name": "pg", "rotation_period": "1h"}, "username is a required field"),
        ({"db_name": "pg", "username": "a"}, "rotation_period is required"),
        ({"db_name": "pg", "username": "a", "rotation_period": "4s"}, "5 seconds or more"),
        ({"db_name": "pg", "username": "a", "rotation_period": "1h", "rotation_schedule": "0 0 * * *"}, "exclusive"),
        ({"db_name": "pg", "username": "a", "rotation_schedule": "0 0 30 2 *"}, "bad day-of-month"),
        ({"db_name": "pg", "username": "vaultadmin", "rotation_period": "1h"}, "use rotate-root"),
        ({"db_name": "other", "username": "a", "rotation_period": "1h"}, 'with name: "other"'),
    ],
)
async def test_invalid_static_role_is_rejected(node, fields, message):
    error = await node.expect_error("update", "database/static-roles/app", **fields)
    assert isinstance(error, BadRequest)
    assert message in str(error)


async def test_role_write_preserves_the_pending_password_of_a_concurrent_rotation():
    """The database may already have the pending password, which would otherwise be lost."""
    clock = FakeClock()
    store = await open_memory(clock)
    mounted = Mounted(store, ENGINE, build_mount("database"), clock)
    config = {"plugin_name": "mysql-database-plugin", "connection_url": "root@/app", "allowed_roles": "*"}
    await mounted.request("update", "config/my", {**config, "verify_connection": False})
    role = StaticRole(
        db_name="my", username="app", rotation_period=60.0, passwords=Passwords(given=Account(username="app"))
    )
    with mounted.view.transaction() as tx:
        STATIC_ROLES.put(tx, "app", None, role)
    await tx.commit()
    with mounted.view.transaction() as tx:
        changing = Passwords(given=Account(username="app", password="old"), next="new")
        STATIC_ROLES.put(tx, "app", role, msgspec.structs.replace(role, passwords=changing))
    await mounted.request("update", "static-roles/app", {"rotation_period": "2h"})
    await tx.commit()
    stored = STATIC_ROLES.get(mounted.view, "app")
    assert (stored.rotation_period, stored.passwords) == (7200, changing)
    await store.close()


async def test_rewriting_a_role_does_not_postpone_its_rotation(node, run_sql, user):
    fields = {"db_name": "pg", "username": user, "rotation_period": "1h"}
    await node.request("update", "database/static-roles/app", **fields)
    first = await read_credentials(node)
    node.time += 3000
    await node.request("update", "database/static-roles/app", **fields)
    node.time += 601
    await revoke_all_due(node.core.components.expiration)
    assert await read_credentials(node) != first


ROLE = {"db_name": "pg", "username": "app", "rotation_period": "1h"}


@pytest.mark.parametrize("restriction", ["VALID UNTIL '2000-01-01'", "NOLOGIN"])
async def test_unverifiable_password_is_stored_with_a_warning(node, run_sql, user, restriction):
    run_sql(f"ALTER ROLE app {restriction}")
    assert "verification login" in (await node.request("update", "database/static-roles/app", **ROLE)).warnings[0]
    assert "verification login" in (await node.request("update", "database/rotate-role/app")).warnings[0]
    run_sql("ALTER ROLE app LOGIN VALID UNTIL 'infinity'")
    assert run_sql("SELECT 1", *await read_credentials(node)) == [(1,)]


async def test_rotation_succeeds_for_a_user_at_its_connection_limit(node, run_sql, user, postgres):
    with closing(psycopg2.connect(f"postgresql://app:first@{postgres.address}/app")):
        run_sql("ALTER ROLE app CONNECTION LIMIT 1")
        assert await node.request("update", "database/static-roles/app", **ROLE) is None
        assert await node.request("update", "database/rotate-role/app") is None
    run_sql("ALTER ROLE app CONNECTION LIMIT -1")
    assert run_sql("SELECT 1", *await read_credentials(node)) == [(1,)]


@pytest.mark.parametrize("error", [TimeoutError(), SystemUnreachable("too many clients")], ids=["timeout", "full"])
async def test_a_failed_verification_does_not_affect_other_roles(node, run_sql, user, monkeypatch, error):
    await node.request("update", "database/static-roles/app", **ROLE)

    async def fail(*_arguments):
        raise error

    monkeypatch.setattr(Database, "connect", fail)
    assert "verification login" in (await node.request("update", "database/rotate-role/app")).warnings[0]
    assert run_sql("SELECT 1", *await read_credentials(node)) == [(1,)]
    lease = await node.request("read", "database/creds/readonly")
    await node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=True)


async def test_rotation_fails_and_preserves_the_password_if_the_statements_do_not_change_it(node, run_sql, user):
    await node.request("update", "database/static-roles/app", **ROLE)
    first = await read_credentials(node)
    response = await node.request("update", "database/static-roles/app", rotation_statements="SELECT '{{name}}'")
    assert "has no {{password}}" in response.warnings[0]
    for _ in range(3):
        assert "the old password remains in use" in str(await node.expect_error("update", "database/rotate-role/app"))
    assert await read_credentials(node) == first
    assert run_sql("SELECT 1", *first) == [(1,)]


async def test_pending_password_that_may_be_in_effect_is_never_discarded(node, run_sql, user, monkeypatch):
    await node.request("update", "database/static-roles/app", **ROLE)
    run_sql("ALTER ROLE app NOLOGIN")
    partial = "ALTER ROLE app PASSWORD '{{password}}'; COMMIT; SELECT 1/0"
    for statements in (partial, "SELECT 1/0", "SELECT 1/0"):
        await node.request("update", "database/static-roles/app", rotation_statements=statements)
        assert "both the old and the new password are stored" in str(
            await node.expect_error("update", "database/rotate-role/app")
        )
    run_sql("ALTER ROLE app LOGIN")
    monkeypatch.setattr(password_schedule, "ROTATION_WAIT_SECONDS", 0)
    pending = (await node.request("read", "database/static-creds/app")).data["next_password"]
    assert run_sql("SELECT 1", user, pending) == [(1,)]
    await node.request("update", "database/rotate-role/app")
    assert await read_credentials(node) == (user, pending)


async def test_resumed_rotation_sets_the_password_under_trust_authentication(node, run_sql, user, monkeypatch):
    async def stop(*_arguments):
        raise SystemUnreachable("stopped")

    async def trust(*_arguments):
        return ""

    with monkeypatch.context() as patched:
        patched.setattr(PasswordRotation, "set_password", stop)
        await node.expect_error("update", "database/static-roles/app", **ROLE)
    monkeypatch.setattr(Database, "find_login_error", trust)
    await node.request("update", "database/rotate-role/app")
    assert run_sql("SELECT 1", *await read_credentials(node)) == [(1,)]


async def test_a_connection_can_skip_the_import_rotation_of_its_roles(node, user):
    await node.request("update", "database/config/pg", skip_static_role_import_rotation=True)
    await node.request("update", "database/static-roles/app", password="first", **ROLE)
    assert await read_credentials(node) == (user, "first")
