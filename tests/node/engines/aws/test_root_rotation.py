"""Replacing the keys of `config/root`."""

import asyncio
import itertools

import pytest
from support.fakes.strict_aws import keys_of, task_done
from support.servers.moto import ANYBODY

from strongroom_node.sdk.cloud.aws import rotation as aws_rotation
from strongroom_node.sdk.errors import SystemUnreachable

pytestmark = pytest.mark.integration

STEPS = ["GetUser", "ListAccessKeys", "CreateAccessKey", "GetUser", "GetCallerIdentity", "DeleteAccessKey"]


@pytest.fixture
async def admin(node, moto, monkeypatch):
    """The user of `config/root`, with one key."""
    monkeypatch.setattr(aws_rotation, "KEY_POLL_SECONDS", 0.01)
    keys = moto.make_user("vault")
    await node.request(
        "update", "aws/config/root", access_key=keys.access_key, secret_key=keys.secret_key, max_retries=0
    )
    yield keys
    moto.call("iam", "DeleteUser", UserName="vault")


async def configured(node):
    return (await node.request("read", "aws/config/root")).data["access_key"]


async def test_the_new_key_replaces_the_old_one(node, aws, moto, admin):
    made = (await node.request("update", "aws/config/rotate-root")).data["access_key"]
    assert aws.actions == STEPS
    assert keys_of(moto, "vault") == [made] == [await configured(node)] != [admin.access_key]
    assert f"Credential={made}/" in aws.asked[-1].headers["Authorization"]


async def test_a_task_goes_on_where_a_request_was_cut_off(node, aws, moto, admin):
    before = admin.access_key
    for number, how in itertools.product((4, 5, 6), ("before", "after")):
        aws.begin(**{f"n{number}": how})
        assert isinstance(await node.expect_error("update", "aws/config/rotate-root"), SystemUnreachable)
        await task_done(node, "rotate-root", "root")
        assert keys_of(moto, "vault") == [await configured(node)] != [before]
        before = await configured(node)


async def test_both_keys_stay_until_aws_knows_the_new_one(node, aws, moto, admin):
    aws.begin(**{f"n{number}": "InvalidClientTokenId" for number in range(4, 12)})
    answer = await node.request("update", "aws/config/rotate-root")
    assert "does not accept the new key yet" in answer.warnings[0]
    assert await configured(node) == admin.access_key
    assert keys_of(moto, "vault") == [admin.access_key, answer.data["access_key"]]
    await task_done(node, "rotate-root", "root")
    assert keys_of(moto, "vault") == [answer.data["access_key"]] == [await configured(node)]


async def test_a_new_key_that_somebody_deleted_is_given_up(node, aws, moto, admin):
    unknown = {f"n{number}": "InvalidClientTokenId" for number in range(4, 12)}
    aws.begin(**unknown)
    lost = (await node.request("update", "aws/config/rotate-root")).data["access_key"]
    moto.call("iam", "DeleteAccessKey", UserName="vault", AccessKeyId=lost)
    aws.begin(**{f"n{number}": "InvalidClientTokenId" for number in range(1, 9)})
    await task_done(node, "rotate-root", "root")
    assert await configured(node) == admin.access_key
    made = (await node.request("update", "aws/config/rotate-root")).data["access_key"]
    assert keys_of(moto, "vault") == [made] == [await configured(node)] != [lost]


async def test_two_at_once_take_turns(node, moto, admin):
    answers = await asyncio.gather(*(node.request("update", "aws/config/rotate-root") for _ in range(2)))
    made = [answer.data["access_key"] for answer in answers]
    assert len({admin.access_key, *made}) == 3
    assert keys_of(moto, "vault") == [await configured(node)]
    assert await configured(node) in made


async def test_a_key_whose_answer_was_lost_is_named_and_the_next_rotation_waits_for_its_end(node, aws, moto, admin):
    aws.begin(n3="after")
    assert isinstance(await node.expect_error("update", "aws/config/rotate-root"), SystemUnreachable)
    (lost,) = set(keys_of(moto, "vault")) - {admin.access_key}
    node.time += 2  # nobody asks again at once
    refusal = await node.expect_error("update", "aws/config/rotate-root")
    assert f"{lost}" in refusal.messages[0]
    assert "delete the other one" in refusal.messages[0]
    moto.call("iam", "DeleteAccessKey", UserName="vault", AccessKeyId=lost)
    made = (await node.request("update", "aws/config/rotate-root")).data["access_key"]
    assert keys_of(moto, "vault") == [made] == [await configured(node)]


async def test_a_second_key_is_named(node, aws, moto, admin):
    moto.call("iam", "CreateAccessKey", UserName="vault")
    refusal = await node.expect_error("update", "aws/config/rotate-root")
    assert " and ".join(keys_of(moto, "vault")) in refusal.messages[0]
    assert f"{admin.access_key} is the key of config/root" in refusal.messages[0]


async def test_keys_that_somebody_configured_meanwhile_stay(node, aws, moto, admin):
    aws.begin(n4="before")
    await node.expect_error("update", "aws/config/rotate-root")
    await node.request("update", "aws/config/root", access_key=ANYBODY.access_key, secret_key="x")
    await task_done(node, "rotate-root", "root")
    assert await configured(node) == ANYBODY.access_key
    assert keys_of(moto, "vault") == [admin.access_key]


async def test_keys_that_somebody_configured_meanwhile_are_rotated(node, aws, moto, admin):
    aws.begin(n4="before")
    await node.expect_error("update", "aws/config/rotate-root")
    other = moto.make_user("other")
    await node.request("update", "aws/config/root", access_key=other.access_key, secret_key=other.secret_key)
    made = (await node.request("update", "aws/config/rotate-root")).data["access_key"]
    assert keys_of(moto, "other") == [made] == [await configured(node)] != [other.access_key]
    assert keys_of(moto, "vault") == [admin.access_key]
    moto.call("iam", "DeleteUser", UserName="other")


async def test_keys_of_the_node_are_not_ours(node):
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
    aws.begin(n1="before")
    first = (await node.request("update", "auth/aws/config/rotate-root")).data["access_key"]
    assert aws.actions == ["GetUser", *STEPS]
    assert keys_of(moto, "vault") == [first] == [await read_key()] != [admin.access_key]
    aws.begin(**{f"n{number}": "before" for number in range(4, 8)})
    assert "status 500" in (await node.expect_error("update", "auth/aws/config/rotate-root")).messages[0]
    await task_done(node, "rotate-root", "root", mount="auth/aws/")
    assert keys_of(moto, "vault") == [await read_key()] != [first]
