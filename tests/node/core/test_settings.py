"""Changes of one map at once."""

import asyncio


async def test_of_two_headers_set_at_once_both_are_there(node):
    await asyncio.gather(
        *(node.request("update", f"sys/config/ui/headers/X-{name}", values=["v"]) for name in ("One", "Two")),
        *(
            node.request("update", f"sys/config/auditing/request-headers/X-{name}", hmac=True)
            for name in ("One", "Two")
        ),
    )
    assert (await node.request("list", "sys/config/ui/headers")).data["keys"] == ["X-One", "X-Two"]
    shown = (await node.request("read", "sys/config/auditing/request-headers")).data["headers"]
    assert shown == {"x-one": {"hmac": True}, "x-two": {"hmac": True}}


async def test_a_header_is_replaced_and_deleted_in_any_case(node):
    await node.request("update", "sys/config/ui/headers/X-One", values=["a"])
    await node.request("update", "sys/config/ui/headers/x-one", values=["b"])
    assert node.core.components.settings.read("ui-headers") == {"x-one": ["b"]}
    await node.request("delete", "sys/config/ui/headers/X-ONE")
    assert node.core.components.settings.read("ui-headers") == {}
