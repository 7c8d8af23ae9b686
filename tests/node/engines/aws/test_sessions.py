"""Temporary credentials."""

import json
import time

import pytest
from support.servers.server import free_port

from strongroom_node.engines.aws.sessions import merge_policies
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable

pytestmark = pytest.mark.integration

ARN = "arn:aws:iam::123456789012:role/{}"
READ = "arn:aws:iam::123456789012:policy/read"
POLICY = '{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"ec2:*","Resource":"*"}]}'


async def write_role(node, kind, **fields):
    await node.request("update", "aws/roles/r", credential_type=kind, **fields)


async def test_assumed_role_passes_its_parameters_to_sts_and_is_not_renewable(node, aws):
    await write_role(
        node, "assumed_role", role_arns=[ARN.format("a"), ARN.format("b")], external_id="x", session_tags="team=a"
    )
    error = await node.expect_error("read", "aws/creds/r")
    assert error.messages == ("did not supply a role_arn parameter and unable to determine one",)
    error = await node.expect_error("read", "aws/creds/r", role_arn=ARN.format("c"))
    assert "not in allowed role arns" in error.messages[0]
    aws.reset()
    response = await node.request("update", "aws/sts/r", role_arn=ARN.format("b"), role_session_name="ci", ttl="20m")
    (call,) = aws.calls
    assert {name: call[name] for name in ("RoleArn", "RoleSessionName", "DurationSeconds", "ExternalId")} == {
        "RoleArn": ARN.format("b"),
        "RoleSessionName": "ci",
        "DurationSeconds": "1200",
        "ExternalId": "x",
    }
    assert call["Tags.member.1.Key"] == "team"
    assert response.data["arn"].endswith(":assumed-role/b/ci")
    assert response.data["access_key"].startswith("ASIA")
    assert response.data["security_token"] == response.data["session_token"] != ""
    assert (response.secret.ttl, response.secret.renewable, response.data["ttl"]) == (1200, False, 1200)
    assert isinstance(
        await node.expect_error("update", "sys/leases/renew", lease_id=response.secret.lease_id), BadRequest
    )
    aws.reset()
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert not aws.calls


async def test_federation_token_includes_group_policies(node, aws):
    await write_role(node, "federation_token", policy_document=POLICY, policy_arns=READ, iam_groups="people")
    # Generated clients send empty strings.
    response = await node.request("read", "aws/creds/r", role_arn="", role_session_name="", ttl="")
    assert aws.actions == ["ListAttachedGroupPolicies", "ListGroupPolicies", "GetGroupPolicy", "GetFederationToken"]
    call = aws.calls[-1]
    assert len(call["Name"]) == 32
    assert call["PolicyArns.member.1.arn"] == READ
    assert [statement["Action"] for statement in json.loads(call["Policy"])["Statement"]] == ["ec2:*", "s3:*"]
    assert response.secret.ttl == 3600


async def test_session_token_with_mfa_requires_and_forwards_the_code(node, aws):
    await write_role(node, "session_token", mfa_serial_number="arn:aws:iam::123456789012:mfa/ann", max_sts_ttl="30m")
    assert (await node.expect_error("read", "aws/creds/r")).messages == ("mfa_code is required for this role",)
    response = await node.request("read", "aws/creds/r", mfa_code="123456", ttl="5h")
    call = aws.calls[-1]
    assert (call["TokenCode"], call["DurationSeconds"], response.secret.ttl) == ("123456", "1800", 1800)


@pytest.mark.parametrize(("kind", "fields"), [("session_token", {}), ("federation_token", {"policy_document": POLICY})])
async def test_ttl_is_capped_at_the_lifetime_that_sts_grants(node, aws, kind, fields):
    await write_role(node, kind, default_sts_ttl="12h", **fields)
    node.time = time.time()  # moto has the real clock
    assert not (await node.request("read", "aws/creds/r")).warnings
    aws.is_root_user = True
    response = await node.request("read", "aws/creds/r")
    assert response.data["ttl"] == response.secret.ttl == pytest.approx(3600, abs=300)
    assert "STS" in response.warnings[0]
    node.time += 7200  # the node's clock is ahead
    assert (await node.request("read", "aws/creds/r")).secret.ttl == 900


async def test_wrong_mfa_code_is_a_bad_request(node, aws):
    await write_role(node, "session_token", mfa_serial_number="arn:aws:iam::123456789012:mfa/ann")
    for reason, kind in (
        ("MultiFactorAuthentication failed", BadRequest),
        ("User: a is not authorized", SystemRejected),
    ):
        aws.reset(n1=f"AccessDenied: {reason}")
        assert isinstance(await node.expect_error("read", "aws/creds/r", mfa_code="1"), kind)


async def test_ttl_below_the_sts_minimum_is_rejected_without_calling_aws(node, aws):
    await write_role(node, "session_token")
    assert "duration of at least 900 seconds" in (await node.expect_error("read", "aws/creds/r", ttl="14m")).messages[0]
    assert not aws.calls


async def test_session_duration_is_capped_by_the_mount_max_ttl(node, aws):
    await node.request("update", "sys/mounts/aws/tune", max_lease_ttl="1200s", default_lease_ttl="1200s")
    await write_role(node, "session_token")
    assert (await node.request("read", "aws/creds/r", ttl="2h")).secret.ttl == 1200
    assert aws.calls[-1]["DurationSeconds"] == "1200"
    await node.request("update", "sys/mounts/aws/tune", max_lease_ttl="600s", default_lease_ttl="600s")
    assert "remain valid after their lease expires" in (await node.request("read", "aws/creds/r")).warnings[-1]


def test_merge_policies_accepts_a_single_statement_or_a_list():
    single, listed = '{"Statement": {"Sid": "1"}}', '{"Statement": [{"Sid": "2"}]}'
    assert merge_policies([single]) == '{"Statement":{"Sid":"1"}}'
    assert json.loads(merge_policies([single, listed]))["Statement"] == [{"Sid": "1"}, {"Sid": "2"}]


async def test_sts_rejection_is_reported_with_its_error_code(node, aws):
    needed = {"assumed_role": {"role_arns": ARN.format("a")}, "federation_token": {"policy_arns": READ}}
    for kind in ("assumed_role", "federation_token", "session_token"):
        await node.request("update", f"aws/roles/{kind}", credential_type=kind, **needed.get(kind, {}))
        aws.reset(n1="PackedPolicyTooLarge")
        error = await node.expect_error("read", f"aws/creds/{kind}")
        assert isinstance(error, BadRequest)
        assert "PackedPolicyTooLarge: the test wants it" in error.messages[0]


async def test_a_5xx_from_sts_is_retried(node, aws):
    await write_role(node, "assumed_role", role_arns=ARN.format("a"))
    aws.reset(n1="before", n2="after")
    await node.request("read", "aws/creds/r", role_session_name="Ann Lee/ci")
    assert [call["RoleSessionName"] for call in aws.calls] == ["Ann_Lee_ci"] * 3
    await node.request("update", "aws/config/root", max_retries=1)
    aws.reset(n1="before", n2="before")
    assert isinstance(await node.expect_error("read", "aws/creds/r"), SystemUnreachable)
    assert len(aws.calls) == 2


async def test_fallback_endpoints_are_tried_in_turn(node, aws):
    closed = f"http://127.0.0.1:{free_port()}"
    fallbacks = {"sts_fallback_endpoints": [closed, aws.address], "sts_fallback_regions": "eu-west-2,eu-west-3"}
    await node.request("update", "aws/config/root", sts_endpoint=closed, sts_region="eu-west-1", **fallbacks)
    await write_role(node, "session_token")
    await node.request("read", "aws/creds/r")
    assert "/eu-west-3/sts/" in aws.requests[-1].headers["Authorization"]


async def test_group_policies_are_compacted_and_read_from_every_page(node, aws, moto):
    moto.call("iam", "CreateGroup", GroupName="paged")
    spacious = json.dumps(json.loads(POLICY), indent=200)
    moto.call("iam", "PutGroupPolicy", GroupName="paged", PolicyName="a", PolicyDocument=spacious)
    await write_role(node, "federation_token", iam_groups="paged")
    await node.request("read", "aws/creds/r")
    assert aws.calls[-1]["Policy"] == POLICY
    deny = POLICY.replace("Allow", "Deny")
    moto.call("iam", "PutGroupPolicy", GroupName="paged", PolicyName="b", PolicyDocument=deny)
    aws.page_size = 1
    await node.request("read", "aws/creds/r")
    assert [statement["Effect"] for statement in json.loads(aws.calls[-1]["Policy"])["Statement"]] == ["Allow", "Deny"]


async def test_incomplete_role_is_stored_but_issues_no_credentials(node, aws):
    await write_role(node, "federation_token")
    assert "policy_arns or iam_groups is required" in (await node.expect_error("read", "aws/creds/r")).messages[0]
    await write_role(node, "assumed_role", policy_document=POLICY, iam_tags="a=b")
    assert "role_arns is required" in (await node.expect_error("read", "aws/creds/r")).messages[0]
    assert not aws.calls
    await write_role(node, "assumed_role", role_arns=ARN.format("a"))
    assert "iam_tags has no effect" in (await node.request("read", "aws/creds/r")).warnings[0]


async def test_assumed_role_is_rejected_while_its_groups_have_no_policies(node, aws, moto):
    moto.call("iam", "CreateGroup", GroupName="emptied")
    await write_role(node, "assumed_role", role_arns=ARN.format("a"), iam_groups="emptied")
    assert "iam_groups have no policies" in (await node.expect_error("read", "aws/creds/r")).messages[0]
    assert "AssumeRole" not in aws.actions
    await write_role(node, "assumed_role", policy_document=POLICY)
    await node.request("read", "aws/creds/r")
    assert aws.calls[-1]["Policy"] == POLICY
