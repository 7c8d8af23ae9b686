"""Dynamic IAM users: the order of creation and deletion, and cleanup after failures."""

import itertools
import json

import pytest

from strongroom_client.common.backoff import Backoff
from strongroom_node.engines.aws import users
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable

pytestmark = pytest.mark.integration

POLICY = """{
  "Version": "2012-10-17",
  "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::my-bucket/*"}]
}"""
READ = "arn:aws:iam::123456789012:policy/read"
ROLE = {
    "credential_type": "iam_user",
    "policy_document": POLICY,
    "policy_arns": READ,
    "iam_groups": "people",
    "iam_tags": {"team": "a"},
}
CREATE_ACTIONS = ["CreateUser", "AttachUserPolicy", "PutUserPolicy", "AddUserToGroup", "CreateAccessKey"]
DELETE_ACTIONS = ["DeleteAccessKey", "RemoveUserFromGroup", "DeleteUserPolicy", "DetachUserPolicy", "DeleteUser"]


def list_users(moto):
    return [name.text for name in moto.call("iam", "ListUsers").iterfind(".//{*}UserName")]


def list_write_actions(aws):
    return [action for action in aws.actions if not action.startswith("List")]


async def revoke_all(node):
    await node.request("update", "sys/leases/revoke-prefix/aws/creds", sync=True)


@pytest.fixture(autouse=True)
async def role(node, moto, monkeypatch):
    """Write a role that uses every IAM user feature, and assert afterwards that no user remains."""
    monkeypatch.setattr(users, "IN_FLIGHT_SECONDS_MAX", 0.01)  # revocation waits this long for calls in flight
    await node.request("update", "aws/roles/s3", **ROLE)
    yield
    left = list_users(moto)
    for name in left:
        moto.call("iam", "DeleteUser", UserName=name)  # moto also deletes the user's keys and policies
    assert not left


@pytest.mark.smoke
async def test_iam_user_is_created_with_its_lease_and_deleted_on_revocation(node, aws, moto):
    response = await node.request("read", "aws/creds/s3")
    assert aws.actions == CREATE_ACTIONS
    (user,) = list_users(moto)
    assert user.startswith("vault-token-s3-")
    assert len(user) <= 64
    assert (
        moto.call("iam", "ListAccessKeys", UserName=user).findtext(".//{*}AccessKeyId") == response.data["access_key"]
    )
    assert aws.calls[2]["PolicyDocument"] == json.dumps(json.loads(POLICY), separators=(",", ":"))
    assert aws.calls[0]["Tags.member.1.Value"] == "a"
    assert (response.secret.ttl, response.secret.renewable, response.data["security_token"]) == (2764800, True, None)
    aws.reset()
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert list_write_actions(aws) == DELETE_ACTIONS


async def test_renewal_uses_the_ttl_and_max_ttl_from_config_lease(node):
    await node.request("update", "aws/config/lease", lease="30m", lease_max="1h")
    response = await node.request("read", "aws/creds/s3")
    assert response.secret.ttl == 1800
    node.time += 1000
    assert (await node.request("update", "sys/leases/renew", lease_id=response.secret.lease_id)).secret.ttl == 1800
    node.time += 1700
    assert (await node.request("update", "sys/leases/renew", lease_id=response.secret.lease_id)).secret.ttl == 900
    await revoke_all(node)


async def test_user_is_deleted_if_creation_is_interrupted_at_any_call(node, aws, moto):
    await node.request("update", "aws/config/root", max_retries=0)
    for number, failure_point in itertools.product(range(1, 6), ("before", "after")):
        aws.reset(**{f"n{number}": failure_point})
        assert isinstance(await node.expect_error("read", "aws/creds/s3"), SystemUnreachable)
        assert aws.actions == CREATE_ACTIONS[:number]
        assert len(list_users(moto)) == (number > 1 or failure_point == "after")
        node.time += 61
        late = aws.calls[0]["UserName"]
        await revoke_all(node)
        assert not list_users(moto)
        moto.call("iam", "CreateUser", UserName=late)  # a delayed CreateUser takes effect
        node.time += 601
        await revoke_all(node)
        assert not list_users(moto)
        aws.reset()
        await revoke_all(node)
        assert not aws.calls


async def test_user_is_deleted_immediately_if_aws_rejects_a_creation_step(node, aws, moto):
    for number, action in enumerate(CREATE_ACTIONS, 1):
        aws.reset(**{f"n{number}": "LimitExceeded"})
        error = await node.expect_error("read", "aws/creds/s3")
        assert isinstance(error, BadRequest)
        assert error.messages[0].startswith(f"AWS rejected {action}: LimitExceeded: the test wants it")
        assert not list_users(moto)
        aws.reset()
        await revoke_all(node)
        assert not aws.calls


async def test_existing_user_with_the_same_name_is_not_deleted(node, aws, moto):
    user = f"vault-{int(node.time)}"
    moto.call("iam", "CreateUser", UserName=user)
    keys = {"access_key": "AKIA", "secret_key": "s"}
    await node.request("update", "aws/config/root", username_template="vault-{{ unix_time }}", **keys)
    assert "EntityAlreadyExists" in (await node.expect_error("read", "aws/creds/s3")).messages[0]
    node.time += 61
    await revoke_all(node)
    assert list_users(moto) == [user]
    moto.call("iam", "DeleteUser", UserName=user)


async def test_revocation_fails_while_the_new_user_has_not_propagated(node, aws, moto):
    response = await node.request("read", "aws/creds/s3")
    (user,) = list_users(moto)
    missing = {f"n{number}": "NoSuchEntity" for number in range(1, 6)}
    aws.reset(**missing)
    error = await node.expect_error("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert "may not have propagated" in error.messages[0]
    assert list_users(moto) == [user]
    node.time += 61
    await revoke_all(node)


async def test_creation_retries_until_the_new_user_has_propagated(node, aws, monkeypatch):
    monkeypatch.setattr(users, "PROPAGATION_BACKOFF", Backoff(0))
    monkeypatch.setattr(users, "PROPAGATION_RETRIES_MAX", 2)
    aws.reset(n2="NoSuchEntity", n4="NoSuchEntity", n5="NoSuchEntity")
    await node.request("read", "aws/creds/s3")
    assert aws.actions == [CREATE_ACTIONS[0], *[CREATE_ACTIONS[1]] * 2, *[CREATE_ACTIONS[2]] * 3, *CREATE_ACTIONS[3:]]
    await revoke_all(node)


async def test_revocation_deletes_the_login_profile_or_reports_the_conflict(node, aws, moto):
    lease_id = (await node.request("read", "aws/creds/s3")).secret.lease_id
    (user,) = list_users(moto)
    moto.call("iam", "CreateLoginProfile", UserName=user, Password="its-own")
    aws.denied = {"DeleteLoginProfile", "ListMFADevices"}
    error = await node.expect_error("update", "sys/leases/revoke", lease_id=lease_id, sync=True)
    assert "DeleteConflict: Cannot delete entity, must delete login profile first." in error.messages[0]
    aws.denied = {"ListMFADevices"}
    await node.request("update", "sys/leases/revoke", lease_id=lease_id, sync=True)
    assert not list_users(moto)


async def test_revocation_reads_every_page(node, aws, moto):
    await node.request("read", "aws/creds/s3")
    moto.call("iam", "CreateAccessKey", UserName=list_users(moto)[0])
    aws.page_size = 1
    await revoke_all(node)
    assert (aws.actions.count("DeleteAccessKey"), list_users(moto)) == (2, [])


async def test_5xx_from_iam_is_retried_except_for_create_calls(node, aws):
    aws.reset(n2="after", n4="before")
    await node.request("read", "aws/creds/s3")
    assert aws.actions == ["CreateUser", *["AttachUserPolicy"] * 2, *["PutUserPolicy"] * 2, *CREATE_ACTIONS[3:]]
    aws.reset(n5="after")
    assert isinstance(await node.expect_error("read", "aws/creds/s3"), SystemUnreachable)
    assert aws.actions == CREATE_ACTIONS
    node.time += 61
    await revoke_all(node)


async def test_constant_username_template_works_for_sessions_but_not_for_users(node, aws):
    await node.request("update", "aws/config/root", username_template="{{ .DisplayName }}-{{ .PolicyName }}")
    await node.request(
        "update", "aws/roles/ci", credential_type="assumed_role", role_arns=READ.replace("policy", "role")
    )
    await node.request("read", "aws/creds/ci")
    assert aws.calls[-1]["RoleSessionName"] == "token-ci"
    assert "the same name each time" in (await node.expect_error("read", "aws/creds/s3")).messages[0]
    await node.request("update", "aws/config/root", username_template="{{ random 65 }}")
    assert "AWS accepts 1 to 64 characters" in (await node.expect_error("read", "aws/creds/s3")).messages[0]
    assert aws.actions == ["AssumeRole"]


async def test_throttled_calls_are_retried_up_to_max_retries(node, aws):
    aws.reset(n1="Throttling", n2="Throttling", n5="Throttling")
    await node.request("read", "aws/creds/s3")
    assert aws.actions == ["CreateUser"] * 3 + ["AttachUserPolicy"] + ["PutUserPolicy"] * 2 + CREATE_ACTIONS[3:]
    await node.request("update", "aws/config/root", access_key="AKIA", secret_key="s", max_retries=0)
    aws.reset(n1="Throttling")
    assert isinstance(await node.expect_error("read", "aws/creds/s3"), SystemUnreachable)
    node.time += 61
    await revoke_all(node)
    node.time += 601
    await revoke_all(node)


async def test_access_denied_is_reported_in_the_error_and_the_connection_state(node, aws):
    aws.reset(n1="AccessDenied")
    error = await node.expect_error("read", "aws/creds/s3")
    assert isinstance(error, SystemRejected)
    assert error.messages[0].startswith("AWS rejected CreateUser: AccessDenied: the test wants it")
    (connection,) = (await node.request("read", "sys/connections")).data["connections"]
    assert connection["state"] == "refused"
