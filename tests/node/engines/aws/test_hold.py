"""On hold after a takeover, no path, task or revocation of this engine changes IAM."""

import pytest
from support.fakes.aws.strict import list_access_keys
from support.harness.hold import activate, try_everything_on_hold, try_own_credential

pytestmark = pytest.mark.integration


async def test_iam_is_not_modified_during_the_takeover_hold(node, aws, moto):
    moto.call("iam", "CreateUser", UserName="held")
    role = {"credential_type": "iam_user", "iam_groups": "people"}
    await node.request("update", "aws/roles/app", **role)
    await node.request("update", "aws/static-roles/app", username="held", rotation_period="1h")
    lease = await node.request("read", "aws/creds/app")
    keys = list_access_keys(moto, "held")
    aws.calls.clear()
    rejected = await try_everything_on_hold(node, "aws/", [lease], {"roles/app": role})
    assert aws.calls == []
    assert not {"config/root", "config/lease", "roles/app", "static-creds/app"} & {path for path, _ in rejected}
    await try_own_credential(node, "read", "aws/creds/app")
    aws.calls.clear()
    await activate(node)
    assert "DeleteUser" in {call["Action"] for call in aws.calls}
    assert list_access_keys(moto, "held") != keys
    await node.request("delete", "aws/static-roles/app")
    moto.call("iam", "DeleteUser", UserName="held")
