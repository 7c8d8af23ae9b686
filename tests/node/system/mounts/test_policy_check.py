"""A change of mounts is rejected if a stored restriction would then match no secret."""

import pytest
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node, store_policy

from strongroom_node.sdk.errors import BadRequest

DENY = '{ capabilities = ["deny"] }'


async def enable(node, prefix):
    return f"{prefix}sys/mounts/old", {"type": "kv-v2"}


async def enable_with_options(node, prefix):
    return f"{prefix}sys/mounts/old", {"type": "kv", "options": {"version": "2"}}


async def upgrade(node, prefix):
    await node.request("update", f"{prefix}sys/mounts/old", type="kv")
    return f"{prefix}sys/mounts/old/tune", {"options": {"version": "2"}}


async def move(node, prefix):
    await node.request("update", f"{prefix}sys/mounts/new", type="kv-v2")
    return f"{prefix}sys/remount", {"from": "new", "to": "old"}


async def move_from_root(node, prefix):
    await move(node, prefix)
    return "sys/remount", {"from": f"{prefix}new", "to": f"{prefix}old"}


async def restore(node, prefix):
    await node.request("update", f"{prefix}sys/mounts/new", type="kv-v2")
    await node.request("delete", f"{prefix}sys/mounts/new")
    return f"{prefix}sys/trash/mounts/new", {"to": "old"}


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize("denied", ["old/hr/*", "old/data/hr/"])
@pytest.mark.parametrize("prepare", [enable, enable_with_options, upgrade, move, move_from_root, restore])
async def test_version_2_mount_waits_until_the_policy_restricts_its_secrets(prepare, denied, prefix):
    async with running_node() as node:
        await create_namespaces(node, "team")
        text = f'path "old/*" {{ capabilities = ["read"] }}\npath "{denied}" {DENY}\n'
        await node.request("update", f"{prefix}sys/policies/acl/staff", policy=text)
        path, fields = await prepare(node, prefix)
        error = await node.expect_error("update", path, **fields)
        assert type(error) is BadRequest
        assert 'policy "staff"' in str(error)
        assert "old/data/hr/*" in str(error)
        await node.request("update", f"{prefix}sys/policies/acl/staff", policy=f'{text}path "old/data/hr/*" {DENY}')
        await node.request("update", path, **fields)


async def test_policy_with_escaped_slashes_is_checked_too():
    async with running_node() as node:
        await node.policy("staff", r'{"path": {"old\/hr\/*": {"capabilities": ["deny"]}}}')
        assert 'policy "staff"' in str(await node.expect_error("update", "sys/mounts/old", type="kv-v2"))


async def test_other_changes_of_mounts_are_accepted():
    async with running_node() as node:
        await node.policy("staff", f'path "old/hr/*" {DENY}\npath "new/hr/*" {{ capabilities = ["read"] }}')
        await node.request("update", "sys/mounts/old", type="kv")
        await node.request("update", "sys/mounts/old/tune", description="version 1")
        for name in ("new", "ld"):
            await node.request("update", f"sys/mounts/{name}", type="kv-v2")
        await store_policy(node.core.components, "invalid", 'path "other/hr/*" {')
        await node.request("update", "sys/mounts/other", type="kv-v2")
        await store_policy(node.core.components, "imported", f'path "new/hr/*" {DENY}')
        await node.request("update", "sys/mounts/new/tune", description="version 2 already")
