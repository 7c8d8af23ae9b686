"""The takeover's report names the routes that a policy gains because Vault lacks them."""

import pytest
from support.harness.node import running_node

from strongroom_node.policy.parse import parse_policy
from strongroom_node.takeover.policy_comparison.added_routes import list_added_routes, list_gained_paths


@pytest.mark.parametrize(
    ("pattern", "gained_paths"),
    [
        ("ssh/*", []),
        ("ssh/issue/*", []),
        ("ssh/issue*", ["ssh/issuer", "ssh/issuers/import"]),
        ("sys/rotate/r*", ["sys/rotate/recovery/init", "sys/rotate/root/init"]),
    ],
)
async def test_route_is_reported_if_a_wildcard_allows_it_but_not_its_equivalent(pattern, gained_paths):
    async with running_node() as node:
        await node.request("update", "sys/mounts/ssh", type="ssh")
        added_routes = list_added_routes(node.core.components.mounts.all().values(), is_root=True)
    policy = parse_policy("p", f'path "{pattern}" {{ capabilities = ["update"] }}')
    labels = list_gained_paths(policy, added_routes)
    assert [label for label in labels if not label.endswith(("/update", "/verify"))] == gained_paths


async def test_routes_that_depend_on_a_mounts_options_are_listed():
    async with running_node() as node:
        for name in ("kv", "kv-v2"):
            await node.request("update", f"sys/mounts/{name}", type=name)
        added_routes = list_added_routes(node.core.components.mounts.all().values(), is_root=True)
    assert {route.label for route in added_routes if route.label.startswith("kv")} == {"kv-v2/detailed-metadata"}
