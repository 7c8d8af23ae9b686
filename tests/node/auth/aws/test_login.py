"""Logins with the `iam` auth type."""

import pytest
from support.servers.moto import ANYBODY, sign_login_request

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.auth.aws import ENGINE
from strongroom_node.auth.aws import login as login_module
from strongroom_node.sdk.cloud.aws import client as calls
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, UpstreamFailed
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

pytestmark = pytest.mark.integration

ACCOUNT = "arn:aws:iam::123456789012"


async def login(mount, keys, role="r", **overrides):
    return (await mount.request("update", "login", {"role": role, **sign_login_request(keys, **overrides)})).login


async def write_role(mount, name="r", **fields):
    await mount.request("update", f"role/{name}", fields)


async def test_login_fails_if_the_role_is_deleted_during_the_aws_call(mount, aws, monkeypatch):
    await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/*")
    real = login_module._check_principal

    async def delete_role_first(*arguments):
        await mount.request("delete", "role/r")
        return await real(*arguments)

    monkeypatch.setattr(login_module, "_check_principal", delete_role_first)
    with pytest.raises(BadRequest, match="changed during the login"):
        await login(mount, aws.make_user("late"))


async def test_user_is_bound_by_its_unique_id(mount, aws):
    ann = aws.make_user("ann", "/team/")
    await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/team/ann", token_policies="p")
    result = await login(mount, ann)
    assert (result.token.policies, result.display_name) == (("p",), "ann")
    assert result.metadata == result.alias_metadata == {"account_id": "123456789012", "auth_type": "iam"}
    assert (result.alias, result.records) == (mount.engine.get_role("r").role_id, ("role/r",))
    with pytest.raises(PermissionDenied, match="does not belong"):
        await login(mount, aws.make_user("bob", "/team/"))
    aws.call("iam", "DeleteAccessKey", UserName="ann", AccessKeyId=ann.access_key)
    aws.call("iam", "DeleteUser", UserName="ann")
    with pytest.raises(PermissionDenied, match="InvalidClientTokenId"):
        await login(mount, ann)
    with pytest.raises(PermissionDenied, match="does not belong"):
        await login(mount, aws.make_user("ann", "/team/"))  # same name, different unique ID


async def test_iam_role_is_bound_by_id_name_or_wildcard(mount, aws):
    session = aws.make_session("web", "one", "/apps/")
    await write_role(mount, "id", bound_iam_principal_arn=f"{ACCOUNT}:role/apps/web")
    await write_role(mount, "name", bound_iam_principal_arn=f"{ACCOUNT}:role/web", resolve_aws_unique_ids=False)
    await write_role(mount, "all", bound_iam_principal_arn=f"{ACCOUNT}:role/*")
    await write_role(mount, "path", bound_iam_principal_arn=f"{ACCOUNT}:role/apps/*")
    for bound in ("id", "name", "all", "path"):
        assert (await login(mount, session, bound)).display_name == "web"
    # A wildcard is matched against the full path.
    await write_role(mount, "like", bound_iam_principal_arn=f"{ACCOUNT}:role/we*")
    await write_role(mount, "users", bound_iam_principal_arn=f"{ACCOUNT}:user/*")
    await write_role(mount, "others", bound_iam_principal_arn="arn:aws:iam::999999999999:*")
    for bound in ("like", "users", "others"):
        with pytest.raises(PermissionDenied, match="does not belong"):
            await login(mount, session, bound)


async def test_role_defaults_to_the_principal_name(mount, aws):
    await write_role(mount, "carl", bound_iam_principal_arn=f"{ACCOUNT}:user/*")
    carl = aws.make_user("Carl")
    assert await login(mount, carl, "")
    with pytest.raises(BadRequest, match="not found"):
        await login(mount, carl, "other")


async def test_login_fails_if_sts_rejects_the_request_or_a_field_is_missing(mount, aws):
    await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:*")
    dora = aws.make_user("dora")
    for keys, message in ((AWSKeys(dora.access_key, "x"), "SignatureDoesNotMatch"), (ANYBODY, "InvalidClientTokenId")):
        with pytest.raises(PermissionDenied, match=message):
            await login(mount, keys)
    for name in ("method", "url", "body", "headers"):
        signed = sign_login_request(dora)
        del signed[next(field for field in signed if name in field)]
        with pytest.raises(BadRequest, match="authentication values"):
            await mount.request("update", "login", {"role": "r", **signed})


async def test_alias_and_metadata_follow_the_identity_config(mount, aws):
    emma = aws.make_user("emma")
    await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:*")
    await write_role(mount, "name", bound_iam_principal_arn=f"{ACCOUNT}:user/emma", resolve_aws_unique_ids=False)
    assert await login(mount, emma, "name")
    for alias, name in (("canonical_arn", f"{ACCOUNT}:user/emma"), ("full_arn", f"{ACCOUNT}:user/emma")):
        await mount.request("update", "config/identity", {"iam_alias": alias, "iam_metadata": "client_arn"})
        result = await login(mount, emma)
        assert (result.alias, result.metadata) == (name, {"client_arn": f"{ACCOUNT}:user/emma"})
    await mount.request("update", "config/identity", {"iam_alias": "unique_id"})
    assert (await login(mount, emma)).alias == result.internal["user_id"]


async def test_token_bound_cidrs_restrict_the_login(mount, aws):
    await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:*", token_bound_cidrs="10.0.0.0/8")
    with pytest.raises(PermissionDenied):
        await mount.request("update", "login", {"role": "r", **sign_login_request(aws.admin)}, address="192.0.2.1")


async def test_inferred_ec2_instance_must_match_the_bindings(mount, aws, instance):
    inference = {"inferred_entity_type": "ec2_instance", "inferred_aws_region": "eu-west-1"}
    await write_role(mount, "ami", bound_ami_id="ami-12c6146b", **inference)
    await write_role(mount, "other", bound_ami_id="ami-other", **inference)
    session = aws.make_session("node", instance)
    assert (await login(mount, session, "ami")).internal["arn"].endswith(instance)
    with pytest.raises(PermissionDenied, match="bound_ami_id"):
        await login(mount, session, "other")
    with pytest.raises(PermissionDenied, match="failed to verify instance ID"):
        await login(mount, aws.make_session("liar", "i-0123456789abcdef0"), "ami")


async def test_renewal_rechecks_the_role(mount, aws):
    await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/*", token_ttl=60)
    internal = (await login(mount, aws.make_user("finn"))).internal
    token = TokenEntry(key="h", policies=("default",))
    request = Request(Operation.RENEW, "auth/token/renew-self", auth=token, secret_data=internal)
    assert (await ENGINE.renew_login(mount.engine, request)).login.token.ttl == 60
    await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:role/*")
    with pytest.raises(PermissionDenied, match="does not belong"):
        await ENGINE.renew_login(mount.engine, request)
    await mount.request("delete", "role/r")
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(mount.engine, request)


async def test_aws_credentials_come_from_the_environment_if_no_keys_are_configured(mount, aws, monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", aws.admin.access_key)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", aws.admin.secret_key)
    monkeypatch.setattr(calls, "_get_sdk_session", calls._get_sdk_session.__wrapped__)
    await mount.request("update", "config/client", {"access_key": "", "secret_key": ""})
    aws.make_user("gina")
    await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/gina")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with pytest.raises(UpstreamFailed, match="no AWS credentials found"):
        await write_role(mount, "other", bound_iam_principal_arn=f"{ACCOUNT}:user/gina")


async def test_sts_role_is_assumed_for_its_account(mount, aws):
    trusted = aws.make_session("asker", "x")
    assert trusted.session_token
    await mount.request("update", "config/sts/123456789012", {"sts_role": f"{ACCOUNT}:role/asker"})
    aws.make_user("hugo")
    with pytest.raises(BadRequest, match="AccessDenied"):  # the assumed role has no IAM permissions
        await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/hugo")


async def test_ec2_role_rejects_login_and_renewal_of_an_iam_principal(mount, aws):
    """An ec2 role binds no principal, so any AWS account would satisfy it."""
    await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/*")
    keys = aws.make_user("ivy")
    internal = (await login(mount, keys)).internal
    await mount.request("delete", "role/r")
    await write_role(mount, auth_type="ec2", bound_ami_id="ami-1")
    with pytest.raises(BadRequest, match="auth method iam not allowed"):
        await login(mount, keys)
    request = Request(Operation.RENEW, "auth/token/renew-self", auth=TokenEntry(key="h"), secret_data=internal)
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(mount.engine, request)


async def test_renewal_under_a_wildcard_arn_is_denied_after_the_iam_role_is_recreated(mount, aws):
    await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:role/apps/*")
    internal = (await login(mount, aws.make_session("replaced", "one", "/apps/"))).internal
    predecessor = {**internal, "user_id": "AROAPREDECESSOR"}
    request = Request(Operation.RENEW, "auth/token/renew-self", auth=TokenEntry(key="h"), secret_data=predecessor)
    with pytest.raises(PermissionDenied, match="principal no longer exists"):
        await ENGINE.renew_login(mount.engine, request)


async def test_deleting_the_role_ends_its_tokens(mount, aws):
    await write_role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/*")
    result = await login(mount, aws.make_user("gus"))
    assert mount.describe_token(result) == "valid"
    await mount.request("delete", "role/R")
    assert mount.describe_token(result) == "ended"
