"""Read the server's problems for a command that must also work without them."""

from typing import Any, Final

from strongroom_client.errors import ClientError
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.context import Context

LOOKUP_TIMEOUT_SECONDS: Final = 3.0
"""The server waits one second for each hung disk or silent node. The command's own result must not wait long."""


def limit_to_one_attempt(client: SyncClient, timeout_seconds: float) -> SyncClient:
    """Return a client that neither retries nor wraps a response, and waits at most `timeout_seconds`."""
    timeout_seconds = min(client.settings.timeout_seconds, timeout_seconds)
    return client.with_settings(timeout_seconds=timeout_seconds, retries_max=0, overload_retries_max=0, wrap_ttl="")


def look_up_problems(context: Context, path: str = "sys/problems") -> list[dict[str, Any]] | None:
    """Return the entries at `path`, or None if the token may not read them, or the server has or sends none."""
    client = context._replace(on_pending=None, on_denied=None).create_client()
    client = limit_to_one_attempt(client, LOOKUP_TIMEOUT_SECONDS)
    try:
        entries = client.call("GET", path).data().get("problems")
    except ClientError:
        return None
    return entries if isinstance(entries, list) else None
