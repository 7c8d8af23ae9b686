"""Listings with metadata, and the policies that hide a secret from them."""

import pytest
from support.harness.kv_tools import create_token
from support.harness.node import running_node

from strongroom_node.sdk.errors import PermissionDenied

DETAILS = "secret/detailed-metadata/"


@pytest.fixture
async def node():
    async with running_node() as running:
        for name in ("a", "b", "d/c"):
            await running.request("update", f"secret/data/{name}", data={"k": "v"})
        yield running


async def test_listing_has_the_metadata_of_each_secret(node):
    metadata = {name: (await node.request("read", f"secret/metadata/{name}")).data for name in ("a", "b", "d/c")}
    assert (await node.request("list", DETAILS)).data == {
        "keys": ["a", "b", "d/"],
        "key_info": {"a": metadata["a"], "b": metadata["b"], "d/": {}},
    }
    assert (await node.request("list", DETAILS + "d/")).data["key_info"] == {"c": metadata["d/c"]}
    assert (await node.request("scan", DETAILS)).data["key_info"] == metadata
    assert (await node.request("list", DETAILS, after="a", limit=1)).data["keys"] == ["b"]


@pytest.mark.parametrize(
    ("rules", "names"),
    [
        ({DETAILS + "*": "list"}, ["a", "b", "d/"]),
        ({DETAILS + "*": "list", "secret/metadata/a": "deny"}, ["b", "d/"]),
        ({DETAILS + "*": "list", "secret/data/a": "deny"}, ["b", "d/"]),
        ({"secret/*": "list"}, ["d/"]),
        ({"secret/*": "list", "secret/metadata/b": "read"}, ["b", "d/"]),
    ],
)
async def test_listing_omits_secrets_whose_metadata_is_restricted(node, rules, names):
    data = (await node.request("list", DETAILS, await create_token(node, rules))).data
    assert data["keys"] == list(data["key_info"]) == names


async def test_denied_folder_is_neither_listed_nor_scanned(node):
    rules = {"secret/metadata/d/": "deny"}
    token = await create_token(node, rules | {DETAILS + "*": "list"})
    assert isinstance(await node.expect_error("list", DETAILS + "d/", token), PermissionDenied)
    token = await create_token(node, rules | {DETAILS + "*": "scan"})
    assert (await node.request("scan", DETAILS, token)).data["keys"] == ["a", "b"]


async def test_secret_whose_metadata_needs_a_second_factor_is_omitted(node):
    rule = 'path "secret/metadata/a" {\n capabilities = ["read"]\n mfa_methods = ["otp"]\n}'
    token = await create_token(node, {DETAILS + "*": "list"}, rule)
    assert (await node.request("list", DETAILS, token)).data["keys"] == ["b", "d/"]
