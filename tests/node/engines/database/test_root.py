"""Rotation of the root credentials of a connection."""

from contextlib import suppress

import psycopg2
import pytest
from support.harness.due_work import revoke_all_due
from support.servers.relay import Relay

from strongroom_node.engines.database.connections import update_connection
from strongroom_node.engines.database.password_rotation import PasswordRotation
from strongroom_node.engines.database.records import Config
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.rotation.passwords import Account, Passwords

from .conftest import ROUNDS, connect, running_harness


@pytest.fixture
async def root_node(postgres, run_sql):
    """Run a node whose connection has a dedicated root user."""
    run_sql("CREATE ROLE root_of_pg LOGIN SUPERUSER PASSWORD 'first'")
    async with running_harness() as node:
        await connect(node, postgres.address, username="root_of_pg", password="first")
        yield node
    run_sql("DROP ROLE root_of_pg")


async def test_rotate_root_changes_the_password_and_the_connection_still_works(root_node, run_sql):
    response = await root_node.request("read", "database/creds/readonly")
    event_log = root_node.core.components.node.event_log
    await event_log.start_recording()
    position = event_log.get_position()
    await root_node.request("update", "database/rotate-root/pg")
    assert [event.type for event, _ in event_log.read_after(position, 9)] == ["database/rotate-root"]
    with pytest.raises(psycopg2.OperationalError):
        run_sql("SELECT 1", "root_of_pg", "first")
    await root_node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    await root_node.request("update", "database/reset/pg")
    data = (await root_node.request("read", "database/root-creds/pg")).data
    assert run_sql("SELECT 1", data["username"], data["password"]) == [(1,)]
    root_node.time += 3601
    await revoke_all_due(root_node.core.components.expiration)
    assert (await root_node.request("read", "database/root-creds/pg")).data["password"] != data["password"]


async def test_request_that_waited_for_a_root_rotation_logs_in_with_the_new_password(root_node, monkeypatch):
    run, states = PasswordRotation.run, []

    async def run_then_reconnect(rotation, passwords):
        await run(rotation, passwords)
        rotation._database._abort_session()  # as if the connection were lost
        async with rotation._database.open_write_session():
            states.append("begun")

    monkeypatch.setattr(PasswordRotation, "run", run_then_reconnect)
    await root_node.request("update", "database/rotate-root/pg")
    assert states == ["begun"]


async def test_hide_root_cannot_be_turned_off(root_node, postgres):
    await connect(root_node, postgres.address, username="root_of_pg", password="first", hide_root=True)
    await connect(root_node, postgres.address, username="root_of_pg", password="first", hide_root=False)
    assert "hide_root" in str(await root_node.expect_error("read", "database/root-creds/pg"))


async def test_rewriting_the_config_with_the_old_password_keeps_the_rotated_one(root_node, postgres, run_sql):
    old = {"username": "root_of_pg", "password": "first", "verify_connection": False}
    for password in ("first", "second"):
        run_sql(f"ALTER ROLE root_of_pg PASSWORD '{password}'")
        await connect(root_node, postgres.address, **{**old, "password": password})
        for _ in range(2):
            await root_node.request("update", "database/rotate-root/pg")
            await connect(root_node, postgres.address, **{**old, "password": password})
        await root_node.request("update", "database/reset/pg")
        data = (await root_node.request("read", "database/root-creds/pg")).data
        assert run_sql("SELECT 1", data["username"], data["password"]) == [(1,)]
    assert "written" not in str(await root_node.request("read", "database/config/pg"))
    run_sql("ALTER ROLE root_of_pg PASSWORD 'second'")
    error = await root_node.expect_error("update", "database/config/pg", password="second", verify_connection=True)
    assert "provide a different one" in str(error)


async def test_rewriting_the_config_with_a_previously_rotated_password_keeps_the_latest(root_node, run_sql):
    await root_node.request("update", "database/rotate-root/pg")
    data = (await root_node.request("read", "database/root-creds/pg")).data
    for _ in range(2):
        await root_node.request("update", "database/config/pg", verify_connection=False, **data)
        await root_node.request("update", "database/rotate-root/pg")
    latest = (await root_node.request("read", "database/root-creds/pg")).data
    assert run_sql("SELECT 1", latest["username"], latest["password"]) == [(1,)]


async def test_host_change_with_the_old_password_does_not_send_the_rotated_password_if_hide_root_is_set(
    root_node, postgres
):
    await root_node.request("update", "database/config/pg", hide_root=True)
    await root_node.request("update", "database/rotate-root/pg")
    async with Relay(postgres.port) as other:
        for fields in ({"password": "first"}, {"connection_url": f"postgresql://root_of_pg:first@{other.address}/app"}):
            url = f"postgresql://{{{{username}}}}:{{{{password}}}}@{other.address}/app"
            error = await root_node.expect_error("update", "database/config/pg", **{"connection_url": url, **fields})
            assert "never sent to a different host" in str(error)
        assert not other.accepted


@pytest.mark.guarantee(label="G55")
async def test_host_change_without_sudo_is_rejected_before_the_stored_password_is_sent(root_node, postgres):
    await root_node.policy("writer", 'path "database/config/pg" { capabilities = ["update"] }')
    writer = await root_node.token("writer")
    async with Relay(postgres.port) as other:
        move = {"connection_url": f"postgresql://{{{{username}}}}:{{{{password}}}}@{other.address}/app"}
        assert "provide password" in str(await root_node.expect_error("update", "database/config/pg", writer, move))
        await root_node.request("update", "database/rotate-root/pg")
        error = await root_node.expect_error("update", "database/config/pg", writer, move, password="first")
        assert "the password that rotate-root has set" in str(error)
        assert not other.accepted
        await root_node.request("update", "database/config/pg", **move)
        assert other.accepted


def test_root_password_from_before_a_rotation_is_accepted_for_a_different_username():
    passwords = Passwords(given=Account(username="a", password="first"))
    rotated = Config(root=passwords).with_rotation_step(Passwords(given=Account(username="a", password="made")))
    assert rotated.is_rotated_out_password("first")
    assert not rotated.is_rotated_out_password("made")
    assert "first" not in f"{rotated} {rotated.replaced_password_hash!r}"
    fields = {"plugin_name": "mysql-database-plugin", "connection_url": "/app", "username": "b", "password": "first"}
    request = Request(Operation.UPDATE, "database/config/my", fields=fields)
    config = update_connection(rotated, request)
    assert (config.username, config.root.current_account.password, config.replaced_password_hash) == ("b", "first", b"")


class Killed(BaseException):
    """Simulates a crash of the node."""


STEPS = [(step, when) for step in ("store", "set_password", "log_in") for when in ("before", "after")]


@pytest.mark.parametrize("count", [0, 1])
@pytest.mark.parametrize(("step", "when"), STEPS)
async def test_interrupted_root_rotation_completes_automatically(root_node, run_sql, monkeypatch, step, when, count):
    original = getattr(PasswordRotation, step)
    for _ in range(ROUNDS):
        seen = []

        async def crash(rotation, *values, seen=seen):
            seen.append(step)
            is_last = len(seen) > count
            if is_last and when == "before":
                raise Killed
            await original(rotation, *values)
            if is_last:
                raise Killed

        with monkeypatch.context() as patched:
            patched.setattr(PasswordRotation, step, crash)
            with suppress(Killed):
                await root_node.request("update", "database/rotate-root/pg")
        await root_node.request("update", "database/reset/pg")
        response = await root_node.request("read", "database/creds/readonly")
        await root_node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
        root_node.time += 61
        await revoke_all_due(root_node.core.components.expiration)
        data = (await root_node.request("read", "database/root-creds/pg")).data
        assert "next_password" not in data
        assert run_sql("SELECT 1", data["username"], data["password"]) == [(1,)]


async def test_config_can_be_written_during_an_interrupted_root_rotation(root_node, monkeypatch):
    """The database already has the next password."""

    async def crash(*_values):
        raise Killed

    with monkeypatch.context() as patched, suppress(Killed):
        patched.setattr(PasswordRotation, "log_in", crash)
        await root_node.request("update", "database/rotate-root/pg")
    await root_node.request("update", "database/config/pg", allowed_roles="readonly")
    assert "authentication failed" in str(
        await root_node.expect_error("update", "database/config/pg", password="wrong")
    )


async def test_repeated_root_creds_reads_do_not_postpone_the_root_rotation(root_node):
    data = (await root_node.request("read", "database/root-creds/pg")).data
    root_node.time += 3000
    assert (await root_node.request("read", "database/root-creds/pg")).data == data
    await root_node.request("update", "database/config/pg", allowed_roles="readonly")
    root_node.time += 601
    await revoke_all_due(root_node.core.components.expiration)
    assert (await root_node.request("read", "database/root-creds/pg")).data["password"] != data["password"]


async def test_rotation_period_replaces_the_rotation_schedule(root_node):
    await root_node.request("update", "database/config/pg", rotation_schedule="0 3 1 1 *", rotation_window="1h")
    await root_node.request("update", "database/config/pg", rotation_period="24h")
    data = (await root_node.request("read", "database/config/pg")).data
    assert (data["rotation_period"], data["rotation_schedule"], data["rotation_window"]) == (86400, "", 0)
    assert "rotation_period" not in data["connection_details"]
    both = {"rotation_period": "24h", "rotation_schedule": "0 3 1 1 *"}
    assert "mutually exclusive" in str(await root_node.expect_error("update", "database/config/pg", **both))


async def test_reading_root_creds_causes_a_rotation_even_if_rotation_period_is_changed_afterwards(root_node):
    data = (await root_node.request("read", "database/root-creds/pg")).data
    await root_node.request("update", "database/config/pg", rotation_period="720h")
    await root_node.request("update", "database/config/pg", rotation_period=0)
    root_node.time += 3601
    await revoke_all_due(root_node.core.components.expiration)
    assert (await root_node.request("read", "database/root-creds/pg")).data != data


async def test_unverifiable_root_password_is_stored_together_with_the_old_one(root_node, run_sql):
    await root_node.request("update", "database/config/pg", verify_connection=False)
    lease = await root_node.request("read", "database/creds/readonly")  # opens the session
    run_sql("ALTER ROLE root_of_pg NOLOGIN")
    for _ in range(3):
        assert "both the old and the new password are stored" in str(
            await root_node.expect_error("update", "database/rotate-root/pg")
        )
    run_sql("ALTER ROLE root_of_pg LOGIN")
    await root_node.request("update", "database/reset/pg")
    await root_node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=True)
    await root_node.request("update", "database/rotate-root/pg")
    assert run_sql("SELECT 1", *(await root_node.request("read", "database/root-creds/pg")).data.values()) == [(1,)]


async def test_automated_rotation_can_be_suspended(root_node, run_sql):
    await root_node.request("update", "database/config/pg", rotation_period="1h", disable_automated_rotation=True)
    data = (await root_node.request("read", "database/config/pg")).data
    names = ("rotation_period", "rotation_schedule", "rotation_window", "rotation_policy", "disable_automated_rotation")
    assert [data[name] for name in names] == [3600, "", 0, "", True]
    root_node.time += 3601
    await revoke_all_due(root_node.core.components.expiration)
    assert run_sql("SELECT 1", "root_of_pg", "first") == [(1,)]
    await root_node.request("update", "database/config/pg", disable_automated_rotation=False)
    root_node.time += 3601
    await revoke_all_due(root_node.core.components.expiration)
    with pytest.raises(psycopg2.OperationalError):
        run_sql("SELECT 1", "root_of_pg", "first")


@pytest.mark.parametrize(("field", "empty", "value"), [("auth_type", "", "gcp_iam"), ("self_managed", False, True)])
async def test_unsupported_auth_setting_is_rejected_with_an_error_that_names_it(root_node, field, empty, value):
    assert await root_node.request("update", "database/config/pg", **{field: empty}) is None
    assert f'"{field}"' in str(await root_node.expect_error("update", "database/config/pg", **{field: value}))
