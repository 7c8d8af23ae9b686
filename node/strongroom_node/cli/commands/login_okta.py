"""Log in with Okta, and show the number that the user must select in Okta Verify."""

import secrets
import threading
from contextlib import suppress
from typing import Final

from strongroom_client.auth.requests import build_password_login
from strongroom_client.errors import ClientError
from strongroom_client.response import ResponseEnvelope
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands.credentials import LoginCredentials

POLL_INTERVAL_SECONDS: Final = 1.0

HELP: Final = """Usage: {program} login -method={type} [CONFIG K=V...]

  Logs in with an Okta user's password, which is prompted for if omitted. If
  Okta requires a second factor, it sends a push notification unless totp is set.

      $ {program} login -method={type} username=ann

Configuration:

  password=<string>
      The password.

  provider=<string>
      The provider of the second factor, such as OKTA or GOOGLE.

  totp=<string>
      A TOTP code.

  username=<string>
      The user's Okta login."""


def authenticate(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    """Log in. While the request waits for a push notification, a thread polls for its number challenge."""
    values = credentials.values
    nonce = secrets.token_hex(16)
    is_done = threading.Event()
    request = build_password_login(
        credentials.path,
        credentials.require("username"),
        credentials.get_or_prompt("password", "Password (will be hidden): "),
        totp=values.get("totp") or values.get("passcode", ""),
        provider=values.get("provider", ""),
        nonce=nonce,
    )
    arguments = client.with_token(""), credentials, nonce, is_done
    threading.Thread(target=_show_challenge, args=arguments, daemon=True).start()
    try:
        return client.call("PUT", request.path, request.body).envelope()
    finally:
        is_done.set()


def _show_challenge(client: SyncClient, credentials: LoginCredentials, nonce: str, is_done: threading.Event) -> None:
    while not is_done.wait(POLL_INTERVAL_SECONDS):
        with suppress(ClientError, KeyError):
            number = client.call("GET", f"auth/{credentials.path}/verify/{nonce}").data()["correct_answer"]
            credentials.print_note(f"In Okta Verify, tap the number {number}")
            return
