"""The `http` audit device: sends records in POST requests, as newline-delimited JSON."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

import msgspec

from strongroom_client.common.urls import is_https
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.options import parse_prefix
from strongroom_node.audit.sink import Sink, SinkFailed, split_lines
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.web import WebClient, WebRequestFailed, create_tls_context

RESPONSE_TIMEOUT_SECONDS: Final = 5.0
BODY_BYTES_MAX: Final = 256 << 10
"""The largest body that collectors accept by default. A single record may exceed it."""

_CONTENT_TYPE: Final = "application/x-ndjson"
_EMPTY_BODY_STATUSES: Final = frozenset({400, 411, 422})


def create_sink(options: Mapping[str, str], _directories: AllowedDirectories) -> Sink:
    """Create the sink from the device's options. Raises BadRequest."""
    return HTTPSink(*parse_options(options))


def parse_options(options: Mapping[str, str]) -> tuple[str, dict[str, str], str, bytes]:
    """Return the URI, the headers, the CA certificate and the prefix. Raises BadRequest."""
    uri = options.get("uri", "")
    try:
        parts = urlsplit(uri)
        is_valid = parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.username is None
    except ValueError:
        is_valid = False
    if not is_valid:
        raise BadRequest("uri is required, and must be an http or https URL without a password")
    try:
        create_tls_context(options.get("ca_cert", ""))
    except ValueError as error:
        raise BadRequest(f'option "ca_cert": {error}') from None
    return uri, _parse_headers(options.get("headers", "")), options.get("ca_cert", ""), parse_prefix(options)


def _parse_headers(text: str) -> dict[str, str]:
    """Parse the `headers` option, a JSON object that maps each name to its values. Raises BadRequest."""
    try:
        parsed = msgspec.json.decode(text or "{}", type=dict[str, list[str] | str])
    except JSON_ERRORS:
        raise BadRequest('option "headers" must be a JSON object of names and lists of values') from None
    headers = {name: value if isinstance(value, str) else ", ".join(value) for name, value in parsed.items()}
    if not all(part.isascii() and part.isprintable() for pair in headers.items() for part in pair):
        raise BadRequest('option "headers" contains an invalid header name or value')
    return headers


class HTTPSink:
    """A sink for a log collector. It is called on a thread, and its requests run on the event loop."""

    def __init__(self, uri: str, headers: dict[str, str], ca_cert: str, prefix: bytes) -> None:
        self._uri = uri
        self._prefix = prefix
        self._headers = {"Content-Type": _CONTENT_TYPE, **headers}
        self._tls = create_tls_context(ca_cert) if is_https(uri) else None
        self._loop = asyncio.get_running_loop()
        self._client = WebClient()
        self._accepted_count = 0
        """How many lines the collector accepted before the previous `write` failed."""

    def open(self) -> None:
        """See Sink. Probes with an empty body; a response that rejects the body as empty counts as success."""
        status = self._post_body(b"")
        if status // 100 != 2 and status not in _EMPTY_BODY_STATUSES:
            raise SinkFailed(f"the collector responded with status {status}")

    def write(self, block: bytes) -> None:
        """See Sink. A retry passes the same lines again, possibly followed by more."""
        lines = split_lines(block)
        while self._accepted_count < len(lines):
            body, count = b"", 0
            for line in lines[self._accepted_count :]:
                if count and len(body) + len(line) > BODY_BYTES_MAX:
                    break
                body += self._prefix + line + b"\n"
                count += 1
            status = self._post_body(body)
            if status // 100 != 2:
                raise SinkFailed(f"the collector responded with status {status}")
            self._accepted_count += count
        self._accepted_count = 0

    def close(self) -> None:
        """Reset the retry state, and close the pooled connection."""
        self._accepted_count = 0
        client, self._client = self._client, WebClient()
        with suppress(RuntimeError):  # the node has stopped, and its loop is closed
            self._loop.call_soon_threadsafe(lambda: asyncio.run_coroutine_threadsafe(client.close(), self._loop))

    def _post_body(self, body: bytes) -> int:
        try:
            request = self._client.send_request(
                "POST",
                self._uri,
                headers=self._headers,
                body=body,
                tls=self._tls,
                timeout_seconds=RESPONSE_TIMEOUT_SECONDS,
                is_body_ignored=True,
                is_idempotent=True,  # delivery is at least once, and would repeat these lines anyway
            )
            return asyncio.run_coroutine_threadsafe(request, self._loop).result(RESPONSE_TIMEOUT_SECONDS + 1).status
        except (WebRequestFailed, TimeoutError) as error:
            raise SinkFailed(str(error) or "no response") from error
