"""IAM users: made in order, removed in the opposite one, and never left behind."""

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
MAKING = ["CreateUser", "AttachUserPolicy", "PutUserPolicy", "AddUserToGroup", "CreateAccessKey"]
REMOVING = ["DeleteAccessKey", "RemoveUserFromGroup", "DeleteUserPolicy", "DetachUserPolicy", "DeleteUser"]


def there(moto):
    """Names of all users."""
    return [name.text for name in moto.call("iam", "ListUsers").iterfind(".//{*}UserName")]


def done(aws):
    return [action for action in aws.actions if not action.startswith("List")]


async def remove_all(node):
    await node.request("update", "sys/leases/revoke-prefix/aws/creds", sync=True)


@pytest.fixture(autouse=True)
async def role(node, moto, monkeypatch):
    """A role with all that a user can have. Nobody is left at the end."""
    monkeypatch.setattr(users, "IN_FLIGHT_SECONDS_MAX", 0.01)  # a removal waits so long for calls that are under way
    await node.request("update", "aws/roles/s3", **ROLE)
    yield
    left = there(moto)
    for name in left:
        moto.call("iam", "DeleteUser", UserName=name)  # moto takes away what it has
    assert not left


async def test_a_user_lasts_as_long_as_its_lease(node, aws, moto):
    made = await node.request("read", "aws/creds/s3")
    assert aws.actions == MAKING
    (user,) = there(moto)
    assert user.startswith("vault-token-s3-")
    assert len(user) <= 64
    assert moto.call("iam", "ListAccessKeys", UserName=user).findtext(".//{*}AccessKeyId") == made.data["access_key"]
    assert aws.calls[2]["PolicyDocument"] == json.dumps(json.loads(POLICY), separators=(",", ":"))
    assert aws.calls[0]["Tags.member.1.Value"] == "a"
    assert (made.secret.ttl, made.secret.renewable, made.data["security_token"]) == (2764800, True, None)
    aws.begin()
    await node.request("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)
    assert done(aws) == REMOVING


async def test_renewals_follow_config_lease(node):
    await node.request("update", "aws/config/lease", lease="30m", lease_max="1h")
    made = await node.request("read", "aws/creds/s3")
    assert made.secret.ttl == 1800
    node.time += 1000
    assert (await node.request("update", "sys/leases/renew", lease_id=made.secret.lease_id)).secret.ttl == 1800
    node.time += 1700
    assert (await node.request("update", "sys/leases/renew", lease_id=made.secret.lease_id)).secret.ttl == 900
    await remove_all(node)


async def test_a_user_whose_making_was_cut_off_at_any_call_is_removed(node, aws, moto):
    await node.request("update", "aws/config/root", max_retries=0)
    for number, how in itertools.product(range(1, 6), ("before", "after")):
        aws.begin(**{f"n{number}": how})
        assert isinstance(await node.expect_error("read", "aws/creds/s3"), SystemUnreachable)
        assert aws.actions == MAKING[:number]
        assert len(there(moto)) == (number > 1 or how == "after")
        node.time += 61
        late = aws.calls[0]["UserName"]
        await remove_all(node)
        assert not there(moto)
        moto.call("iam", "CreateUser", UserName=late)  # what stood still for long, and went on
        node.time += 601
        await remove_all(node)
        assert not there(moto)
        aws.begin()
        await remove_all(node)
        assert not aws.calls


async def test_a_user_that_aws_refuses_is_removed_at_once(node, aws, moto):
    for number, action in enumerate(MAKING, 1):
        aws.begin(**{f"n{number}": "LimitExceeded"})
        refusal = await node.expect_error("read", "aws/creds/s3")
        assert isinstance(refusal, BadRequest)
        assert refusal.messages[0].startswith(f"AWS rejected {action}: LimitExceeded: the test wants it")
        assert not there(moto)
        aws.begin()
        await remove_all(node)
        assert not aws.calls


async def test_a_user_that_was_there_before_is_spared(node, aws, moto):
    user = f"vault-{int(node.time)}"
    moto.call("iam", "CreateUser", UserName=user)
    keys = {"access_key": "AKIA", "secret_key": "s"}
    await node.request("update", "aws/config/root", username_template="vault-{{ unix_time }}", **keys)
    assert "EntityAlreadyExists" in (await node.expect_error("read", "aws/creds/s3")).messages[0]
    node.time += 61
    await remove_all(node)
    assert there(moto) == [user]
    moto.call("iam", "DeleteUser", UserName=user)


async def test_a_lease_that_ends_before_aws_shows_its_user(node, aws, moto):
    made = await node.request("read", "aws/creds/s3")
    (user,) = there(moto)
    missing = {f"n{number}": "NoSuchEntity" for number in range(1, 6)}
    aws.begin(**missing)
    refusal = await node.expect_error("update", "sys/leases/revoke", lease_id=made.secret.lease_id, sync=True)
    assert "may not have propagated" in refusal.messages[0]
    assert there(moto) == [user]
    node.time += 61
    await remove_all(node)


async def test_the_making_goes_on_when_aws_finds_the_new_user(node, aws, monkeypatch):
    monkeypatch.setattr(users, "PROPAGATION_BACKOFF", Backoff(0))
    monkeypatch.setattr(users, "PROPAGATION_RETRIES_MAX", 2)
    aws.begin(n2="NoSuchEntity", n4="NoSuchEntity", n5="NoSuchEntity")
    await node.request("read", "aws/creds/s3")
    assert aws.actions == [MAKING[0], *[MAKING[1]] * 2, *[MAKING[2]] * 3, *MAKING[3:]]
    await remove_all(node)


async def test_a_console_password_is_deleted_or_named(node, aws, moto):
    lease_id = (await node.request("read", "aws/creds/s3")).secret.lease_id
    (user,) = there(moto)
    moto.call("iam", "CreateLoginProfile", UserName=user, Password="its-own")
    aws.denied = {"DeleteLoginProfile", "ListMFADevices"}
    refusal = await node.expect_error("update", "sys/leases/revoke", lease_id=lease_id, sync=True)
    assert "DeleteConflict: Cannot delete entity, must delete login profile first." in refusal.messages[0]
    aws.denied = {"ListMFADevices"}
    await node.request("update", "sys/leases/revoke", lease_id=lease_id, sync=True)
    assert not there(moto)


async def test_revocation_reads_every_page(node, aws, moto):
    await node.request("read", "aws/creds/s3")
    moto.call("iam", "CreateAccessKey", UserName=there(moto)[0])
    aws.page_size = 1
    await remove_all(node)
    assert (aws.actions.count("DeleteAccessKey"), there(moto)) == (2, [])


async def test_a_5xx_is_retried_unless_the_call_creates_something(node, aws):
    aws.begin(n2="after", n4="before")
    await node.request("read", "aws/creds/s3")
    assert aws.actions == ["CreateUser", *["AttachUserPolicy"] * 2, *["PutUserPolicy"] * 2, *MAKING[3:]]
    aws.begin(n5="after")
    assert isinstance(await node.expect_error("read", "aws/creds/s3"), SystemUnreachable)
    assert aws.actions == MAKING
    node.time += 61
    await remove_all(node)


async def test_a_constant_name_serves_sessions_but_not_users(node, aws):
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


async def test_throttled_questions_are_asked_again(node, aws):
    aws.begin(n1="Throttling", n2="Throttling", n5="Throttling")
    await node.request("read", "aws/creds/s3")
    assert aws.actions == ["CreateUser"] * 3 + ["AttachUserPolicy"] + ["PutUserPolicy"] * 2 + MAKING[3:]
    await node.request("update", "aws/config/root", access_key="AKIA", secret_key="s", max_retries=0)
    aws.begin(n1="Throttling")
    assert isinstance(await node.expect_error("read", "aws/creds/s3"), SystemUnreachable)
    node.time += 61
    await remove_all(node)
    node.time += 601
    await remove_all(node)


async def test_what_the_operator_has_to_mend_is_said_so(node, aws):
    aws.begin(n1="AccessDenied")
    refusal = await node.expect_error("read", "aws/creds/s3")
    assert isinstance(refusal, SystemRejected)
    assert refusal.messages[0].startswith("AWS rejected CreateUser: AccessDenied: the test wants it")
    (shown,) = (await node.request("read", "sys/connections")).data["connections"]
    assert shown["state"] == "refused"
