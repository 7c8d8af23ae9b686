"""A client for the replication API of one site: a cluster that is a DR primary or secondary."""

import time
from collections.abc import Callable
from typing import Any, Final

from strongroom_client.common.durations import SECOND
from strongroom_client.response import Body, Response
from strongroom_client.settings import redact_address
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.http_flags import build_client_settings
from strongroom_node.cli.progress import ProgressLine, format_seconds

POLL_INTERVAL_SECONDS: Final = 0.25
LAG_SECONDS_MAX: Final = 10.0
"""The largest lag at which a secondary counts as caught up; a healthy one lags by about a second.

The limit is low because a switchover blocks writes until the secondary has received all earlier writes.
"""

STREAMING: Final = "stream-wals"

TIMEOUT: Final = Flag("timeout", "How long to wait; 0 for no limit.", kind="duration", default="1h")

_API_PATH: Final = "sys/replication/dr/"
_TRANSIENT_STATUSES: Final = frozenset({0, 502, 503, 504})
"""Statuses to retry: no response (0) or no active node, as during an election or while a full copy is installed."""


def has_caught_up(status: Body) -> bool:
    """Return whether a secondary's status shows that it replicates, with a small lag."""
    return not status["last_error"] and status["lag_seconds"] is not None and status["lag_seconds"] <= LAG_SECONDS_MAX


class SiteClient:
    """A client for one site's replication API. It defaults to `-address` and the user's token."""

    def __init__(self, context: Context, address: str = "", token: str | None = None) -> None:
        flags, self._context = context.flags, context
        settings = build_client_settings(flags, context.environment)
        # Replication belongs to the root namespace, and a wrapped response could not be read.
        settings = settings._replace(address=address or settings.address, namespace="", wrap_ttl="")
        is_dry_run = flags.get_bool("output-curl-string") or flags.get_bool("output-policy")
        token = context.resolve_token() if token is None else token
        self._client = SyncClient(settings, token, is_dry_run=is_dry_run, pool=context.client_cache.pool)
        self.address = redact_address(settings.address)

    def read(self, action: str, path: str, *, ignore_dry_run: bool = False) -> Body:
        """Read a path and return its data. `action` describes the request in error messages.

        With `ignore_dry_run`, the request is sent even in a dry run. Set it if the command needs the response to build
        its main request.
        """
        return self._context.run_request(
            f"Error {action}", lambda: self._client.call("GET", _API_PATH + path, ignore_dry_run=ignore_dry_run)
        ).data()

    def write(self, action: str, path: str, **fields: Any) -> Response:
        """Write `fields` to a path, omitting empty strings."""
        body = {name: value for name, value in fields.items() if value != ""}
        return self._context.run_request(f"Error {action}", lambda: self._client.call("PUT", _API_PATH + path, body))

    def read_status(self, *, ignore_dry_run: bool = True) -> Body:
        """Return the site's replication status."""
        return self.read(f"reading the replication status of {self.address}", "status", ignore_dry_run=ignore_dry_run)

    def wait_for_state(self, progress: ProgressLine, state: str) -> Body:
        """Wait until the site is in `state`, and return its status. For `stream-wals`, it must also have caught up."""

        def is_reached(status: Body) -> bool:
            return status.get("state") == state and (state != STREAMING or has_caught_up(status))

        def describe(status: Body) -> str:
            error = f" ({status['last_error']})" if status.get("last_error") else ""
            return f"its state is {status.get('state', 'disabled')}{error}"

        return self.poll(progress, f"{self.address} to reach {state}", self.read_status, is_reached, describe)

    def poll(
        self,
        progress: ProgressLine,
        description: str,
        read: Callable[[], Body],
        is_done: Callable[[Body], bool],
        describe: Callable[[Body], str],
    ) -> Body:
        """Call `read` until `is_done` is true, retrying during outages. Raises CommandFailed after `-timeout`."""
        timeout_seconds = self._context.flags.get_int("timeout") / SECOND
        deadline = time.monotonic() + timeout_seconds
        while True:
            try:
                data = read()
            except CommandFailed as error:
                if error.status not in _TRANSIENT_STATUSES:
                    raise
                phase = "the site is not responding"
                reason = str(error)
            else:
                if is_done(data):
                    return data
                phase = reason = describe(data)
            if timeout_seconds and time.monotonic() >= deadline:
                raise CommandFailed(
                    f"Timed out after {format_seconds(timeout_seconds)} waiting for {description}: {reason}"
                )
            progress.show_elapsed_time(f"Waiting for {description}; {phase}")
            time.sleep(POLL_INTERVAL_SECONDS)
