"""Destroying a version in the trash tolerates a concurrent change of the trash."""

from support.harness.node import running_node

from strongroom_node.engines.kv import trash, versions


async def test_destroy_does_not_bring_back_an_entry_that_is_erased_meanwhile(monkeypatch):
    async with running_node() as node:

        async def find_and_erase(engine, path):
            keys = await trash.find_entry_keys(engine, path)
            assert keys
            await node.request("delete", f"sys/trash/secrets/secret/{path}")
            return keys

        await node.request("update", "secret/data/key", data={"a": "leaked"})
        await node.request("delete", "secret/metadata/key")
        monkeypatch.setattr(versions, "find_entry_keys", find_and_erase)
        await node.request("update", "secret/destroy/key", versions=[1])
        assert not list(trash.iter_trash(node.core.components.router.find("secret/").engine))
