"""A guest's ACL combines its policies in root with those of its groups in the namespace `a`."""

import pytest
from support.harness.node import running_node

from strongroom_node.namespaces.acl import ACLLayer, NestedACL, find_granting_depth
from strongroom_node.sdk.namespace import ROOT_NAMESPACE
from strongroom_node.sdk.request import Operation, Request


@pytest.fixture
async def build_acl():
    """Return a function that builds the ACL from the rules of root and those of `a`."""
    async with running_node() as node:
        namespace_id = (await node.request("update", "sys/namespaces/a")).data["id"]
        tenant = node.core.namespaces.open(namespace_id).components.namespace

        async def compile_rules(name, rules):
            await node.policy(name, rules or "# nothing")
            components = node.core.components
            return components.acl_resolver.get_acl(components.tokens.lookup(await node.token(name)), ())

        async def build(home_rules, group_rules):
            home = ACLLayer(ROOT_NAMESPACE, "a/", await compile_rules("home", home_rules))
            return NestedACL((home, ACLLayer(tenant, "", await compile_rules("group", group_rules))), frozenset())

        yield build


def allow(path, *capabilities):
    return f'path "{path}" {{ capabilities = {list(capabilities)} }}'.replace("'", '"')


async def test_has_same_rules_for_children_is_true_only_if_it_is_true_in_every_namespace_acl(build_acl):
    acl = await build_acl(allow("a/kv/home/x", "deny"), allow("kv/group/x", "deny"))
    assert [acl.has_same_rules_for_children(f"kv/{name}/") for name in ("home", "group", "other")] == [
        False,
        False,
        True,
    ]


async def test_grant_in_either_namespace_acl_makes_a_mount_accessible(build_acl):
    acl = await build_acl(allow("a/home/x", "read") + allow("other/x", "read"), allow("group/x", "read"))
    for check in (acl.has_mount_access, acl.may_grant_below):
        assert [check(prefix) for prefix in ("home/", "group/", "other/")] == [True, True, False]


async def test_deny_in_any_namespace_acl_overrides_the_grants_of_the_others(build_acl):
    acl = await build_acl(allow("a/kv/*", "list"), allow("kv/denied", "deny") + allow("kv/read", "read"))
    group = acl.layers[1].acl
    for operation, path in ((Operation.LIST, "kv/denied"), (Operation.READ, "kv/read")):
        assert acl.find_permission(operation, path).bits == group.find_permission(operation, path).bits


async def test_sudo_request_is_attributed_to_the_outermost_namespace_that_grants_sudo(build_acl):
    acl = await build_acl(allow("a/sys/x", "update"), allow("sys/x", "update", "sudo"))
    request = Request(Operation.UPDATE, "sys/x")
    assert [find_granting_depth(acl, request, needs_sudo=needs_sudo) for needs_sudo in (False, True)] == [0, 1]
