"""Validation and updates of aws roles."""

import pytest

from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration

ARN = "arn:aws:iam::123456789012:role/a"


async def test_role_update_keeps_omitted_fields(node):
    await node.request(
        "update", "aws/roles/r", credential_type="iam_user", policy_arns=ARN, policy_document='{ "a": 1 }'
    )
    assert (await node.request("read", "aws/roles/r")).data["user_path"] == "", (
        "a filled-in default would be a diff in Terraform"
    )
    await node.request("update", "aws/roles/r", user_path="/apps/", iam_groups="b,c")
    data = (await node.request("read", "aws/roles/r")).data
    assert data["credential_type"] == "iam_user"
    assert (data["policy_arns"], data["iam_groups"], data["user_path"]) == ((ARN,), ("b", "c"), "/apps/")
    assert data["policy_document"] == '{"a":1}'
    assert (await node.expect_error("read", "aws/creds/x")).messages == ('Role "x" not found',)


async def test_policy_document_is_compacted_without_other_changes(node):
    document = r'{ "b": 1.50, "a": "\u00e9 é" }'
    await node.request(
        "update", "aws/roles/r", credential_type="iam_user", policy_document=document, policy_arns="local"
    )
    assert (await node.request("read", "aws/roles/r")).data["policy_document"] == r'{"b":1.50,"a":"\u00e9 é"}'


async def test_invalid_role_is_rejected(node):
    for fields, reason in (
        ({}, "did not supply credential_type"),
        ({"credential_type": "user"}, "unrecognized credential_type: 'user', not one of iam_user, assumed_role"),
        ({"credential_type": "iam_user", "role_arns": ARN}, "role_arns is valid only for credential_type assumed_role"),
        ({"credential_type": "session_token", "policy_document": "{}"}, "not session_token"),
        (
            {"credential_type": "iam_user", "policy_document": '{"a":\n'},
            r"it is not valid JSON \(line 2: expecting value",
        ),
        ({"credential_type": "iam_user", "policy_document": "[" * 100_000}, "it is not valid JSON"),
        ({"credential_type": "iam_user", "policy_document": "[]"}, "it is not a JSON object"),
        ({"credential_type": "iam_user", "policy_document": r'{"a": "\ud800"}'}, "it is not valid JSON"),
        ({"credential_type": "iam_user", "permissions_boundary_arn": "read"}, "'read' is not an ARN"),
        ({"credential_type": "iam_user", "policy_document": "[" * 200_000}, "policy_document.*limit of 131072"),
        ({"credential_type": "iam_user", "policy": "{}"}, "use policy_document"),
        ({"credential_type": "iam_user", "user_path": "apps"}, "user_path must begin and end with a slash"),
        (
            {"credential_type": "session_token", "default_sts_ttl": "2h", "max_sts_ttl": "1h"},
            '"default_sts_ttl" value must be less than or equal',
        ),
    ):
        with pytest.raises(BadRequest, match=reason):
            raise await node.expect_error("update", "aws/roles/r", **fields)
