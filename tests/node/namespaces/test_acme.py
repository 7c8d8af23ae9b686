"""ACME in a namespace, whose path is part of every URL."""

import json
from types import SimpleNamespace

from support.fakes.acme import Client

BASE = "https://pki.example/v1/a/c/pki"


async def test_acme_client_registers_and_orders_through_urls_that_include_the_namespace(node):
    async def request(operation, path, body=(), token=""):
        return await node.request(operation, f"a/c/pki/{path}", token, body)

    await node.request(
        "update", "a/c/sys/mounts/pki", type="pki", config={"allowed_response_headers": ["Location", "Replay-Nonce"]}
    )
    await request("update", "root/generate/internal", {"common_name": "CA", "key_type": "ec"}, "root")
    await request("update", "config/cluster", {"path": BASE}, "root")
    await request("update", "config/acme", {"enabled": True}, "root")
    assert json.loads((await request("read", "acme/directory")).raw.body)["newOrder"] == f"{BASE}/acme/new-order"
    client = Client(SimpleNamespace(request=request), BASE)
    assert (await client.register())[0] == 201
    status, order, location = await client.order("shop.test")
    assert (status, (await client.post(location))[1]) == (201, order)
    assert all(url.startswith(BASE) for url in (location, order["finalize"], *order["authorizations"]))
