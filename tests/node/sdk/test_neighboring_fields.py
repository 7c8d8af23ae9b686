"""A restriction under the name that another path uses for it is rejected or applied, but not dropped."""

import pytest
from support.harness.namespaces import create_token
from support.harness.node import running_node

from strongroom_node.sdk.errors import PolicyDenied


@pytest.fixture
async def node():
    async with running_node() as running:
        await running.request("update", "sys/auth/approle", type="approle")
        yield running


@pytest.mark.parametrize(
    ("path", "body", "intended"),
    [
        ("auth/token/create", {"token_policies": "app"}, "policies"),
        ("auth/token/create", {"token_policies": "app", "policies": []}, "policies"),
        ("auth/token/create", {"token_ttl": "1h", "ttl": "0s"}, "ttl"),
        ("auth/token/create", {"token_num_uses": 1}, "num_uses"),
        ("auth/token/create", {"token_max_ttl": "1h"}, "explicit_max_ttl"),
        ("auth/token/create-orphan", {"allowed_policies": "app"}, "policies"),
        ("auth/token/roles/a", {"policies": "app"}, "allowed_policies"),
        ("auth/token/roles/a", {"token_policies": "app"}, "allowed_policies"),
        ("auth/token/roles/a", {"ttl": "1h"}, "token_ttl"),
        ("auth/approle/role/a", {"ttl": "1h"}, "token_ttl"),
        ("auth/approle/role/a", {"max_ttl": "1h"}, "token_max_ttl"),
    ],
)
async def test_restriction_under_a_neighbors_name_is_rejected(node, path, body, intended):
    assert f'did you mean "{intended}"?' in str(await node.expect_error("update", path, "root", body))


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("auth/token/create", {"token_ttl": 0, "token_num_uses": "0", "token_period": "0s", "token_policies": []}),
        ("auth/token/create", {"token_policies": "app", "policies": "app"}),
        ("sys/auth/approle/tune", {"type": "approle"}),
        ("auth/approle/role/a", {"ttl": "1h", "secret_id_ttl": "1h"}),
    ],
    ids=["unset", "also under its own name", "no restriction", "one of two candidates"],
)
async def test_field_under_a_neighbors_name_is_accepted(node, path, body):
    await node.request("update", path, "root", body)


@pytest.mark.parametrize(
    ("method", "config"),
    [
        ("ldap", {"url": "ldap://127.0.0.1:1"}),
        ("okta", {"org_name": "a"}),
        ("radius", {"host": "127.0.0.1", "secret": "s"}),
    ],
)
async def test_policies_in_the_config_of_a_directory_set_token_policies(node, method, config):
    await node.request("update", f"sys/auth/{method}", type=method)
    await node.request("update", f"auth/{method}/config", policies="app", **config)
    assert (await node.request("read", f"auth/{method}/config")).data["token_policies"] == ["app"]


@pytest.mark.parametrize(
    ("path", "name"),
    [("auth/approle/role/a", "policies"), ("auth/approle/role/a", "period"), ("auth/token/roles/a", "period")],
)
async def test_denied_token_parameter_is_denied_under_both_names(node, path, name):
    for denied, sent in ((name, f"token_{name}"), (f"token_{name}", name)):
        rule = f'path "auth/*" {{ capabilities = ["create", "update"], denied_parameters = {{ "{denied}" = [] }} }}'
        token = await create_token(node, "", rule)
        assert isinstance(await node.expect_error("update", path, token, {sent: "1"}), PolicyDenied)
        await node.request("update", path, token, token_num_uses=1)
