"""Users whose keys are rotated."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.fakes.strict_aws import keys_of, task_done

from strongroom_node.engines.aws import static_roles
from strongroom_node.engines.aws.static_roles import select_surplus_keys
from strongroom_node.sdk.cloud.aws import rotation as aws_rotation
from strongroom_node.sdk.errors import BadRequest, NotFound, SystemUnreachable, Unavailable

pytestmark = pytest.mark.integration

NAMES = {"access_key": "AccessKeyId", "secret_key": "SecretAccessKey"}


@pytest.fixture(autouse=True)
def user(moto):
    """A user without keys."""
    moto.call("iam", "CreateUser", UserName="app")
    yield
    moto.call("iam", "DeleteUser", UserName="app")


async def write(node, **fields):
    return await node.request(
        "update", "aws/static-roles/app", **{"username": "app", "rotation_period": "1h", **fields}
    )


async def read(node):
    return (await node.request("read", "aws/static-creds/app")).data


async def test_the_key_that_was_read_works_until_the_rotation_after_the_next(node, moto):
    made = await write(node)
    assert made.data == {"name": "app", "username": "app", "rotation_period": 3600, "keys": 2}
    first = await read(node)
    assert first["expiration"] == "2023-11-14T23:13:20Z"
    assert keys_of(moto, "app") == [first["access_key"]]
    await task_done(node, "rotate", "app", 3601)
    second = await read(node)
    assert keys_of(moto, "app") == [first["access_key"], second["access_key"]]
    assert second["secret_key"] != first["secret_key"]
    await task_done(node, "rotate", "app", 3601)
    assert keys_of(moto, "app") == [second["access_key"], (await read(node))["access_key"]]
    await node.request("delete", "aws/static-roles/app")
    assert keys_of(moto, "app") == []
    assert isinstance(await node.expect_error("read", "aws/static-creds/app"), NotFound)


async def test_a_user_that_may_have_one_key_only(node, moto):
    await write(node, keys=1)
    first = await read(node)
    await task_done(node, "rotate", "app", 3601)
    assert keys_of(moto, "app") == [(await read(node))["access_key"]] != [first["access_key"]]


async def test_two_rotations_at_once_leave_a_key_that_works(node, aws, moto, monkeypatch):
    """A request may still wait until AWS knows its key when the task comes that would finish its work."""
    monkeypatch.setattr(aws_rotation, "KEY_POLL_SECONDS", 0.5)
    aws.begin(n4="InvalidClientTokenId", n9="InvalidClientTokenId")
    first = asyncio.create_task(write(node, keys=1))
    while "GetCallerIdentity" not in aws.actions:
        await asyncio.sleep(0.01)
    await asyncio.gather(first, write(node, keys=1))
    assert keys_of(moto, "app") == [(await read(node))["access_key"]]


async def test_a_role_that_is_deleted_during_a_rotation_leaves_no_key(node, aws, moto, monkeypatch):
    monkeypatch.setattr(aws_rotation, "KEY_POLL_SECONDS", 0.1)
    await write(node)
    aws.begin(n3="InvalidClientTokenId")
    rotation = asyncio.create_task(task_done(node, "rotate", "app", 3601))
    delete_key = static_roles._delete_key

    async def slowly(*key):
        await rotation
        await delete_key(*key)

    while "GetCallerIdentity" not in aws.actions:
        await asyncio.sleep(0.01)
    monkeypatch.setattr(static_roles, "_delete_key", slowly)
    await node.request("delete", "aws/static-roles/app")
    assert keys_of(moto, "app") == []


async def test_another_period_counts_from_the_last_rotation(node, aws):
    await write(node)
    node.time += 600
    aws.begin()
    await write(node, rotation_period="30m")
    assert not aws.calls
    system = node.core.components.router.find("aws/").engine.system
    assert system.task("rotate", "app").at == node.time + 1200


@pytest.mark.parametrize("how", ["before", "after"])
async def test_what_a_cut_off_rotation_made_is_replaced(node, aws, moto, how):
    aws.begin(n3=how)
    with pytest.raises(SystemUnreachable):
        await write(node)
    assert isinstance(await node.expect_error("read", "aws/static-creds/app"), Unavailable)
    await task_done(node, "rotate", "app")
    current = (await read(node))["access_key"]
    assert current in keys_of(moto, "app")
    await task_done(node, "rotate", "app", 3601)
    assert keys_of(moto, "app") == [current, (await read(node))["access_key"]]


async def test_a_new_key_is_kept_though_nobody_can_try_it(node, aws, moto):
    """AWS shows its secret once, and STS may be out of reach for good while IAM answers."""
    aws.begin(n4="before")
    await write(node)
    assert aws.actions[3] == "GetCallerIdentity"
    assert keys_of(moto, "app") == [(await read(node))["access_key"]]


async def test_what_is_refused_leaves_no_role(node, aws):
    for fields, reason in (
        ({"username": ""}, "missing 'username' parameter"),
        ({"username": "nobody"}, "AWS rejected GetUser: NoSuchEntity"),
        ({"rotation_period": 59}, "rotation_period must be 60 seconds or more"),
        ({"keys": 3}, "keys must be 1 or 2"),
    ):
        with pytest.raises(BadRequest, match=reason):
            await write(node, **fields)
    aws.begin(n3="LimitExceeded")
    with pytest.raises(BadRequest, match="LimitExceeded"):
        await write(node)
    assert isinstance(await node.expect_error("read", "aws/static-roles/app"), NotFound)
    await write(node)
    with pytest.raises(BadRequest, match="cannot be changed"):
        await write(node, username="other")


async def test_one_user_has_one_role_and_not_that_of_the_root(node, moto):
    await write(node)
    refusal = await node.expect_error("update", "aws/static-roles/b", username="app", rotation_period="1h")
    assert "another static role has the user app" in refusal.messages[0]
    await node.request("delete", "aws/static-roles/app")
    keys = moto.call("iam", "CreateAccessKey", UserName="app")
    found = {name: keys.findtext(f".//{{*}}{part}") for name, part in NAMES.items()}
    await node.request("update", "aws/config/root", **found)
    with pytest.raises(BadRequest, match="app is the user of config/root"):
        await write(node)
    assert keys_of(moto, "app") == [found["access_key"]]
    assert isinstance(await node.expect_error("read", "aws/static-roles/app"), NotFound)


@given(st.lists(st.integers(0, 9), max_size=4, unique=True), st.integers(1, 2), st.data())
def test_there_is_room_for_a_new_key_and_the_current_one_goes_last(times, most, data):
    keys = [(f"2026-01-0{time}", f"k{time}") for time in times]
    current = data.draw(st.sampled_from([key for _, key in keys] or [""]))
    deleted = select_surplus_keys(keys, current, most)
    left = [key for _, key in sorted(keys) if key not in deleted]
    assert len(left) == min(len(keys), most - 1)
    assert not left or current in left


async def test_static_role_in_another_account_is_rejected(node, moto):
    with pytest.raises(BadRequest, match="assume_role_arn"):
        await write(node, assume_role_arn="arn:aws:iam::210987654321:role/rotation")
    assert not keys_of(moto, "app")


async def test_key_that_is_dated_in_the_future_is_rotated(node):
    await write(node)
    first = await read(node)
    node.time -= 86400
    await static_roles._rotate_key_if_due(node.core.components.router.find("aws/").engine, "app")
    assert (await read(node))["access_key"] != first["access_key"]
