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


@pytest.mark.parametrize(
    ("settings", "url", "token"),
    [
        ({"address": "stanza.test", "scheme": "http", "token": "own"}, "http://stanza.test", "own"),
        ({}, "https://shell.test", "shell"),
    ],
)
def test_environment_supplies_only_the_settings_that_the_stanza_lacks(monkeypatch, settings, url, token):
    destinations = set()

    async def respond(agent, *_arguments, **_options):
        destinations.add((agent.base_url, agent.token))
        return WebResponse(200, {"x-consul-index": "1"}, b"[]")

    monkeypatch.setattr(ConsulAgent, "send_request", respond)
    environ = {"CONSUL_HTTP_ADDR": "shell.test", "CONSUL_HTTP_SSL": "true", "CONSUL_HTTP_TOKEN": "shell"}
    with asyncio.Runner() as runner:
        list(read_consul(settings, environ, runner))
    assert destinations == {(url, token)}
