"""Static roles: scheduled rotation of the access keys of existing IAM users."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.fakes.aws.strict import list_access_keys, run_due_task

from strongroom_node.engines.aws import static_roles
from strongroom_node.engines.aws.static_roles import select_surplus_keys
from strongroom_node.sdk.cloud.aws import rotation as aws_rotation
from strongroom_node.sdk.errors import BadRequest, NotFound, SystemUnreachable, Unavailable

pytestmark = pytest.mark.integration

NAMES = {"access_key": "AccessKeyId", "secret_key": "SecretAccessKey"}


@pytest.fixture(autouse=True)
def user(moto):
    """Create an IAM user without access keys."""
    moto.call("iam", "CreateUser", UserName="app")
    yield
    moto.call("iam", "DeleteUser", UserName="app")


async def write_role(node, **fields):
    return await node.request(
        "update", "aws/static-roles/app", **{"username": "app", "rotation_period": "1h", **fields}
    )


async def read_credentials(node):
    return (await node.request("read", "aws/static-creds/app")).data


async def test_access_key_stays_valid_until_the_second_rotation(node, moto):
    response = await write_role(node)
    user_id = moto.call("iam", "GetUser", UserName="app").findtext(".//{*}UserId")
    assert response.data == {"name": "app", "id": user_id, "username": "app", "rotation_period": 3600, "keys": 2}
    assert (await node.request("read", "aws/static-roles/app")).data == response.data
    first = await read_credentials(node)
    assert first["expiration"] == "2023-11-14T23:13:20Z"
    assert list_access_keys(moto, "app") == [first["access_key"]]
    await run_due_task(node, "rotate", "app", 3601)
    second = await read_credentials(node)
    assert list_access_keys(moto, "app") == [first["access_key"], second["access_key"]]
    assert second["secret_key"] != first["secret_key"]
    await run_due_task(node, "rotate", "app", 3601)
    assert list_access_keys(moto, "app") == [second["access_key"], (await read_credentials(node))["access_key"]]
    await node.request("delete", "aws/static-roles/app")
    assert list_access_keys(moto, "app") == []
    assert isinstance(await node.expect_error("read", "aws/static-creds/app"), NotFound)


async def test_rotation_deletes_the_previous_key_if_the_role_keeps_only_one_key(node, moto):
    await write_role(node, keys=1)
    first = await read_credentials(node)
    await run_due_task(node, "rotate", "app", 3601)
    assert list_access_keys(moto, "app") == [(await read_credentials(node))["access_key"]] != [first["access_key"]]


async def test_concurrent_rotations_leave_one_valid_key(node, aws, moto, monkeypatch):
    """The rotation task can start while a request still waits for its new key to propagate."""
    monkeypatch.setattr(aws_rotation, "KEY_POLL_SECONDS", 0.5)
    aws.reset(n4="InvalidClientTokenId", n9="InvalidClientTokenId")
    first = asyncio.create_task(write_role(node, keys=1))
    while "GetCallerIdentity" not in aws.actions:
        await asyncio.sleep(0.01)
    await asyncio.gather(first, write_role(node, keys=1))
    assert list_access_keys(moto, "app") == [(await read_credentials(node))["access_key"]]


async def test_role_deleted_during_a_rotation_leaves_no_key(node, aws, moto, monkeypatch):
    monkeypatch.setattr(aws_rotation, "KEY_POLL_SECONDS", 0.1)
    await write_role(node)
    aws.reset(n3="InvalidClientTokenId")
    rotation = asyncio.create_task(run_due_task(node, "rotate", "app", 3601))
    delete_key = static_roles._delete_key

    async def delete_after_rotation(*key):
        await rotation
        await delete_key(*key)

    while "GetCallerIdentity" not in aws.actions:
        await asyncio.sleep(0.01)
    monkeypatch.setattr(static_roles, "_delete_key", delete_after_rotation)
    await node.request("delete", "aws/static-roles/app")
    assert list_access_keys(moto, "app") == []


async def test_changed_rotation_period_counts_from_the_last_rotation(node, aws):
    await write_role(node)
    node.time += 600
    aws.reset()
    await write_role(node, rotation_period="30m")
    assert not aws.calls
    system = node.core.components.router.find("aws/").engine.system
    assert system.get_task("rotate", "app").at == node.time + 1200


@pytest.mark.parametrize("failure_point", ["before", "after"])
async def test_key_from_an_interrupted_rotation_is_replaced(node, aws, moto, failure_point):
    aws.reset(n3=failure_point)
    with pytest.raises(SystemUnreachable):
        await write_role(node)
    assert isinstance(await node.expect_error("read", "aws/static-creds/app"), Unavailable)
    await run_due_task(node, "rotate", "app")
    current = (await read_credentials(node))["access_key"]
    assert current in list_access_keys(moto, "app")
    await run_due_task(node, "rotate", "app", 3601)
    assert list_access_keys(moto, "app") == [current, (await read_credentials(node))["access_key"]]


async def test_new_key_is_stored_even_if_sts_cannot_verify_it(node, aws, moto):
    """AWS returns a secret key only once, and STS can be permanently unreachable while IAM works."""
    aws.reset(n4="before")
    await write_role(node)
    assert aws.actions[3] == "GetCallerIdentity"
    assert list_access_keys(moto, "app") == [(await read_credentials(node))["access_key"]]


async def test_rejected_write_leaves_no_static_role(node, aws):
    for fields, reason in (
        ({"username": ""}, "missing 'username' parameter"),
        ({"username": "nobody"}, "AWS rejected GetUser: NoSuchEntity"),
        ({"rotation_period": 59}, "rotation_period must be 60 seconds or more"),
        ({"keys": 3}, "keys must be 1 or 2"),
    ):
        with pytest.raises(BadRequest, match=reason):
            await write_role(node, **fields)
    aws.reset(n3="LimitExceeded")
    with pytest.raises(BadRequest, match="LimitExceeded"):
        await write_role(node)
    assert isinstance(await node.expect_error("read", "aws/static-roles/app"), NotFound)
    await write_role(node)
    with pytest.raises(BadRequest, match="cannot be changed"):
        await write_role(node, username="other")


async def test_static_role_rejects_the_user_of_another_role_or_of_the_root_config(node, moto):
    await write_role(node)
    error = await node.expect_error("update", "aws/static-roles/b", username="app", rotation_period="1h")
    assert "user app is already managed by another static role" in error.messages[0]
    await node.request("delete", "aws/static-roles/app")
    keys = moto.call("iam", "CreateAccessKey", UserName="app")
    root_keys = {name: keys.findtext(f".//{{*}}{part}") for name, part in NAMES.items()}
    await node.request("update", "aws/config/root", **root_keys)
    with pytest.raises(BadRequest, match="app owns the credentials in config/root"):
        await write_role(node)
    assert list_access_keys(moto, "app") == [root_keys["access_key"]]
    assert isinstance(await node.expect_error("read", "aws/static-roles/app"), NotFound)


@given(st.lists(st.integers(0, 9), max_size=4, unique=True), st.integers(1, 2), st.data())
def test_excess_keys_are_deleted_before_a_new_key_is_created_except_the_current_one(times, keys_max, data):
    keys = [(f"2026-01-0{time}", f"k{time}") for time in times]
    current = data.draw(st.sampled_from([key for _, key in keys] or [""]))
    deleted = select_surplus_keys(keys, current, keys_max)
    remaining = [key for _, key in sorted(keys) if key not in deleted]
    assert len(remaining) == min(len(keys), keys_max - 1)
    assert not remaining or current in remaining


async def test_static_role_in_another_account_is_rejected(node, moto):
    with pytest.raises(BadRequest, match="assume_role_arn"):
        await write_role(node, assume_role_arn="arn:aws:iam::210987654321:role/rotation")
    assert not list_access_keys(moto, "app")


async def test_key_is_rotated_if_the_clock_moves_back_before_its_creation_time(node):
    await write_role(node)
    first = await read_credentials(node)
    node.time -= 86400
    await static_roles._rotate_key_if_due(node.core.components.router.find("aws/").engine, "app")
    assert (await read_credentials(node))["access_key"] != first["access_key"]
