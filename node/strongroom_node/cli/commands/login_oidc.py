"""`login -method=oidc`: the user logs in at the provider, which redirects the browser to a local listener.

In the callback modes `direct` and `device` there is no listener, and the command polls the server.
"""

import os
import secrets
import shutil
import sys
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from queue import Empty, Full, Queue
from socketserver import TCPServer, ThreadingMixIn
from typing import Any, Final
from urllib.parse import parse_qs, quote, urlsplit

from strongroom_client.errors import APIError, ConnectionFailed
from strongroom_client.response import ResponseEnvelope
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands.credentials import LoginCredentials, LoginFailed

DEFAULT_PORT: Final = "8250"
CALLBACK_TIMEOUT_SECONDS: Final = 600.0
"""How long to wait for the user to log in. The server expires a pending login after the same time."""
FORM_BYTES_MAX: Final = 1 << 20
CALLBACK_PATH: Final = "/oidc/callback"

SLOW_DOWN_SECONDS: Final = 5
"""The increase of the poll interval after a `slow_down` error (RFC 8628, section 3.5)."""

_TIMEOUT_MESSAGE: Final = "the login timed out after ten minutes"
_FALSE_WORDS: Final = frozenset({"", "0", "f", "false"})
_LOGIN_PROMPT: Final = (
    "Complete the login via your OIDC provider. {instruction}\n\n    {url}\n\n\nWaiting for the login to complete..."
)
_PAGE_TEMPLATE: Final = "<!doctype html><meta charset=utf-8><title>Login</title><p>{text}</p>\n"


class _CallbackListener(ThreadingMixIn, TCPServer):
    """A listener for the callback with the expected `state`. Other requests are rejected and cannot block the login."""

    allow_reuse_address = True
    daemon_threads = True
    block_on_close = False

    def __init__(self, address: tuple[str, int]) -> None:
        super().__init__(address, _CallbackHandler)
        self.state = ""
        self.callbacks: Queue[dict[str, str]] = Queue(1)

    def wait(self) -> dict[str, str]:
        """Wait for the provider's callback and return its parameters. Raises LoginFailed on timeout."""
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.1}, daemon=True).start()
        try:
            return self.callbacks.get(timeout=CALLBACK_TIMEOUT_SECONDS)
        except Empty:
            raise LoginFailed(_TIMEOUT_MESSAGE) from None
        finally:
            self.shutdown()


class _CallbackHandler(BaseHTTPRequestHandler):
    server: _CallbackListener
    timeout = 10.0

    def do_GET(self) -> None:
        """Handle a callback with its parameters in the query string."""
        self._handle_callback(urlsplit(self.path).query)

    def do_POST(self) -> None:
        """Handle a callback in the `form_post` response mode."""
        length = self.headers.get("Content-Length", "")
        size = int(length) if length.isascii() and length.isdigit() and len(length) < 9 else 0
        self._handle_callback(self.rfile.read(min(size, FORM_BYTES_MAX)).decode("latin-1"))

    def _handle_callback(self, encoded_parameters: str) -> None:
        parameters = {name: values[0] for name, values in parse_qs(encoded_parameters).items()}
        received_state = parameters.get("state", "")
        expected_state = self.server.state
        is_expected = urlsplit(self.path).path == CALLBACK_PATH and secrets.compare_digest(
            received_state.encode(), expected_state.encode()
        )
        page = _PAGE_TEMPLATE.format(
            text="Return to your terminal to finish the login."
            if is_expected
            else "No login is waiting for this callback."
        )
        self.send_response(200 if is_expected else 400)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(page)))
        self.send_header("Referrer-Policy", "no-referrer")
        self.send_header("Cache-Control", "no-store")
        self.end_headers()
        self.wfile.write(page.encode())
        if is_expected:
            with suppress(Full):  # the browser reloaded the page
                self.server.callbacks.put_nowait({**parameters, "method": self.command})

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002  -- the base class's name
        """Suppress request logging, because the URL contains the authorization code."""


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
        listener = _CallbackListener(
            (values.get("listenaddress") or "localhost", int(values.get("port") or DEFAULT_PORT))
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
        parameters = listener.wait()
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
    is_opened = credentials.values.get("skip_browser", "").lower() in _FALSE_WORDS and _open_browser(url, credentials)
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


def _open_browser(url: str, credentials: LoginCredentials) -> bool:
    """Open a URL in the user's browser, and return whether a launcher was found."""
    if sys.platform == "win32":
        if not url.startswith(("https://", "http://")):  # the server chose it, and Windows would also start a program
            return False
        try:
            os.startfile(url)  # noqa: S606 -- only a web address
        except OSError:
            return False
        return True
    program = shutil.which("open" if sys.platform == "darwin" else "xdg-open", path=credentials.environment.get("PATH"))
    if program is None:
        return False
    file_actions = [(os.POSIX_SPAWN_OPEN, descriptor, os.devnull, os.O_RDWR, 0) for descriptor in (0, 1, 2)]
    os.posix_spawn(program, [program, url], os.environ, file_actions=file_actions)  # the browser may outlive the CLI
    return True
