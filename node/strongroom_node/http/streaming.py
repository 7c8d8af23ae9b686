"""Start a streaming response. `server/writer.py` writes it."""

from collections.abc import AsyncIterator, Mapping

from strongroom_node.sdk.response import WEBSOCKET, ChunkedBody, EncodedResponse, Stream


async def start_stream(stream: Stream, headers: Mapping[str, str]) -> EncodedResponse:
    """Build a streaming response with its first chunk, so that an early failure still gets a normal error response."""
    chunks = aiter(stream.pieces)
    try:
        first_chunk = await anext(chunks, b"")
    except BaseException:
        stream.pieces.close()
        raise
    status, content_type = (101, "") if stream.content_type == WEBSOCKET else (200, stream.content_type)
    return EncodedResponse(status, first_chunk, content_type, headers or None, _RemainingChunks(stream.pieces, chunks))


class _RemainingChunks:
    """The chunks after the first."""

    def __init__(self, source: ChunkedBody, remaining: AsyncIterator[bytes]) -> None:
        self._source, self._remaining = source, remaining

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self._remaining

    def close(self) -> None:
        self._source.close()
