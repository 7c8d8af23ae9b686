"""Erasing a deleted namespace notices a change of the trash during its check for locks."""

from support.harness.namespaces import run_due_work

from strongroom_node.namespaces import descendants

PATH = "sys/trash/namespaces/b"


async def test_namespace_that_is_restored_and_deleted_during_the_check_is_not_erased(node, monkeypatch):
    async def delete():
        await node.request("delete", "sys/namespaces/b")
        await run_due_work(node)
        node.time += 1

    async def restore_and_delete(*_arguments):
        await node.request("update", PATH)
        await delete()

    monkeypatch.setattr(descendants, "DELETION_WAIT_SECONDS", 0)
    await delete()
    monkeypatch.setattr(descendants.Descendants, "require_erasable", restore_and_delete)
    assert "changed concurrently" in str(await node.expect_error("delete", PATH))
    await node.request("update", PATH)
