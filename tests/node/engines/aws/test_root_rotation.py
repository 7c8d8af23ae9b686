"""Rotation of the access key in `config/root`."""

import asyncio
import itertools

import pytest
from support.fakes.aws.strict import list_access_keys, run_due_task
from support.servers.moto import ANYBODY

from strongroom_node.sdk.cloud.aws import rotation as aws_rotation
from strongroom_node.sdk.errors import SystemUnreachable

pytestmark = pytest.mark.integration

STEPS = ["GetUser", "ListAccessKeys", "CreateAccessKey", "GetUser", "GetCallerIdentity", "DeleteAccessKey"]


@pytest.fixture
async def admin(node, moto, monkeypatch):
    """Create the IAM user of `config/root`, with one access key."""
    monkeypatch.setattr(aws_rotation, "KEY_POLL_SECONDS", 0.01)
    keys = moto.make_user("vault")
    await node.request(
        "update", "aws/config/root", access_key=keys.access_key, secret_key=keys.secret_key, max_retries=0
    )
    yield keys
    moto.call("iam", "DeleteUser", UserName="vault")


async def read_configured_key(node):
    return (await node.request("read", "aws/config/root")).data["access_key"]


async def test_rotate_root_replaces_the_access_key(node, aws, moto, admin):
    new_key = (await node.request("update", "aws/config/rotate-root")).data["access_key"]
    assert aws.actions == STEPS
    assert list_access_keys(moto, "vault") == [new_key] == [await read_configured_key(node)] != [admin.access_key]
    assert f"Credential={new_key}/" in aws.requests[-1].headers["Authorization"]


async def test_task_resumes_a_rotation_interrupted_at_any_call(node, aws, moto, admin):
    before = admin.access_key
    for number, failure_point in itertools.product((4, 5, 6), ("before", "after")):
        aws.reset(**{f"n{number}": failure_point})
        assert isinstance(await node.expect_error("update", "aws/config/rotate-root"), SystemUnreachable)
        await run_due_task(node, "rotate-root", "root")
        assert list_access_keys(moto, "vault") == [await read_configured_key(node)] != [before]
        before = await read_configured_key(node)


async def test_old_key_is_retained_until_aws_accepts_the_new_key(node, aws, moto, admin):
    aws.reset(**{f"n{number}": "InvalidClientTokenId" for number in range(4, 12)})
    response = await node.request("update", "aws/config/rotate-root")
    assert "does not accept the new key yet" in response.warnings[0]
    assert await read_configured_key(node) == admin.access_key
    assert list_access_keys(moto, "vault") == [admin.access_key, response.data["access_key"]]
    await run_due_task(node, "rotate-root", "root")
    assert list_access_keys(moto, "vault") == [response.data["access_key"]] == [await read_configured_key(node)]


async def test_pending_key_that_was_deleted_externally_is_abandoned(node, aws, moto, admin):
    unknown = {f"n{number}": "InvalidClientTokenId" for number in range(4, 12)}
    aws.reset(**unknown)
    lost = (await node.request("update", "aws/config/rotate-root")).data["access_key"]
    moto.call("iam", "DeleteAccessKey", UserName="vault", AccessKeyId=lost)
    aws.reset(**{f"n{number}": "InvalidClientTokenId" for number in range(1, 9)})
    await run_due_task(node, "rotate-root", "root")
    assert await read_configured_key(node) == admin.access_key
    new_key = (await node.request("update", "aws/config/rotate-root")).data["access_key"]
    assert list_access_keys(moto, "vault") == [new_key] == [await read_configured_key(node)] != [lost]


async def test_concurrent_root_rotations_are_serialized(node, moto, admin):
    responses = await asyncio.gather(*(node.request("update", "aws/config/rotate-root") for _ in range(2)))
    new_keys = [response.data["access_key"] for response in responses]
    assert len({admin.access_key, *new_keys}) == 3
    assert list_access_keys(moto, "vault") == [await read_configured_key(node)]
    assert await read_configured_key(node) in new_keys


async def test_access_key_whose_creation_response_was_lost_blocks_rotation_until_it_is_deleted(node, aws, moto, admin):
    aws.reset(n3="after")
    assert isinstance(await node.expect_error("update", "aws/config/rotate-root"), SystemUnreachable)
    (lost,) = set(list_access_keys(moto, "vault")) - {admin.access_key}
    node.time += 2  # wait out the backoff
    error = await node.expect_error("update", "aws/config/rotate-root")
    assert f"{lost}" in error.messages[0]
    assert "delete the other key" in error.messages[0]
    moto.call("iam", "DeleteAccessKey", UserName="vault", AccessKeyId=lost)
    new_key = (await node.request("update", "aws/config/rotate-root")).data["access_key"]
    assert list_access_keys(moto, "vault") == [new_key] == [await read_configured_key(node)]


async def test_rotation_error_lists_the_keys_if_the_user_already_has_two(node, aws, moto, admin):
    moto.call("iam", "CreateAccessKey", UserName="vault")
    error = await node.expect_error("update", "aws/config/rotate-root")
    assert " and ".join(list_access_keys(moto, "vault")) in error.messages[0]
    assert f"{admin.access_key} is configured in config/root" in error.messages[0]


async def test_resumed_rotation_does_not_overwrite_newly_configured_keys(node, aws, moto, admin):
    aws.reset(n4="before")
    await node.expect_error("update", "aws/config/rotate-root")
    await node.request("update", "aws/config/root", access_key=ANYBODY.access_key, secret_key="x")
    await run_due_task(node, "rotate-root", "root")
    assert await read_configured_key(node) == ANYBODY.access_key
    assert list_access_keys(moto, "vault") == [admin.access_key]


async def test_keys_configured_during_a_pending_rotation_are_rotated_next(node, aws, moto, admin):
    aws.reset(n4="before")
    await node.expect_error("update", "aws/config/rotate-root")
    other = moto.make_user("other")
    await node.request("update", "aws/config/root", access_key=other.access_key, secret_key=other.secret_key)
    new_key = (await node.request("update", "aws/config/rotate-root")).data["access_key"]
    assert list_access_keys(moto, "other") == [new_key] == [await read_configured_key(node)] != [other.access_key]
    assert list_access_keys(moto, "vault") == [admin.access_key]
    moto.call("iam", "DeleteUser", UserName="other")


async def test_rotate_root_is_rejected_without_configured_keys(node):
    await node.request("update", "aws/config/root", access_key="")
    assert (
        "access_key or secret_key is empty" in (await node.expect_error("update", "aws/config/rotate-root")).messages[0]
    )


async def test_the_auth_method_rotates_its_key_and_resumes_after_a_failure(node, aws, moto, admin):
    async def read_key():
        return (await node.request("read", "auth/aws/config/client")).data["access_key"]

    keys = {"access_key": admin.access_key, "secret_key": admin.secret_key}
    await node.request("update", "sys/auth/aws", type="aws")
    await node.request("update", "auth/aws/config/client", iam_endpoint=aws.address, sts_endpoint=aws.address, **keys)
    aws.reset(n1="before")
    first = (await node.request("update", "auth/aws/config/rotate-root")).data["access_key"]
    assert aws.actions == ["GetUser", *STEPS]
    assert list_access_keys(moto, "vault") == [first] == [await read_key()] != [admin.access_key]
    aws.reset(**{f"n{number}": "before" for number in range(4, 8)})
    assert "status 500" in (await node.expect_error("update", "auth/aws/config/rotate-root")).messages[0]
    await run_due_task(node, "rotate-root", "root", mount="auth/aws/")
    assert list_access_keys(moto, "vault") == [await read_key()] != [first]
