"""Concurrent and case-insensitive changes of a settings map."""

import asyncio


async def test_concurrent_header_writes_are_both_stored(node):
    await asyncio.gather(
        *(node.request("update", f"sys/config/ui/headers/X-{name}", values=["v"]) for name in ("One", "Two")),
        *(
            node.request("update", f"sys/config/auditing/request-headers/X-{name}", hmac=True)
            for name in ("One", "Two")
        ),
    )
    assert (await node.request("list", "sys/config/ui/headers")).data["keys"] == ["X-One", "X-Two"]
    headers = (await node.request("read", "sys/config/auditing/request-headers")).data["headers"]
    assert headers == {"x-correlation-id": {"hmac": False}, "x-one": {"hmac": True}, "x-two": {"hmac": True}}


async def test_header_names_are_case_insensitive_on_replace_and_delete(node):
    await node.request("update", "sys/config/ui/headers/X-One", values=["a"])
    await node.request("update", "sys/config/ui/headers/x-one", values=["b"])
    assert node.core.components.settings.read("ui-headers") == {"x-one": ["b"]}
    await node.request("delete", "sys/config/ui/headers/X-ONE")
    assert node.core.components.settings.read("ui-headers") == {}
