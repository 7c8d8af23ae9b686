"""Both ends of a forwarded upload. `faults/test_snapshots.py` has real nodes."""

import asyncio

import pytest
from support.harness.polling import wait_until

from strongroom_cluster.forwarding.outcome import (
    ForwardedRequest,
    ForwardedResponse,
    ForwardOutcomeUnknown,
    ForwardRejected,
)
from strongroom_node.ha import uploads
from strongroom_node.sdk.errors import Unavailable
from strongroom_node.system.paths import PATHS


class Body:
    length = 6

    def __init__(self, *chunks):
        self.chunks = list(chunks or (b"ab", b"cd", b"ef"))

    async def __aiter__(self):
        while self.chunks:
            if isinstance(chunk := self.chunks.pop(0), Exception):
                raise chunk
            yield chunk


class Link:
    """Connects a sender to a receiver that echoes the body, until the step `broken_at`."""

    def __init__(self):
        self.receiver = uploads.UploadReceiver(self.handle)
        self.steps = []
        self.broken_at = ""
        self.polls_needed = 0
        self.outcomes = []

    async def handle(self, request, upload):
        try:
            body = b"" if request.payload == b"denied" else b"".join([chunk async for chunk in upload])
            await wait_until(lambda: self.steps.count("poll") >= self.polls_needed)
        except asyncio.CancelledError:
            self.outcomes.append("cancelled")
            raise
        self.outcomes.append("completed")
        return ForwardedResponse({"length": str(upload.length)}, body)

    async def forward(self, header, payload=b"", timeout_seconds=1, peer="n1"):
        self.steps.append(header["step"])
        if self.broken_at in self.steps:
            raise ForwardRejected("the leader has changed")
        return await self.receiver.handle_step(ForwardedRequest(peer, header, payload, timeout_seconds))

    async def send(self, body, request=b""):
        return await uploads.send_upload(self.forward, "id", request, body)


@pytest.fixture
def link(monkeypatch):
    monkeypatch.setattr(uploads, "CHUNK_BYTES", 2)
    return Link()


async def test_body_arrives_in_chunks_and_a_slow_handler_is_polled(link, monkeypatch):
    assert await link.send(Body()) == ({"length": "6"}, b"abcdef")
    assert link.steps == ["start", "data", "data", "end"]
    monkeypatch.setattr(uploads, "POLL_SECONDS", 0.001)
    link.polls_needed = 2
    assert (await link.send(Body())).payload == b"abcdef"


async def test_body_of_a_rejected_request_is_not_read(link):
    body = Body()
    await link.send(body, b"denied")
    assert len(body.chunks) == 3


async def test_truncated_body_cancels_the_request_at_once(link):
    with pytest.raises(OSError, match="truncated"):
        await link.send(Body(b"ab", b"cd", OSError("truncated")))
    assert link.outcomes == ["cancelled"]


@pytest.mark.parametrize(
    ("step", "error_type"), [("start", ForwardRejected), ("data", Unavailable), ("end", ForwardOutcomeUnknown)]
)
async def test_started_upload_is_never_retried_and_expires_without_its_standby(link, monkeypatch, step, error_type):
    monkeypatch.setattr(uploads, "IDLE_TIMEOUT_SECONDS", 0.01)
    link.broken_at = step
    with pytest.raises(error_type):
        await link.send(Body())
    await wait_until(lambda: link.outcomes == ([] if step == "start" else ["cancelled"]))


async def test_uploads_are_limited_and_belong_to_their_standby(link, monkeypatch):
    monkeypatch.setattr(uploads, "UPLOADS_MAX", 1)
    await link.forward({"id": "a", "step": "start"})
    for step in ("end", "start"):
        with pytest.raises(ForwardRejected):
            await link.forward({"id": "a", "step": step}, b"other", peer="n2")
    assert (await link.forward({"id": "a", "step": "end"}, b"own")).payload == b"own"


@pytest.mark.parametrize(
    ("headers", "active_address", "expected"),
    [
        ({}, "https://n0:8200", True),
        ({}, "https://n1:8200/", False),
        ({"Host": "balancer"}, "https://n0:8200", False),
        ({"X-Forwarded-For": "192.0.2.1"}, "https://n0:8200", False),
        ({"Origin": "https://n1:8200"}, "https://n0:8200", False),
        ({"X-Vault-Forward": "active-node"}, "https://n0:8200", False),
    ],
)
def test_only_a_direct_client_is_redirected(headers, active_address, expected):
    assert uploads.can_follow_redirect({"Host": "n1:8200"} | headers, "https://n1:8200", active_address) == expected


def test_every_upload_is_forwarded_except_the_one_that_any_node_serves():
    local = [path.pattern for path in PATHS if path.upload and not path.upload_needs_active_node]
    assert local == ["storage/raft/snapshot-verify"]
