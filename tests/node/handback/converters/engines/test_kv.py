"""KV mounts in a handback."""

from support.handback.result import hand_back_node


async def test_secret_whose_name_the_file_storage_cannot_hold_is_omitted(node, tmp_path):
    await node.request("update", "sys/mounts/kv", type="kv")
    for name in ("a/b", "a/_b/c", "dots..", "x" * 249, "y" * 250):
        await node.request("update", f"kv/{name}", value="1")
    returned = await hand_back_node(node, tmp_path)
    assert returned.list_records("kv/").keys() == {"a/_b/c", "x" * 249}
    assert {path for path in returned.omitted if path.startswith("kv/")} == {"kv/a/b", "kv/dots..", "kv/" + "y" * 250}
