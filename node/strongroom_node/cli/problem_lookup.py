"""Read the server's problems for a command that must also work without them."""

from typing import Any, Final

from strongroom_client.errors import ClientError
from strongroom_node.cli.context import Context

LOOKUP_TIMEOUT_SECONDS: Final = 3.0
"""The server waits one second for each hung disk or silent node. The command's own result must not wait long."""


def look_up_problems(context: Context, path: str = "sys/problems") -> list[dict[str, Any]] | None:
    """Return the entries at `path`, or None if the token may not read them, or the server has or sends none."""
    client = context._replace(is_completion=True).create_client()  # it prompts for no passkey, and awaits no approval
    timeout_seconds = min(client.settings.timeout_seconds, LOOKUP_TIMEOUT_SECONDS)
    client = client.with_settings(timeout_seconds=timeout_seconds, retries_max=0, overload_retries_max=0, wrap_ttl="")
    try:
        entries = client.call("GET", path).data().get("problems")
    except ClientError:
        return None
    return entries if isinstance(entries, list) else None
