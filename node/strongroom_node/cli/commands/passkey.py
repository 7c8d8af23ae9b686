"""Get a passkey's assertion through the browser, for a login, an approval or a request.

The web UI's page `passkey` signs the challenge and posts the assertion to 127.0.0.1. A link that is sent to someone
else therefore delivers their assertion to their own computer, and never to the sender. The assertion goes on to the
server only if the browser signed it at that server's origin.
"""

import base64
import json
import re
import secrets
from collections.abc import Sequence
from typing import Final
from urllib.parse import parse_qs, urlencode, urlsplit

from strongroom_client.errors import APIError, ClientError
from strongroom_client.request import Request
from strongroom_client.response import Body, Response, extract_errors
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands.browser import DEFAULT_PORT, CallbackListener, open_browser
from strongroom_node.cli.context import Context

CALLBACK_PATH: Final = "/passkey/callback"
CALLBACK_TIMEOUT_SECONDS: Final = 300.0
"""How long to wait for the browser. The server expires a challenge after the same time."""

_API_PREFIX: Final = "sys/mfa/webauthn/"
_ASSERTION: Final = re.compile(r"[\w-]+", re.ASCII)
_MISSING_FACTORS: Final = re.compile(r"this path requires MFA; send (.+) in X-Vault-MFA")
_ORIGIN: Final = re.compile(r"(https://[a-z0-9.-]+|http://([a-z0-9.-]+\.)?localhost)(:[0-9]{1,5})?")
_OPERATIONS: Final = {"GET": "read", "LIST": "list", "SCAN": "scan", "PATCH": "patch", "DELETE": "delete"}
_RELAY_ADVICE: Final = "check VAULT_ADDR, because this server may be impersonating another"
_PROMPT: Final = (
    "Confirm with your passkey. {instruction}\n\n    {url}\n\n"
    "If the browser is on another computer, first forward its port {port} to this one: "
    "ssh -L {port}:127.0.0.1:{port} HOST\nWaiting for the browser..."
)


class PasskeyFailed(ClientError):
    """The browser did not deliver an assertion."""


class PasskeyMissing(PasskeyFailed):
    """The user has no passkey."""

    def __init__(self) -> None:
        super().__init__("you have no passkey yet: add one in the web UI, with the link from an administrator")


def request_challenge(client: SyncClient, **fields: object) -> Body:
    """Request a challenge. Raises PasskeyMissing, or another ClientError."""
    try:
        return client.call("PUT", _API_PREFIX + "challenge", fields, is_wrapped=False).data()
    except APIError as error:
        if any("no passkey is enrolled" in message for message in error.errors):
            raise PasskeyMissing from error
        raise


def select_origin(address: str, allowed_origins: Sequence[str]) -> str:
    """Return the origin at which the browser signs for the server at `address`, or an empty string if there is none.

    It must have the server's host name, as in a browser. Otherwise, a false server could pass on the challenge of the
    real one, and would receive a valid assertion.
    """
    server = urlsplit(address)
    host = "localhost" if server.hostname in {"127.0.0.1", "::1"} else server.hostname
    if server.scheme != "https" and not f".{host}".endswith(".localhost"):
        return ""
    origins = [origin for origin in allowed_origins if _ORIGIN.fullmatch(origin) and urlsplit(origin).hostname == host]
    return next((origin for origin in origins if origin.endswith(f":{server.port}")), origins[0] if origins else "")


def sign_challenge(context: Context, client: SyncClient, challenge: Body, purpose: str) -> str:
    """Let the user sign a challenge in the browser, and return the assertion. Raises PasskeyFailed."""
    allowed_origins = [str(origin) for origin in challenge.get("allowed_origins") or ()]
    origin = select_origin(client.settings.address, allowed_origins)
    if not origin:
        raise PasskeyFailed(
            f"passkeys do not work at {client.settings.address}; set VAULT_ADDR to one of {allowed_origins}"
        )
    options = challenge.get("options")
    if not isinstance(options, dict) or not f".{urlsplit(origin).hostname}".endswith(f".{options.get('rpId')}"):
        raise PasskeyFailed(f"{origin} sent a challenge for the passkeys of another host; {_RELAY_ADVICE}")
    assertion = _receive_assertion(context, origin, options, purpose)
    # The server controls the linked page, and can redirect the browser to the page of the server that it impersonates.
    if _parse_signed_origin(assertion) != origin:
        raise PasskeyFailed(f"the passkey was not confirmed at {origin}, so nothing was sent; {_RELAY_ADVICE}")
    return assertion


def _parse_signed_origin(assertion: str) -> str:
    """Return the origin in an assertion's client data, or an empty string if the assertion is malformed."""
    try:
        credential = json.loads(base64.urlsafe_b64decode(assertion + "=="))
        return str(json.loads(base64.urlsafe_b64decode(credential["response"]["clientDataJSON"] + "=="))["origin"])
    except ValueError, LookupError, TypeError, RecursionError:
        return ""


def _receive_assertion(context: Context, origin: str, options: Body, purpose: str) -> str:
    challenge = base64.urlsafe_b64encode(json.dumps(options, separators=(",", ":")).encode()).rstrip(b"=")
    with _start_listener() as listener:
        listener.state = secrets.token_urlsafe(20)
        port = listener.server_address[1]
        fields = {"purpose": purpose, "port": port, "state": listener.state, "origin": origin, "challenge": challenge}
        url = f"{origin}/ui/vault/passkey#?{urlencode(fields)}"
        is_opened = open_browser(url, context.environment)
        instruction = "Launching browser to:" if is_opened else "Open this URL in a browser:"
        context.streams.print_stderr(_PROMPT.format(instruction=instruction, url=url, port=port))
        parameters = listener.wait(CALLBACK_TIMEOUT_SECONDS)
    if parameters is None:
        raise PasskeyFailed("the passkey was not confirmed in the browser within five minutes")
    assertion = parameters.get("credential", "")
    if not _ASSERTION.fullmatch(assertion):
        raise PasskeyFailed("the passkey confirmation was canceled in the browser")
    return assertion


def _start_listener() -> CallbackListener:
    """Listen on the port of OIDC logins, which remote users already forward, or else on any free port."""
    for port in (DEFAULT_PORT, 0):
        try:
            return CallbackListener(("127.0.0.1", port), CALLBACK_PATH, "You can return to your terminal.")
        except OSError as error:
            reason = error
    raise PasskeyFailed(f"cannot start the callback listener: {reason}")


def sign_approval(context: Context, client: SyncClient, accessor: str) -> dict[str, list[str]]:
    """Return the MFA payload of an approval. Raises ClientError."""
    if context.flags.get_bool("non-interactive"):
        raise PasskeyFailed("this approval needs a passkey, which is confirmed in a browser; omit -non-interactive")
    listed = client.call("GET", _API_PREFIX + "passkeys", is_wrapped=False).data()["methods"]
    methods = [method for method in listed if method["passkeys"]]
    if not methods:
        raise PasskeyMissing
    usable = (method for method in methods if select_origin(client.settings.address, method["allowed_origins"]))
    method_id = next(usable, methods[0])["id"]
    challenge = request_challenge(client, method_id=method_id, purpose="approval", accessor=accessor)
    return {method_id: [sign_challenge(context, client, challenge, "approval")]}


def sign_request(context: Context, client: SyncClient, request: Request, denial: Response) -> str:
    """Return the `X-Vault-MFA` values for a denied request if it lacks only passkeys, and otherwise an empty string."""
    match = _MISSING_FACTORS.search(" ".join(extract_errors(denial)[0]))
    hints = match[1].split(",") if match else []
    if request.path.startswith(_API_PREFIX):  # a challenge that needed a challenge would never end
        return ""
    if context.flags.get_bool("non-interactive") or not all(hint.endswith(":ASSERTION") for hint in hints):
        return ""
    query = parse_qs(urlsplit(request.url).query)
    listings = (name for name in ("list", "scan") if query.get(name) == ["true"])
    operation = next(listings, _OPERATIONS.get(request.method, "update"))
    values = []
    for name in (hint.removesuffix(":ASSERTION") for hint in hints):
        fields = {"method_id": name, "purpose": "request", "operation": operation, "path": request.path}
        values.append(f"{name}:{sign_challenge(context, client, request_challenge(client, **fields), 'request')}")
    return ",".join(values)
