"""`login -method=oidc`: the user logs in at the provider, which redirects the browser to a local listener."""

import os
import secrets
import shutil
import sys
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from queue import Empty, Full, Queue
from socketserver import TCPServer, ThreadingMixIn
from typing import Final
from urllib.parse import parse_qs, urlsplit

from strongroom_client.response import ResponseEnvelope
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands.credentials import LoginCredentials, LoginFailed

PORT: Final = "8250"
CALLBACK_TIMEOUT_SECONDS: Final = 600.0
"""Matches the time after which the server expires a pending login."""
FORM_BYTES_MAX: Final = 1 << 20
CALLBACK: Final = "/oidc/callback"

_FALSE: Final = frozenset({"", "0", "f", "false"})
_LOGIN_PROMPT: Final = (
    "Complete the login via your OIDC provider. {how}\n\n    {url}\n\n\nWaiting for the login to complete..."
)
_PAGE: Final = "<!doctype html><meta charset=utf-8><title>Login</title><p>{text}</p>\n"


class _Listener(ThreadingMixIn, TCPServer):
    """A listener for the one callback that carries `state`. Other requests are rejected and cannot block it."""

    allow_reuse_address = True
    daemon_threads = True
    block_on_close = False

    def __init__(self, address: tuple[str, int]) -> None:
        super().__init__(address, _Handler)
        self.state = ""
        self.callbacks: Queue[dict[str, str]] = Queue(1)

    def wait(self) -> dict[str, str]:
        """Wait for the provider's callback and return its parameters. Raises LoginFailed on timeout."""
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.1}, daemon=True).start()
        try:
            return self.callbacks.get(timeout=CALLBACK_TIMEOUT_SECONDS)
        except Empty:
            raise LoginFailed("the login timed out after ten minutes") from None
        finally:
            self.shutdown()


class _Handler(BaseHTTPRequestHandler):
    server: _Listener
    timeout = 10.0

    def do_GET(self) -> None:
        """Handle a callback with its parameters in the query string."""
        self._handle_callback(urlsplit(self.path).query)

    def do_POST(self) -> None:
        """Handle a callback in the `form_post` response mode."""
        length = self.headers.get("Content-Length", "")
        size = int(length) if length.isascii() and length.isdigit() and len(length) < 9 else 0
        self._handle_callback(self.rfile.read(min(size, FORM_BYTES_MAX)).decode("latin-1"))

    def _handle_callback(self, text: str) -> None:
        parameters = {name: values[0] for name, values in parse_qs(text).items()}
        received_state, expected = parameters.get("state", ""), self.server.state
        is_expected = urlsplit(self.path).path == CALLBACK and secrets.compare_digest(
            received_state.encode(), expected.encode()
        )
        page = _PAGE.format(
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
    """Start the listener, send the browser to the provider, and log in with the callback. Raises LoginFailed."""
    values = credentials.values
    try:
        listener = _Listener((values.get("listenaddress") or "localhost", int(values.get("port") or PORT)))
    except (OSError, ValueError, OverflowError) as error:
        raise LoginFailed(f"cannot listen for the browser: {error}") from error
    path, nonce = f"auth/{credentials.path}/oidc", secrets.token_urlsafe(20)
    with listener:
        origin = f"{values.get('callbackmethod') or 'http'}://{values.get('callbackhost') or 'localhost'}"
        redirect_uri = f"{origin}:{values.get('callbackport') or listener.server_address[1]}{CALLBACK}"
        body = {"role": values.get("role", ""), "redirect_uri": redirect_uri, "client_nonce": nonce}
        url = str(client.call("PUT", f"{path}/auth_url", body, is_wrapped=False).data().get("auth_url") or "")
        if not url.startswith(("https://", "http://")):
            raise LoginFailed(
                f"the role allows no login that comes back to {redirect_uri}; the server's log has the reason"
            )
        listener.state = parse_qs(urlsplit(url).query).get("state", [""])[0]
        is_opened = values.get("skip_browser", "").lower() in _FALSE and _open_browser(url, credentials)
        instruction = "Launching browser to:" if is_opened else "Open this address in a browser:"
        credentials.print_note(_LOGIN_PROMPT.format(how=instruction, url=url))
        parameters = listener.wait()
    return _complete_login(client, f"{path}/callback", parameters, nonce)


def _complete_login(client: SyncClient, path: str, parameters: dict[str, str], nonce: str) -> ResponseEnvelope | None:
    if "error" in parameters:
        raise LoginFailed(f"the provider rejected the login: {parameters['error'][:100]!r}")
    query = {"state": parameters["state"], "code": parameters.get("code", ""), "client_nonce": nonce}
    if parameters["method"] == "POST":
        client.call("POST", path, {**query, "id_token": parameters.get("id_token", "")}, is_wrapped=False)
    return client.call("GET", path, query=query).envelope()


def _open_browser(url: str, credentials: LoginCredentials) -> bool:
    """Open a URL in the user's browser, and return whether a launcher was found."""
    program = shutil.which("open" if sys.platform == "darwin" else "xdg-open", path=credentials.environment.get("PATH"))
    if program is None:
        return False
    file_actions = [(os.POSIX_SPAWN_OPEN, descriptor, os.devnull, os.O_RDWR, 0) for descriptor in (0, 1, 2)]
    os.posix_spawn(program, [program, url], os.environ, file_actions=file_actions)  # it may outlive this program
    return True
