"""`login -method=oidc`: the user logs in at the provider, which redirects the browser to a local listener.

In the callback modes `direct` and `device` there is no listener, and the command polls the server.
"""

import secrets
import time
from typing import Any, Final
from urllib.parse import parse_qs, quote, urlsplit

from strongroom_client.errors import APIError, ConnectionFailed
from strongroom_client.response import ResponseEnvelope
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands.browser import DEFAULT_PORT, CallbackListener, open_browser
from strongroom_node.cli.commands.credentials import LoginCredentials, LoginFailed

CALLBACK_TIMEOUT_SECONDS: Final = 600.0
"""How long to wait for the user to log in. The server expires a pending login after the same time."""
CALLBACK_PATH: Final = "/oidc/callback"

SLOW_DOWN_SECONDS: Final = 5
"""The increase of the poll interval after a `slow_down` error (RFC 8628, section 3.5)."""

_TIMEOUT_MESSAGE: Final = "the login timed out after ten minutes"
_FALSE_WORDS: Final = frozenset({"", "0", "f", "false"})
_LOGIN_PROMPT: Final = (
    "Complete the login via your OIDC provider. {instruction}\n\n    {url}\n\n\nWaiting for the login to complete..."
)


def authenticate(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    """Log in through the user's browser, in the requested callback mode. Raises LoginFailed."""
    mode = credentials.values.get("callbackmode") or "client"
    if mode not in {"client", "direct", "device"}:
        raise LoginFailed("callbackmode must be client, direct or device")
    if mode == "client":
        return _log_in_with_listener(client, credentials)
    nonce = secrets.token_urlsafe(20)
    data = _start_login(client, credentials, _build_server_callback_uri(client, credentials), nonce)
    if not data.get("state"):
        raise LoginFailed(f"the role does not have callback_mode={mode}; omit callbackmode")
    return _poll_for_login(client, credentials, data, nonce)


def _log_in_with_listener(client: SyncClient, credentials: LoginCredentials) -> ResponseEnvelope | None:
    values = credentials.values
    try:
        listener = CallbackListener(
            (values.get("listenaddress") or "localhost", int(values.get("port") or DEFAULT_PORT)),
            CALLBACK_PATH,
            "Return to your terminal to finish the login.",
        )
    except (OSError, ValueError, OverflowError) as error:
        raise LoginFailed(f"cannot start the callback listener: {error}") from error
    path = f"auth/{credentials.path}/oidc"
    nonce = secrets.token_urlsafe(20)
    with listener:
        origin = f"{values.get('callbackmethod') or 'http'}://{values.get('callbackhost') or 'localhost'}"
        redirect_uri = f"{origin}:{values.get('callbackport') or listener.server_address[1]}{CALLBACK_PATH}"
        data = _start_login(client, credentials, redirect_uri, nonce)
        if data.get("user_code"):  # the role uses the device flow, which needs no callback listener
            listener.server_close()  # other users of this host may need the port
            return _poll_for_login(client, credentials, data, nonce)
        if data.get("state"):
            raise LoginFailed("the role uses a different callback_mode; add callbackmode=direct or callbackmode=device")
        listener.state = parse_qs(urlsplit(data["auth_url"]).query).get("state", [""])[0]
        _send_user_to_provider(credentials, data)
        parameters = listener.wait(CALLBACK_TIMEOUT_SECONDS)
    if parameters is None:
        raise LoginFailed(_TIMEOUT_MESSAGE)
    return _complete_login(client, f"{path}/callback", parameters, nonce)


def _build_server_callback_uri(client: SyncClient, credentials: LoginCredentials) -> str:
    """Return the server's callback URL. The namespace is in the path, as a browser sends no namespace header."""
    values = credentials.values
    server = urlsplit(client.settings.address)
    host = values.get("callbackhost") or server.hostname or "localhost"
    origin = f"{values.get('callbackmethod') or server.scheme}://{f'[{host}]' if ':' in host else host}"
    port = values.get("callbackport") or str(server.port or "")
    if "/" in port:  # OpenBao's CLI takes the path of the mount here
        return f"{origin}:{port}{CALLBACK_PATH}"
    mount = quote(f"{client.settings.namespace.strip('/')}/auth/{credentials.path}".strip("/"))
    return f"{origin}{port and f':{port}'}/v1/{mount}{CALLBACK_PATH}"


def _start_login(client: SyncClient, credentials: LoginCredentials, redirect_uri: str, nonce: str) -> dict[str, Any]:
    """Request the provider's authorization URL, and return the response data. Raises LoginFailed."""
    body = {"role": credentials.values.get("role", ""), "redirect_uri": redirect_uri, "client_nonce": nonce}
    data = client.call("PUT", f"auth/{credentials.path}/oidc/auth_url", body, is_wrapped=False).data()
    if not str(data.get("auth_url")).startswith(("https://", "http://")):
        raise LoginFailed(f"the role does not allow the redirect URI {redirect_uri}; see the server log for details")
    return data


def _send_user_to_provider(credentials: LoginCredentials, data: dict[str, Any]) -> None:
    url = data["auth_url"]
    should_open = credentials.values.get("skip_browser", "").lower() in _FALSE_WORDS
    is_opened = should_open and open_browser(url, credentials.environment)
    instruction = "Launching browser to:" if is_opened else "Open this URL in a browser:"
    if user_code := data.get("user_code"):
        instruction = f"Your code is {user_code}. {instruction}"
    credentials.print_note(_LOGIN_PROMPT.format(instruction=instruction, url=url))


def _poll_for_login(
    client: SyncClient, credentials: LoginCredentials, data: dict[str, Any], nonce: str
) -> ResponseEnvelope | None:
    """Poll until the user has logged in, retrying during a failover or a provider outage. Raises LoginFailed."""
    interval_text = str(data.get("poll_interval"))
    if not (interval_text.isascii() and interval_text.isdigit() and len(interval_text) < 5):
        raise LoginFailed("the server returned no valid poll_interval")
    _send_user_to_provider(credentials, data)
    interval_seconds = max(int(interval_text), 1)
    deadline = time.monotonic() + CALLBACK_TIMEOUT_SECONDS
    body, last_failure = {"state": data["state"], "client_nonce": nonce}, ""
    while time.monotonic() < deadline:
        time.sleep(interval_seconds)
        try:
            return client.call("PUT", f"auth/{credentials.path}/oidc/poll", body).envelope()
        except ConnectionFailed as error:
            last_failure = f"; the last poll failed: {error}"
        except APIError as error:
            reason = "".join(error.errors)
            last_failure = ""
            if reason.endswith("slow_down") or error.status == 429:
                interval_seconds += SLOW_DOWN_SECONDS
            elif error.status >= 500:
                last_failure = f"; the last poll failed: {reason}"
            elif not reason.endswith("authorization_pending"):
                raise
    raise LoginFailed(_TIMEOUT_MESSAGE + last_failure)


def _complete_login(client: SyncClient, path: str, parameters: dict[str, str], nonce: str) -> ResponseEnvelope | None:
    if "error" in parameters:
        raise LoginFailed(f"the provider rejected the login: {parameters['error'][:100]!r}")
    query = {"state": parameters["state"], "code": parameters.get("code", ""), "client_nonce": nonce}
    if parameters["method"] == "POST":
        client.call("POST", path, {**query, "id_token": parameters.get("id_token", "")}, is_wrapped=False)
    return client.call("GET", path, query=query).envelope()
