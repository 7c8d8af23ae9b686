"""Reports show a path outside of KV only to a caller who may list it, and a `deny` wins."""

import pytest
from support.harness.kv_tools import create_token

from strongroom_node.system.usage.path_filter import PathFilter

USERS = "auth/userpass/users/"


async def build_filter(node, rules):
    components = node.core.components
    entry = components.tokens.lookup(await create_token(node, rules))
    return PathFilter(await components.authorizers.load_for_token(entry, ()))


@pytest.mark.parametrize(
    ("rules", "is_visible"),
    [
        ({USERS: "list"}, True),
        ({f"{USERS}alice": "read"}, True),
        ({f"{USERS}alice": "read", USERS: "deny"}, False),
        ({f"{USERS}alice": "deny", USERS: "list"}, False),
    ],
)
@pytest.mark.parametrize("name", ["alice", "Alice"])
async def test_deny_on_a_path_or_on_listing_it_hides_every_equivalent_form_of_the_path(node, rules, is_visible, name):
    await node.request("update", "sys/auth/userpass", type="userpass")
    path_filter = await build_filter(node, rules)
    assert path_filter.is_supplied_path_visible(USERS + name) == is_visible
    assert path_filter.is_denied(USERS + name) != is_visible


async def test_prefix_of_a_disabled_mount_is_visible_only_with_access_to_it(node):
    path_filter = await build_filter(node, {"former/*": "read"})
    assert path_filter.is_mount_visible("former/")
    assert not path_filter.is_mount_visible("forme/")


async def test_read_capability_on_a_glob_makes_a_path_visible_only_if_the_caller_supplied_the_path(node):
    await node.request("update", "sys/auth/userpass", type="userpass")
    path_filter = await build_filter(node, {f"{USERS}*": "read"})
    assert path_filter.is_supplied_path_visible(f"{USERS}alice")
    assert not path_filter.is_visible(f"{USERS}alice")


async def test_deny_on_a_kv_data_path_covers_its_metadata_path_after_the_mount_is_disabled(node):
    path_filter = await build_filter(node, {"former/*": "list", "former/data/hidden": "deny"})
    assert [path_filter.is_denied(f"former/metadata/{name}") for name in ("hidden", "other")] == [True, False]


async def test_rule_that_names_a_path_without_read_does_not_reveal_its_usage(node):
    await node.request("update", "sys/auth/userpass", type="userpass")
    path_filter = await build_filter(node, {f"{USERS}alice": "update"})
    assert not path_filter.is_supplied_path_visible(f"{USERS}alice")


async def test_deny_on_listing_a_folder_covers_only_the_paths_that_contain_a_name(node):
    path_filter = await build_filter(node, {"sys/": "deny", "sys/policy/": "deny"})
    assert [path_filter.is_denied(path) for path in ("sys/mounts", "sys/policy/a")] == [False, True]
