"""Responses of Consul that must not yield a partial source. `tests/interop/takeover` reads from a real agent."""

import asyncio

import pytest

from strongroom_node.registration.agent import ConsulAgent
from strongroom_node.sdk.web import WebResponse
from strongroom_node.takeover.errors import TakeoverFailed
from strongroom_node.takeover.sources.consul import read_consul


@pytest.mark.parametrize(
    ("headers", "message"),
    [({"x-consul-results-filtered-by-acls": "true"}, "cannot read every key"), ({}, "not a valid Consul response")],
)
def test_filtered_listing_or_incomplete_transaction_is_rejected(monkeypatch, headers, message):
    async def respond(_agent, method, *_arguments, **_options):
        body = b'["vault/core/a"]' if method == "GET" else b'{"Results":[]}'
        return WebResponse(200, {"x-consul-index": "1", **headers}, body)

    monkeypatch.setattr(ConsulAgent, "send_request", respond)
    with asyncio.Runner() as runner, pytest.raises(TakeoverFailed, match=message):
        list(read_consul({"address": "127.0.0.1:1"}, {}, runner))
