"""JSON null in a request means the empty value of the field's type, as in Vault."""

import json
from contextlib import suppress

import pytest
from support.harness.catalog import list_paths, mount_everything
from support.harness.node import running_node
from support.suites.differential.areas.null import ACCEPTED, REJECTED, SAMPLES, TYPES_WITHOUT_SAMPLE

from strongroom_node.sdk.errors import BadRequest, PermissionDenied, RequestError
from strongroom_node.sdk.request import Operation

ROLE = "auth/approle/role/web"
USER = "auth/userpass/users/ann"


@pytest.fixture
async def node():
    async with running_node() as running:
        await mount_everything(running)
        yield running


async def write(node, path, body):
    return await node.request(
        "update", path.replace("$name", "x"), "root", json.loads(json.dumps(body).replace("$name", "x"))
    )


async def test_every_declared_field_type_has_a_test_case_for_json_null(node):
    declared = {
        type(field).__name__
        for _, path in list_paths(node)
        if path.update or path.patch
        for name, field in path.fields.items()
        if name not in path.captures
    }
    sampled = set()
    for sample in SAMPLES:
        url = sample.path.replace("$name", "x")
        route = node.core.components.router.find(url)
        path, _ = route.table.match(url.removeprefix(route.mount.path), Operation.UPDATE)
        sampled.add(type(path.fields[sample.field]).__name__)
    assert declared - sampled == TYPES_WITHOUT_SAMPLE.keys(), (
        "add a sample to support/suites/differential/areas/null.py"
    )


async def observe_null(node, sample):
    for step in sample.setup:
        await write(node, step.path, step.body)
    with suppress(*([RequestError] if sample.expected == REJECTED else [])):
        await write(node, sample.path, {**(sample.base or {}), sample.field: sample.value})
    try:
        await write(node, sample.path, {**(sample.base or {}), sample.field: None})
    except RequestError:
        return REJECTED
    if sample.expected == ACCEPTED:
        return ACCEPTED
    data = (await node.request("read", sample.path.replace("$name", "x"))).data
    return json.loads(json.dumps(data.get(sample.field, type(sample.expected)())))


async def test_null_has_the_effect_that_it_has_in_vault(node):
    observed = {(sample.path, sample.field): await observe_null(node, sample) for sample in SAMPLES}
    assert observed == {(sample.path, sample.field): sample.expected for sample in SAMPLES}


@pytest.mark.integration
async def test_null_clears_token_policies_and_leaves_the_password_unchanged(node):
    await node.request("update", USER, password="x", token_policies=["admin"])
    await node.request("update", USER, password=None, password_hash=None, token_policies=None)
    login = await node.request("update", "auth/userpass/login/ann", "", password="x")
    assert list(login.auth.policies) == ["default"]
    for password in (None, ""):
        await node.expect_error("update", "auth/userpass/login/ann", "", password=password)
        assert isinstance(await node.expect_error("update", f"{USER}/password", password=password), BadRequest)
        assert isinstance(await node.expect_error("update", f"{USER}2", password=password), BadRequest)


async def test_null_cannot_remove_the_last_constraint_of_a_role(node):
    assert "at least one constraint" in str(await node.expect_error("update", ROLE, bind_secret_id=None))


async def test_null_at_creation_is_the_empty_value_and_not_the_default(node):
    await node.request("update", "auth/token/roles/web", renewable=None)
    assert (await node.request("read", "auth/token/roles/web")).data["renewable"] is False


@pytest.mark.parametrize("path", [ROLE, "auth/token/roles/web"])
async def test_null_token_type_leaves_the_stored_type_unchanged(node, path):
    await node.request("update", path, token_type="batch", orphan=True, renewable=False)
    await node.request("update", path, token_type=None)
    assert (await node.request("read", path)).data["token_type"] == "batch"


async def test_patch_with_null_clears_only_that_field(node):
    await node.request("update", "pki/roles/web", allowed_domains="a.test", ou="shop", ttl=60)
    role = (await node.request("patch", "pki/roles/web", allowed_domains=None, allow_localhost=None, ttl=None)).data
    assert (list(role["allowed_domains"]), role["allow_localhost"]) == ([], False)
    assert (list(role["ou"]), role["ttl"]) == (["shop"], 60)


@pytest.mark.parametrize(
    "constraint",
    ['denied_parameters = { "bind_secret_id" = [false] }', 'allowed_parameters = { "bind_secret_id" = [true] }'],
)
async def test_null_does_not_bypass_a_parameter_constraint(node, constraint):
    await node.request("update", ROLE, token_bound_cidrs="10.0.0.0/8")
    await node.policy("roles", f'path "{ROLE}" {{\ncapabilities = ["update"]\n{constraint}\n}}')
    token = await node.token("roles")
    await node.request("update", ROLE, token, bind_secret_id=True)
    assert isinstance(await node.expect_error("update", ROLE, token, bind_secret_id=None), PermissionDenied)


@pytest.mark.parametrize("denied", ["[]", '""'])
async def test_empty_list_in_denied_parameters_is_denied_in_every_representation(node, denied):
    constraint = f'denied_parameters = {{ "token_bound_cidrs" = [{denied}] }}'
    await node.policy("roles", f'path "{ROLE}" {{\ncapabilities = ["create", "update"]\n{constraint}\n}}')
    token = await node.token("roles")
    await node.request("update", ROLE, token, token_bound_cidrs="10.0.0.0/8")
    for empty in (None, [], "", ","):
        assert isinstance(await node.expect_error("update", ROLE, token, token_bound_cidrs=empty), PermissionDenied)


async def test_null_leaves_the_quota_limits_of_a_namespace_unchanged(node):
    limits = {"max_bytes": 1 << 30, "max_leases": 5, "max_mounts": 6, "max_namespaces": 7, "rate": 8000}
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "sys/quotas/namespace/team", **limits)
    await node.request("update", "sys/quotas/namespace/team", **dict.fromkeys(limits))
    assert (await node.request("read", "sys/quotas/namespace/team")).data == limits


async def test_null_token_type_does_not_override_the_config_of_a_new_auth_method(node):
    await node.request("update", "sys/auth/new", type="userpass", token_type=None, config={"token_type": "batch"})
    assert (await node.request("read", "sys/auth/new/tune")).data["token_type"] == "batch"
