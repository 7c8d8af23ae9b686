"""Handling of a request that needs approval: print its wrapping token, or wait for the approval and unwrap."""

import shlex
import time
from contextlib import suppress

from strongroom_client.approval import POLL_INTERVAL_SECONDS, PendingRequest, parse_pending_request
from strongroom_client.errors import APIError, ClientError, ConnectionFailed
from strongroom_client.response import Response
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, CommandFailed
from strongroom_node.cli.formats.go_format import format_seconds
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_secret


def handle_pending_request(context: Context, client: SyncClient, path: str, response: Response) -> Response:
    """With -wait-for-approval, wait and return the approved request's response. Without it, raise CommandFailed."""
    pending_request = parse_pending_request(path, response)
    namespace = f"{client.settings.namespace.strip('/')}/{pending_request.prefix}".strip("/")
    namespace_flag = f" -namespace={shlex.quote(namespace)}" if namespace else ""
    context.streams.print_stderr(
        f"This request needs approval within {format_seconds(pending_request.ttl_seconds)}, and has not run yet. "
        "An approver runs:\n\n    "
        + escape_controls(f"{context.program} approval approve{namespace_flag} {pending_request.accessor}")
        + "\n"
    )
    if not context.flags.get_bool("wait-for-approval"):
        exit_code = _print_wrapping_token(context, response)
        advice = f'\nOnce it is approved, run it with "{context.program} unwrap{namespace_flag} WRAPPING_TOKEN".'
        raise CommandFailed(f"{advice} To wait instead, use -wait-for-approval.", exit_code)
    # Disable retries, because a second unwrap would fail and hide the outcome of the first.
    client = client.with_settings(wrap_ttl="", retries_max=0)
    try:
        _wait_for_decision(client, pending_request)
    except BaseException:  # withdraw the request: only this process has its wrapping token
        withdraw_request(client, path, response)
        raise
    return client.call("PUT", pending_request.unwrap_path, {"token": pending_request.token}, not_found_ok=True)


def withdraw_request(client: SyncClient, path: str, response: Response) -> None:
    """Withdraw the request that `response` holds for approval. A failure is ignored, because the request expires."""
    with suppress(ClientError):
        pending_request = parse_pending_request(path, response)
        client = client.with_settings(wrap_ttl="", retries_max=0)
        client.call("PUT", pending_request.deny_path, {"accessor": pending_request.accessor})


def _print_wrapping_token(context: Context, response: Response) -> int:
    """Print the wrapping token and return the exit code: OK if `-field` selects a wrapping field, else PENDING."""
    field = context.flags.get_string("field") if context.flags.is_declared("field") else ""
    envelope = response.envelope()
    if field and not field.startswith("wrapping_"):  # a script would mistake stdout for the secret
        context = context._replace(
            flags=context.flags.override("field", ""), streams=context.streams._replace(stdout=context.streams.stderr)
        )
    print_secret(context, envelope and envelope._replace(warnings=None))
    return OK if field.startswith("wrapping_") else PENDING


def _wait_for_decision(client: SyncClient, pending_request: PendingRequest) -> None:
    """Poll until the request is approved, retrying during an outage. Raises CommandFailed on denial or expiry."""
    deadline = time.monotonic() + pending_request.ttl_seconds
    while time.monotonic() < deadline:
        try:
            state = client.call("PUT", pending_request.status_path, {"accessor": pending_request.accessor}).data()
        except ConnectionFailed:
            state = {}
        except APIError as error:
            if error.status == 400:
                break
            if error.status < 500 and error.status not in {412, 429}:
                raise
            state = {}
        if denial := state.get("denial"):
            reason = f": {denial['reason']}" if denial["reason"] else "."
            raise CommandFailed(escape_controls(f"The request was denied by {format_participant(denial)}{reason}"))
        if state.get("approved"):
            return
        time.sleep(POLL_INTERVAL_SECONDS)
    raise CommandFailed("The request expired or was withdrawn before it was approved.")


def format_participant(participant: dict[str, str]) -> str:
    """Return the name of an approver or denier. Vault sends only the entity's name."""
    return participant.get("entity_display_name") or participant["entity_name"]
