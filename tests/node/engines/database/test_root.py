"""The connection's own user, whose password changes too."""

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
async def owned(postgres, ask):
    """A node whose connection has a user of its own."""
    ask("CREATE ROLE root_of_pg LOGIN SUPERUSER PASSWORD 'first'")
    async with running_harness() as made:
        await connect(made, postgres.address, username="root_of_pg", password="first")
        yield made
    ask("DROP ROLE root_of_pg")


async def test_the_root_password_changes_and_the_connection_goes_on(owned, ask):
    made = await owned.request("read", "database/creds/readonly")
    await owned.request("update", "database/rotate-root/pg")
    with pytest.raises(psycopg2.OperationalError):
        ask("SELECT 1", "root_of_pg", "first")
    await owned.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)
    await owned.request("update", "database/reset/pg")
    shown = (await owned.request("read", "database/root-creds/pg")).data
    assert ask("SELECT 1", shown["username"], shown["password"]) == [(1,)]
    owned.time += 3601
    await revoke_all_due(owned.core.components.expiration)
    assert (await owned.request("read", "database/root-creds/pg")).data["password"] != shown["password"]


async def test_a_request_that_waited_for_a_root_rotation_logs_in(owned, monkeypatch):
    run, states = PasswordRotation.run, []

    async def followed(rotation, passwords):
        await run(rotation, passwords)
        rotation._database._abort_session()  # as a lost connection does
        async with rotation._database.open_change():
            states.append("begun")

    monkeypatch.setattr(PasswordRotation, "run", followed)
    await owned.request("update", "database/rotate-root/pg")
    assert states == ["begun"]


async def test_a_hidden_root_password_stays_hidden(owned, postgres):
    await connect(owned, postgres.address, username="root_of_pg", password="first", hide_root=True)
    await connect(owned, postgres.address, username="root_of_pg", password="first", hide_root=False)
    assert "hide_root" in str(await owned.expect_error("read", "database/root-creds/pg"))


async def test_a_configuration_that_is_written_again_leaves_the_rotated_password(owned, postgres, ask):
    old = {"username": "root_of_pg", "password": "first", "verify_connection": False}
    for password in ("first", "second"):
        ask(f"ALTER ROLE root_of_pg PASSWORD '{password}'")
        await connect(owned, postgres.address, **{**old, "password": password})
        for _ in range(2):
            await owned.request("update", "database/rotate-root/pg")
            await connect(owned, postgres.address, **{**old, "password": password})
        await owned.request("update", "database/reset/pg")
        shown = (await owned.request("read", "database/root-creds/pg")).data
        assert ask("SELECT 1", shown["username"], shown["password"]) == [(1,)]
    assert "written" not in str(await owned.request("read", "database/config/pg"))
    ask("ALTER ROLE root_of_pg PASSWORD 'second'")
    refusal = await owned.expect_error("update", "database/config/pg", password="second", verify_connection=True)
    assert "provide a different one" in str(refusal)


async def test_a_rotated_password_that_somebody_writes_is_the_one_given_last(owned, ask):
    await owned.request("update", "database/rotate-root/pg")
    shown = (await owned.request("read", "database/root-creds/pg")).data
    for _ in range(2):
        await owned.request("update", "database/config/pg", verify_connection=False, **shown)
        await owned.request("update", "database/rotate-root/pg")
    again = (await owned.request("read", "database/root-creds/pg")).data
    assert ask("SELECT 1", again["username"], again["password"]) == [(1,)]


async def test_an_old_password_sends_a_hidden_one_to_no_other_host(owned, postgres):
    await owned.request("update", "database/config/pg", hide_root=True)
    await owned.request("update", "database/rotate-root/pg")
    async with Relay(postgres.port) as other:
        for given in ({"password": "first"}, {"connection_url": f"postgresql://root_of_pg:first@{other.address}/app"}):
            url = f"postgresql://{{{{username}}}}:{{{{password}}}}@{other.address}/app"
            refusal = await owned.expect_error("update", "database/config/pg", **{"connection_url": url, **given})
            assert "never sent to another host" in str(refusal)
        assert not other.accepted


def test_another_user_with_the_old_password_is_not_the_one_that_was_rotated():
    given = Passwords(given=Account(username="a", password="first"))
    rotated = Config(root=given).with_rotation_step(Passwords(given=Account(username="a", password="made")))
    assert rotated.was_replaced("first")
    assert not rotated.was_replaced("made")
    assert "first" not in f"{rotated} {rotated.written!r}"
    fields = {"plugin_name": "mysql-database-plugin", "connection_url": "/app", "username": "b", "password": "first"}
    request = Request(Operation.UPDATE, "database/config/my", fields=fields)
    config = update_connection(rotated, request)
    assert (config.username, config.root.given.password, config.written) == ("b", "first", b"")


class Killed(BaseException):
    """The node ends here."""


STEPS = [(step, when) for step in ("store", "set_password", "log_in") for when in ("before", "after")]


@pytest.mark.parametrize("count", [0, 1])
@pytest.mark.parametrize(("step", "when"), STEPS)
async def test_a_root_rotation_that_was_cut_off_needs_no_operator(owned, ask, monkeypatch, step, when, count):
    work = getattr(PasswordRotation, step)
    for _ in range(ROUNDS):
        seen = []

        async def cut(rotation, *values, seen=seen):
            seen.append(step)
            is_last = len(seen) > count
            if is_last and when == "before":
                raise Killed
            await work(rotation, *values)
            if is_last:
                raise Killed

        with monkeypatch.context() as patched:
            patched.setattr(PasswordRotation, step, cut)
            with suppress(Killed):
                await owned.request("update", "database/rotate-root/pg")
        await owned.request("update", "database/reset/pg")
        made = await owned.request("read", "database/creds/readonly")
        await owned.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)
        owned.time += 61
        await revoke_all_due(owned.core.components.expiration)
        shown = (await owned.request("read", "database/root-creds/pg")).data
        assert "next_password" not in shown
        assert ask("SELECT 1", shown["username"], shown["password"]) == [(1,)]


async def test_a_connection_can_be_written_while_its_rotation_is_cut_off(owned, monkeypatch):
    """The database has the next password already."""

    async def cut(*_values):
        raise Killed

    with monkeypatch.context() as patched, suppress(Killed):
        patched.setattr(PasswordRotation, "log_in", cut)
        await owned.request("update", "database/rotate-root/pg")
    await owned.request("update", "database/config/pg", allowed_roles="readonly")
    assert "authentication failed" in str(await owned.expect_error("update", "database/config/pg", password="wrong"))


async def test_a_password_that_is_read_often_changes_in_time(owned):
    shown = (await owned.request("read", "database/root-creds/pg")).data
    owned.time += 3000
    assert (await owned.request("read", "database/root-creds/pg")).data == shown
    await owned.request("update", "database/config/pg", allowed_roles="readonly")
    owned.time += 601
    await revoke_all_due(owned.core.components.expiration)
    assert (await owned.request("read", "database/root-creds/pg")).data["password"] != shown["password"]


async def test_a_period_takes_the_place_of_a_schedule(owned):
    await owned.request("update", "database/config/pg", rotation_schedule="0 3 1 1 *", rotation_window="1h")
    await owned.request("update", "database/config/pg", rotation_period="24h")
    details = (await owned.request("read", "database/config/pg")).data["connection_details"]
    assert details["rotation_period"] == 86400
    assert not details.keys() & {"rotation_schedule", "rotation_window"}
    both = {"rotation_period": "24h", "rotation_schedule": "0 3 1 1 *"}
    assert "mutually exclusive" in str(await owned.expect_error("update", "database/config/pg", **both))


async def test_a_password_that_was_read_changes_in_time_whatever_the_period_is_then(owned):
    shown = (await owned.request("read", "database/root-creds/pg")).data
    await owned.request("update", "database/config/pg", rotation_period="720h")
    await owned.request("update", "database/config/pg", rotation_period=0)
    owned.time += 3601
    await revoke_all_due(owned.core.components.expiration)
    assert (await owned.request("read", "database/root-creds/pg")).data != shown


async def test_a_root_password_that_cannot_be_verified_is_stored_beside_the_old_one(owned, ask):
    await owned.request("update", "database/config/pg", verify_connection=False)
    lease = await owned.request("read", "database/creds/readonly")  # opens the session
    ask("ALTER ROLE root_of_pg NOLOGIN")
    for _ in range(3):
        assert "both stored" in str(await owned.expect_error("update", "database/rotate-root/pg"))
    ask("ALTER ROLE root_of_pg LOGIN")
    await owned.request("update", "database/reset/pg")
    await owned.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=True)
    await owned.request("update", "database/rotate-root/pg")
    assert ask("SELECT 1", *(await owned.request("read", "database/root-creds/pg")).data.values()) == [(1,)]


async def test_automated_rotation_can_be_suspended(owned, ask):
    await owned.request("update", "database/config/pg", rotation_period="1h", disable_automated_rotation=True)
    data = (await owned.request("read", "database/config/pg")).data
    names = ("rotation_period", "rotation_schedule", "rotation_window", "rotation_policy", "disable_automated_rotation")
    assert [data[name] for name in names] == [3600, "", 0, "", True]
    owned.time += 3601
    await revoke_all_due(owned.core.components.expiration)
    assert ask("SELECT 1", "root_of_pg", "first") == [(1,)]
    await owned.request("update", "database/config/pg", disable_automated_rotation=False)
    owned.time += 3601
    await revoke_all_due(owned.core.components.expiration)
    with pytest.raises(psycopg2.OperationalError):
        ask("SELECT 1", "root_of_pg", "first")


@pytest.mark.parametrize(("field", "empty", "value"), [("auth_type", "", "gcp_iam"), ("self_managed", False, True)])
async def test_unsupported_ways_to_log_in_are_rejected_by_name(owned, field, empty, value):
    assert await owned.request("update", "database/config/pg", **{field: empty}) is None
    assert f'"{field}"' in str(await owned.expect_error("update", "database/config/pg", **{field: value}))
