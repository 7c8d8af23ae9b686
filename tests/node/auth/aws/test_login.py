"""Logging in as a principal of IAM."""

import pytest
from support.servers.moto import ANYBODY, proof

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.auth.aws import ENGINE
from strongroom_node.auth.aws import login as login_module
from strongroom_node.sdk.cloud.aws import client as calls
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, UpstreamFailed
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

pytestmark = pytest.mark.integration

ACCOUNT = "arn:aws:iam::123456789012"


async def login(mount, keys, role="r", **more):
    return (await mount.request("update", "login", {"role": role, **proof(keys, **more)})).login


async def role(mount, name="r", **fields):
    await mount.request("update", f"role/{name}", fields)


async def test_a_role_that_goes_while_aws_is_asked_lets_nobody_in(mount, aws, monkeypatch):
    await role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/*")
    real = login_module._check_principal

    async def slow(*asked):
        await mount.request("delete", "role/r")
        return await real(*asked)

    monkeypatch.setattr(login_module, "_check_principal", slow)
    with pytest.raises(BadRequest, match="changed during the login"):
        await login(mount, aws.make_user("late"))


async def test_a_user_is_bound_by_its_id(mount, aws):
    ann = aws.make_user("ann", "/team/")
    await role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/team/ann", token_policies="p")
    answer = await login(mount, ann)
    assert (answer.token.policies, answer.display_name) == (("p",), "ann")
    assert answer.metadata == answer.alias_metadata == {"account_id": "123456789012", "auth_type": "iam"}
    assert (answer.alias, answer.records) == (mount.engine.get_role("r").role_id, ("role/r",))
    with pytest.raises(PermissionDenied, match="does not belong"):
        await login(mount, aws.make_user("bob", "/team/"))
    aws.call("iam", "DeleteAccessKey", UserName="ann", AccessKeyId=ann.access_key)
    aws.call("iam", "DeleteUser", UserName="ann")
    with pytest.raises(PermissionDenied, match="InvalidClientTokenId"):
        await login(mount, ann)
    with pytest.raises(PermissionDenied, match="does not belong"):
        await login(mount, aws.make_user("ann", "/team/"))  # of the same name, and somebody else


async def test_a_role_is_bound_by_name_or_by_path(mount, aws):
    session = aws.make_session("web", "one", "/apps/")
    await role(mount, "id", bound_iam_principal_arn=f"{ACCOUNT}:role/apps/web")
    await role(mount, "name", bound_iam_principal_arn=f"{ACCOUNT}:role/web", resolve_aws_unique_ids=False)
    await role(mount, "all", bound_iam_principal_arn=f"{ACCOUNT}:role/*")
    await role(mount, "path", bound_iam_principal_arn=f"{ACCOUNT}:role/apps/*")
    for bound in ("id", "name", "all", "path"):
        assert (await login(mount, session, bound)).display_name == "web"
    await role(mount, "like", bound_iam_principal_arn=f"{ACCOUNT}:role/we*")  # paths begin at the top
    await role(mount, "users", bound_iam_principal_arn=f"{ACCOUNT}:user/*")
    await role(mount, "others", bound_iam_principal_arn="arn:aws:iam::999999999999:*")
    for bound in ("like", "users", "others"):
        with pytest.raises(PermissionDenied, match="does not belong"):
            await login(mount, session, bound)


async def test_the_role_is_named_by_the_principal_if_nobody_else_does(mount, aws):
    await role(mount, "carl", bound_iam_principal_arn=f"{ACCOUNT}:user/*")
    carl = aws.make_user("Carl")
    assert await login(mount, carl, "")
    with pytest.raises(BadRequest, match="not found"):
        await login(mount, carl, "other")


async def test_what_aws_does_not_confirm_is_no_proof(mount, aws):
    await role(mount, bound_iam_principal_arn=f"{ACCOUNT}:*")
    dora = aws.make_user("dora")
    for keys, told in ((AWSKeys(dora.access_key, "x"), "SignatureDoesNotMatch"), (ANYBODY, "InvalidClientTokenId")):
        with pytest.raises(PermissionDenied, match=told):
            await login(mount, keys)
    for name in ("method", "url", "body", "headers"):
        given = proof(dora)
        del given[next(field for field in given if name in field)]
        with pytest.raises(BadRequest, match="authentication values"):
            await mount.request("update", "login", {"role": "r", **given})


async def test_identity_gets_to_know_what_is_configured(mount, aws):
    emma = aws.make_user("emma")
    await role(mount, bound_iam_principal_arn=f"{ACCOUNT}:*")
    await role(mount, "name", bound_iam_principal_arn=f"{ACCOUNT}:user/emma", resolve_aws_unique_ids=False)
    assert await login(mount, emma, "name")
    for alias, name in (("canonical_arn", f"{ACCOUNT}:user/emma"), ("full_arn", f"{ACCOUNT}:user/emma")):
        await mount.request("update", "config/identity", {"iam_alias": alias, "iam_metadata": "client_arn"})
        answer = await login(mount, emma)
        assert (answer.alias, answer.metadata) == (name, {"client_arn": f"{ACCOUNT}:user/emma"})
    await mount.request("update", "config/identity", {"iam_alias": "unique_id"})
    assert (await login(mount, emma)).alias == answer.internal["user_id"]


async def test_addresses_are_bound(mount, aws):
    await role(mount, bound_iam_principal_arn=f"{ACCOUNT}:*", token_bound_cidrs="10.0.0.0/8")
    with pytest.raises(PermissionDenied):
        await mount.request("update", "login", {"role": "r", **proof(aws.admin)}, address="192.0.2.1")


async def test_a_session_may_speak_for_an_instance(mount, aws, instance):
    infers = {"inferred_entity_type": "ec2_instance", "inferred_aws_region": "eu-west-1"}
    await role(mount, "ami", bound_ami_id="ami-12c6146b", **infers)
    await role(mount, "other", bound_ami_id="ami-other", **infers)
    session = aws.make_session("node", instance)
    assert (await login(mount, session, "ami")).internal["arn"].endswith(instance)
    with pytest.raises(PermissionDenied, match="bound_ami_id"):
        await login(mount, session, "other")
    with pytest.raises(PermissionDenied, match="failed to verify instance ID"):
        await login(mount, aws.make_session("liar", "i-0123456789abcdef0"), "ami")


async def test_renewal_looks_at_the_role_again(mount, aws):
    await role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/*", token_ttl=60)
    known = (await login(mount, aws.make_user("finn"))).internal
    token = TokenEntry(key="h", policies=("default",))
    asked = Request(Operation.RENEW, "auth/token/renew-self", auth=token, secret_data=known)
    assert (await ENGINE.renew_login(mount.engine, asked)).login.token.ttl == 60
    await role(mount, bound_iam_principal_arn=f"{ACCOUNT}:role/*")
    with pytest.raises(PermissionDenied, match="does not belong"):
        await ENGINE.renew_login(mount.engine, asked)
    await mount.request("delete", "role/r")
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(mount.engine, asked)


async def test_without_keys_those_of_the_node_are_taken(mount, aws, monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", aws.admin.access_key)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", aws.admin.secret_key)
    monkeypatch.setattr(calls, "_session", calls._session.__wrapped__)
    await mount.request("update", "config/client", {"access_key": "", "secret_key": ""})
    aws.make_user("gina")
    await role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/gina")
    monkeypatch.setattr(calls, "_session", lambda: None)
    with pytest.raises(UpstreamFailed, match="no AWS keys"):
        await role(mount, "other", bound_iam_principal_arn=f"{ACCOUNT}:user/gina")


async def test_a_role_speaks_for_another_account(mount, aws):
    trusted = aws.make_session("asker", "x")
    assert trusted.session_token
    await mount.request("update", "config/sts/123456789012", {"sts_role": f"{ACCOUNT}:role/asker"})
    aws.make_user("hugo")
    with pytest.raises(BadRequest, match="AccessDenied"):  # the role may not ask IAM
        await role(mount, bound_iam_principal_arn=f"{ACCOUNT}:user/hugo")
