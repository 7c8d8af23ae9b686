"""Open the user's browser, and receive its callback on a local port."""

import os
import secrets
import shutil
import sys
import threading
from collections.abc import Mapping
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from queue import Empty, Full, Queue
from socketserver import TCPServer, ThreadingMixIn
from typing import Final
from urllib.parse import parse_qs, urlsplit

DEFAULT_PORT: Final = 8250
FORM_BYTES_MAX: Final = 1 << 20

_PAGE_TEMPLATE: Final = "<!doctype html><meta charset=utf-8><title>Strongroom</title><p>{text}</p>\n"


class CallbackListener(ThreadingMixIn, TCPServer):
    """A listener for the callback with the expected `state`. Other requests are rejected and cannot block the login."""

    allow_reuse_address = sys.platform != "win32"  # there it would share a port that is in use
    daemon_threads = True
    block_on_close = False

    def __init__(self, address: tuple[str, int], path: str, final_text: str) -> None:
        """Listen for a request to `path`, after which the browser shows `final_text`. Raises OSError."""
        super().__init__(address, _CallbackHandler)
        self.path = path
        self.final_text = final_text
        self.state = ""
        self.callbacks: Queue[dict[str, str]] = Queue(1)

    def wait(self, timeout_seconds: float) -> dict[str, str] | None:
        """Wait for the callback and return its parameters, or None after the timeout."""
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.1}, daemon=True).start()
        try:
            return self.callbacks.get(timeout=timeout_seconds)
        except Empty:
            return None
        finally:
            self.shutdown()


class _CallbackHandler(BaseHTTPRequestHandler):
    server: CallbackListener
    timeout = 10.0

    def do_GET(self) -> None:
        """Handle a callback with its parameters in the query string."""
        self._handle_callback(urlsplit(self.path).query)

    def do_POST(self) -> None:
        """Handle a callback with its parameters in a form."""
        length = self.headers.get("Content-Length", "")
        size = int(length) if length.isascii() and length.isdigit() and len(length) < 9 else 0
        self._handle_callback(self.rfile.read(min(size, FORM_BYTES_MAX)).decode("latin-1"))

    def _handle_callback(self, encoded_parameters: str) -> None:
        parameters = {name: values[0] for name, values in parse_qs(encoded_parameters).items()}
        received_state = parameters.get("state", "")
        expected_state = self.server.state
        is_expected = urlsplit(self.path).path == self.server.path and secrets.compare_digest(
            received_state.encode(), expected_state.encode()
        )
        page = _PAGE_TEMPLATE.format(
            text=self.server.final_text if is_expected else "No login is waiting for this callback."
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


def open_browser(url: str, environment: Mapping[str, str]) -> bool:
    """Open a URL in the user's browser, and return whether a launcher was found."""
    if sys.platform == "win32":
        if not url.startswith(("https://", "http://")):  # the server chose it, and Windows would also start a program
            return False
        try:
            os.startfile(url)  # noqa: S606 -- only a web address
        except OSError:
            return False
        return True
    program = shutil.which("open" if sys.platform == "darwin" else "xdg-open", path=environment.get("PATH"))
    if program is None:
        return False
    file_actions = [(os.POSIX_SPAWN_OPEN, descriptor, os.devnull, os.O_RDWR, 0) for descriptor in (0, 1, 2)]
    os.posix_spawn(program, [program, url], os.environ, file_actions=file_actions)  # the browser may outlive the CLI
    return True
