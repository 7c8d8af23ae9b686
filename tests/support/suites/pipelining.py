"""Pipelined requests whose bodies look like requests, split at random: the listener must get exactly those sent."""

import asyncio
from contextlib import asynccontextmanager
from itertools import pairwise

from hypothesis import strategies as st
from support.harness.edge import edge, message

from strongroom_node.sdk.response import EncodedResponse

METHODS = ["GET", "LIST", "SCAN", "HELP", "POST", "PUT", "PATCH", "DELETE"]
FRAGMENTS = [message("LIST", "/v1/smuggled"), message("GET", "/v1/smuggled"), b"LIST ", b"\r\n", b"\r", b"0\r\n\r\n"]
UPGRADES = ["Connection: Upgrade\r\nUpgrade: h2c", "Connection: Upgrade\r\nUpgrade: websocket"]


def encode_chunked(chunks, trailers=b""):
    return b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in chunks) + b"0\r\n" + trailers + b"\r\n"


@st.composite
def encoded_requests(draw, headers=(), padding_bytes=0):
    """Return the method, target and body of some requests, each with its bytes. Some bodies have padding."""
    fragments = [*FRAGMENTS, bytes(padding_bytes)] if padding_bytes else FRAGMENTS
    requests = []
    for number in range(draw(st.integers(1, 6))):
        method = draw(st.sampled_from(METHODS))
        target = f"/v1/{number}"
        header = draw(st.sampled_from(["X-Note: LIST /", "X-Empty:", *headers]))
        chunks = draw(st.lists(st.sampled_from(fragments) | st.binary(min_size=1, max_size=4), max_size=5))
        if draw(st.booleans()):
            encoded = message(method, target, header, body=b"".join(chunks))
        else:
            trailers = draw(st.sampled_from([b"", b"X-Trailer: LIST /\r\n"]))
            encoded = message(method, target, header, "Transfer-Encoding: chunked") + encode_chunked(chunks, trailers)
        requests.append(((method, target, b"".join(chunks)), encoded))
    return requests


@st.composite
def pipelines(draw, headers=()):
    """Return the method, target and body of some requests, and their bytes in segments."""
    requests, encodings = zip(*draw(encoded_requests(headers)), strict=True)
    stream = b"".join(encodings)
    cuts = sorted(draw(st.sets(st.integers(0, len(stream)), max_size=20)) | {0, len(stream)})
    return requests, [stream[start:end] for start, end in pairwise(cuts)]


@asynccontextmanager
async def recording_edge(**settings):
    """Yield a listener that responds with each request's target, and the list of its heads and bodies."""
    received = []

    def record(head, body, *_):
        received.append((head, body))
        return EncodedResponse(200, head.target.encode())

    async with edge(**settings) as node:
        node.listener.responder.start_response = record
        yield node, received


async def check_pipeline(client, received, pipeline):
    requests, segments = pipeline
    received.clear()
    for segment in segments:
        client.send(segment)
        for _ in range(1 + len(segment) % 5):  # segments arrive at every stage of the previous request
            await asyncio.sleep(0)
    assert [(await client.reply()).body.decode() for _ in requests] == [target for _, target, _ in requests]
    await client.get("/v1/last")
    assert [(head.method, head.target, body) for head, body in received] == [*requests, ("GET", "/v1/last", b"")]
    assert not any("X-Trailer" in head.headers for head, _ in received)
