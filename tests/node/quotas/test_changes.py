"""`list_changes` lists the keys under a prefix that differ from an earlier state."""

from support.harness.node import running_node
from support.samples.crowds import put_all


async def test_list_changes_returns_each_written_or_deleted_key_once():
    async with running_node() as node:
        view = node.core.components.barrier.view("test/")
        names = [f"{number:03}" for number in range(128)]
        await put_all(view, [(key, b"1") for key in ("a", "a0", "b/x", *(f"a/{name}" for name in names))])
        listed, first = view.list_changes("a/", None)
        assert listed == names
        with view.transaction() as tx:
            tx.put("a/005", b"1")
            tx.put("a/new", b"1")
            tx.delete("a/127")
            tx.put("b/x", b"2")
        await tx.commit()
        listed, second = view.list_changes("a/", first)
        assert listed == ["005", "127", "new"]
        assert view.list_changes("a/", second)[0] == []
        assert view.list_changes("a/", first._replace(store_replacement_count=first.store_replacement_count - 1))[
            0
        ] == [*names, "new"]
