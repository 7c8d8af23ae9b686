"""Send a request for each of many items, several at a time.

The requests go out in groups, with one request on each connection. Other threads only send and receive. The command's
thread handles the responses once the whole group has them, so a prompt never overlaps another prompt or a request, and
no request starts after a failure.

The first item of a list goes alone. After a failure, a 429 or a prompt, all later items of the job do. So a rate limit
is exceeded by at most one group, and a folder that needs approval opens one approval request at a time. If only later
items need approval, one group can open several, and those of which the user is not told are withdrawn.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple, Self
lazy from concurrent.futures import ThreadPoolExecutor  # takes 10 ms, which a small job would not regain

from strongroom_client.errors import ClientError
from strongroom_client.request import APPROVAL_HEADER, DryRun, Query, Request
from strongroom_client.response import Response
from strongroom_client.retry import DELAY_SECONDS_MIN, compute_retry_delay
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.context import Context, translate_errors
from strongroom_node.cli.errors import CommandFailed, RequestsAbandoned
lazy from strongroom_node.cli.pending_request import withdraw_request
lazy from strongroom_node.cli.progress import REDRAW_INTERVAL_SECONDS, ProgressLine

CONNECTIONS_MAX: Final = 8
"""As many as `operator import` uses: enough to hide latency, and few enough not to delay a server's other clients."""

ITEMS_PER_CONNECTION_MIN: Final = 8
"""A connection's handshake costs as much CPU time as about this many requests."""


class Call(NamedTuple):
    """A request without response wrapping. `error_prefix` starts the message of its failure."""

    error_prefix: str
    method: str
    path: str
    body: Any = None
    query: Query | None = None
    not_found_ok: bool = False
    check_before_retry: Callable[[], None] | None = None
    """Runs after a wait for a rate limit, and raises CommandFailed if the request must not be sent any more."""

    def __repr__(self) -> str:
        """Omit the body, which holds secrets."""
        return f"<call {self.method} {self.path}>"


class BulkClient:
    """The connections and threads of one job, as a context manager. Use it only for requests that may be resumed.

    A write reuses a connection, so its result is unknown if the server closes that connection at the same moment. A
    read is then repeated, so it must not create credentials.
    """

    def __init__(self, client: SyncClient, progress: ProgressLine | None = None) -> None:
        self._client = client
        self._progress = progress
        self._sender = client.with_kept_connections()
        self._threads: ThreadPoolExecutor | None = None
        # Concurrent requests would each send a push notification, or count as failed attempts with one passcode.
        self.is_serial = "X-Vault-MFA" in dict(client.settings.headers)
        self._unreported_approvals: list[tuple[str, Response]] = []

    def __enter__(self) -> Self:
        """Return this client."""
        return self

    def __exit__(self, *_error: object) -> None:
        """Close the connections, and withdraw the approval requests of which the user has not been told."""
        self._sender.close_connections()
        if self._threads is not None:
            self._threads.shutdown(wait=False)
        for path, response in self._unreported_approvals:
            withdraw_request(self._client, path, response)

    def split[Item](self, items: Sequence[Item], phase: str, unit: str) -> Iterator[Sequence[Item]]:
        """Yield the items in groups whose requests are sent together, and show the progress."""
        group_size = min(len(items) // ITEMS_PER_CONNECTION_MIN, CONNECTIONS_MAX) or 1
        start = 0
        while start < len(items):
            if self._progress is not None:
                self._progress.show_count(phase, start, unit, len(items))
            end = start + (1 if self.is_serial or not start else group_size)
            yield items[start:end]
            start = end

    def read_all(self, calls: Sequence[Call], unit: str) -> Iterator[Response]:
        """Yield the responses in the order of the calls. Raises CommandFailed for the first call that fails."""
        for group in self.split(calls, "Reading", unit):
            yield from self.call_group(group)

    def call_group(self, calls: Sequence[Call]) -> list[Response]:
        """Send a group from `split`, and return the responses in order. Raises CommandFailed."""
        responses = {}
        for index, result in self.try_group(calls):
            if isinstance(result, CommandFailed):
                raise result
            responses[index] = result
        return [responses[index] for index in range(len(calls))]

    def try_group(self, calls: Sequence[Call]) -> Iterator[tuple[int, Response | CommandFailed]]:
        """Send a group from `split`, and yield the index and the response or failure of each call.

        The calls that succeeded at once come first, so a caller that stops at a failure has seen all of those.
        """
        requests = [self._build_request(call) for call in calls]
        results = self._send_together(requests)
        received_at = time.monotonic()
        irregular = [index for index, result in enumerate(results) if not _is_final(calls[index], result)]
        self.is_serial |= bool(irregular)
        approvals = {
            index: (requests[index].path, result)
            for index in irregular
            if isinstance(result := results[index], Response) and result.get_header(APPROVAL_HEADER)
        }
        self._unreported_approvals += approvals.values()
        for index in sorted(range(len(calls)), key=irregular.__contains__):
            if index in approvals:
                self._unreported_approvals.remove(approvals[index])
            try:
                yield index, self._complete(calls[index], requests[index], results[index], received_at)
            except CommandFailed as error:
                yield index, error

    def _build_request(self, call: Call) -> Request:
        with translate_errors(call.error_prefix):
            request = self._client.build_json(call.method, call.path, call.body, call.query, is_wrapped=False)
        if self._client.is_dry_run:
            raise DryRun(request)
        return request

    def _send_together(self, requests: Sequence[Request]) -> list[Response | ClientError]:
        if len(requests) < 2:
            return list(map(self._try_request, requests))
        self._threads = self._threads or ThreadPoolExecutor(CONNECTIONS_MAX)
        try:
            return list(self._threads.map(self._try_request, requests))
        except KeyboardInterrupt:
            raise RequestsAbandoned from None

    def _try_request(self, request: Request) -> Response | ClientError:
        try:
            return self._sender.send(request)
        except ClientError as error:
            return error

    def _complete(self, call: Call, request: Request, result: Response | ClientError, received_at: float) -> Response:
        """Wait out a rate limit, and prompt for an approval or a passkey. Raises CommandFailed."""
        with translate_errors(call.error_prefix):
            if isinstance(result, ClientError):
                raise result
            deadline = received_at + self._client.settings.timeout_seconds
            while result.status == 429:
                retry_at = received_at + max(compute_retry_delay(0, result), DELAY_SECONDS_MIN)
                if retry_at > deadline:
                    break
                time.sleep(max(retry_at - time.monotonic(), 0))
                if call.check_before_retry is not None:
                    call.check_before_retry()
                result = self._sender.send(request)
                received_at = time.monotonic()
            return self._client.complete(request, result, not_found_ok=call.not_found_ok)


def _is_final(call: Call, result: Response | ClientError) -> bool:
    """Return whether a call has succeeded, and needs neither a retry nor a prompt."""
    if isinstance(result, ClientError) or result.get_header(APPROVAL_HEADER):
        return False
    return result.status < 300 or (result.status == 404 and call.not_found_ok)


@contextmanager
def open_job(context: Context) -> Iterator[BulkClient]:
    """Yield a client with the command's settings that shows its progress. Raises CommandFailed."""
    with (
        ProgressLine(context.streams.stderr, delay_seconds=REDRAW_INTERVAL_SECONDS) as progress,
        BulkClient(context.create_client(), progress) as bulk,
    ):
        yield bulk


def read_all(context: Context, calls: Sequence[Call], unit: str) -> list[Response]:
    """Run a job that has only one list of reads. Raises CommandFailed."""
    with open_job(context) as bulk:
        return list(bulk.read_all(calls, unit))
