"""`list_scan_response_keys_filter_path` hides the keys that a caller may not read."""

import json

import pytest
from support.harness.namespaces import create_namespaces, create_token
from support.harness.node import running_node

from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import PolicyInvalid, parse_policy
from strongroom_node.sdk.errors import NotFound, PermissionDenied
from strongroom_node.sdk.request import Operation

ALL = ("read", "update", "list", "sudo")
KEY = "list_scan_response_keys_filter_path"


def format_filter(path="kv/metadata/*", template="{{ .path }}{{ .key }}", extra="", capabilities=("list", "scan")):
    return f'path "{path}" {{ capabilities = {json.dumps(capabilities)}\n {KEY} = {json.dumps(template)}\n {extra} }}\n'


def allow(path, capability="read"):
    return f'path "{path}" {{ capabilities = ["{capability}"] }}\n'


@pytest.fixture
async def node():
    async with running_node() as node:
        await create_namespaces(node, "a")
        for prefix in ("", "a/"):
            await node.request("update", f"{prefix}sys/mounts/kv", type="kv-v2")
            for name in ("mine", "other", "open/mine", "closed/other"):
                await node.request("update", f"{prefix}kv/data/{name}", data={"a": "b"})
        yield node


@pytest.mark.parametrize(("home", "prefix"), [("", ""), ("a/", ""), ("", "a/")], ids=["root", "tenant", "guest"])
async def test_list_and_scan_return_only_readable_keys_and_listable_folders(node, home, prefix):
    base = f"{prefix}kv/metadata/"
    rules = (
        format_filter(base + "*") + allow(base + "mine") + allow(base + "open/mine") + allow(base + "closed/", "deny")
    )
    token = await create_token(node, home, rules)
    assert (await node.request("list", home + base, token)).data == {"keys": ["mine", "open/"]}
    assert (await node.request("scan", home + base, token)).data == {"keys": ["mine", "open/mine"]}


async def test_filter_can_check_the_data_path_and_hides_key_info(node):
    template = '{{ .path | replace "/detailed-metadata/" "/data/" }}{{.key}}'
    token = await create_token(node, "", format_filter("kv/detailed-metadata/*", template) + allow("kv/data/mine"))
    data = (await node.request("list", "kv/detailed-metadata/", token)).data
    assert data["keys"] == list(data["key_info"]) == ["mine"]
    assert isinstance(await node.expect_error("list", "kv/detailed-metadata/open/", token), NotFound)


async def test_filter_applies_to_every_copy_of_the_keys_and_despite_a_second_rule(node):
    rules = allow("sys/policy", "list") + format_filter("sys/policy") + allow("sys/policy/default")
    data = (await node.request("list", "sys/policy", await create_token(node, "", rules))).data
    assert data == {"keys": ["default"], "policies": ["default"]}


@pytest.mark.parametrize("prefix", ["", "a/"])
async def test_filter_does_not_replace_mfa(node, prefix):
    rules = format_filter(prefix + "kv/metadata/*", extra='mfa_methods = ["totp"]') + allow(prefix + "kv/metadata/mine")
    error = await node.expect_error("list", prefix + "kv/metadata/", await create_token(node, "", rules))
    assert "requires MFA" in str(error)


async def test_wildcard_with_a_filter_does_not_grant_a_route_that_reveals_the_same_names(node):
    fields = {"path": "kv/data/mine", "operation": "read"}
    await node.request("update", "sys/who", await create_token(node, "", format_filter("*", "", "", ALL)), **fields)
    token = await create_token(node, "", format_filter("*", capabilities=ALL))
    assert isinstance(await node.expect_error("update", "sys/who", token, **fields), PermissionDenied)


def test_filtered_listing_is_not_allowed_for_code_that_applies_no_filter():
    decision = compile_policies([parse_policy("p", format_filter())]).check(Operation.LIST, "kv/metadata/")
    assert (decision.is_granted, decision.allowed, decision.is_allowed_with(frozenset())) == (True, False, False)


async def test_key_whose_rendered_path_is_too_long_is_hidden(node):
    template = '{{ .path | replace "x" "' + "y" * 200 + '" }}{{ .key }}'
    await node.request("update", f"kv/data/{'x' * 30}/a", data={"a": "b"})
    token = await create_token(node, "", format_filter(f"kv/metadata/{'x' * 30}/", template) + allow("kv/*"))
    assert isinstance(await node.expect_error("list", f"kv/metadata/{'x' * 30}", token), NotFound)


@pytest.mark.parametrize(
    "template", ["{{ .path }}", "{{ .key | sha256 }}{{ .key }}", "{{.key}}" * 5, "{{.key}}" + "a" * 256]
)
def test_unsupported_template_is_rejected_by_name(template):
    with pytest.raises(PolicyInvalid, match=KEY):
        parse_policy("p", format_filter(template=template))


@pytest.mark.parametrize("operation", ["list", "scan"])
@pytest.mark.parametrize(("extra", "fields"), [("", {"limit": 1}), ("pagination_limit = 1", {})])
async def test_hidden_keys_take_no_place_in_a_page(node, operation, extra, fields):
    """Otherwise a binary search with `after` reveals each hidden name by the place that it takes."""
    await node.request("update", "kv/data/z", data={"a": "b"})
    rules = format_filter("kv/metadata/", extra=extra) + allow("kv/metadata/mine") + allow("kv/metadata/z")
    token = await create_token(node, "", rules)
    pages = [await node.request(operation, "kv/metadata/", token, after=after, **fields) for after in ("", "n", "p")]
    assert [page.data["keys"] for page in pages] == [["mine"], ["z"], ["z"]]
