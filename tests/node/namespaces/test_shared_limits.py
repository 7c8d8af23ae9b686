"""A tenant that reaches a limit on concurrent outgoing calls takes nothing from other namespaces."""

import asyncio
from functools import partial

import pytest
from support.harness.namespaces import create_namespaces, run_due_work
from support.harness.node import running_node

from strongroom_node.engines.pki.acme import challenges
from strongroom_node.engines.pki.acme.challenges import ACMEProblem, Config, Identifier
from strongroom_node.sdk import web
from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.web import transport


class SlowServer:
    """Responds only once `may_respond` is set, and records what became of each call."""

    def __init__(self):
        self.may_respond = asyncio.Event()
        self.outcomes = asyncio.Queue()

    async def respond(self, *_arguments, **_options):
        self.outcomes.put_nowait("sent")
        await self.may_respond.wait()

    async def call(self, send, *_arguments):
        try:
            await send()
        except web.WebRequestFailed, ACMEProblem:
            self.outcomes.put_nowait("rejected")


CALLS = {
    "http": partial(web.send_request, "GET", "http://127.0.0.1:1/"),
    "acme": partial(challenges.validate_challenge, "slow", Identifier("dns", "a.test"), None, Config(), "127.0.0.1"),
}


@pytest.mark.parametrize("kind", CALLS)
async def test_limit_on_outgoing_calls_applies_to_each_tenant_separately(kind, monkeypatch):
    server = SlowServer()
    monkeypatch.setattr(transport, "exchange", server.respond)
    monkeypatch.setitem(challenges._VALIDATORS, "slow", server.respond)
    monkeypatch.setattr(web, "CONCURRENT_REQUESTS_MAX", 1)
    monkeypatch.setattr(challenges, "VALIDATIONS_MAX", 1)
    call = partial(server.call, CALLS[kind])
    caller = EngineType(
        name="caller", summary="Calls.", create=Engine, paths=(Path("call", update=call),), periodic=call
    )
    async with running_node() as node, asyncio.TaskGroup() as tasks:
        node.core.namespaces.register(lambda _runtime: caller)
        await create_namespaces(node, "a", "b")
        await node.request("update", "a/sys/mounts/caller", type="caller")
        tasks.create_task(run_due_work(node, 120))
        outcomes = [await server.outcomes.get()]
        for prefix in ("b/", ""):
            await node.request("update", f"{prefix}sys/mounts/caller", type="caller")
        for prefix in ("a/", "b/", ""):
            tasks.create_task(node.request("update", f"{prefix}caller/call"))
            outcomes.append(await server.outcomes.get())
        server.may_respond.set()
    assert outcomes == ["sent", "rejected", "sent", "sent"]
