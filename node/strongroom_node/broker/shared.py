"""The broker of `strongroom proxy`, whose callers present their own tokens."""

import asyncio
import ssl
from collections.abc import Callable

from strongroom_client.session import Session
from strongroom_node.broker.caller import Caller, RequestRecord
from strongroom_node.broker.config import SharedBrokerConfig
from strongroom_node.broker.dialer import describe_error
from strongroom_node.broker.errors import BrokerFailed, Cause, RelayFailed
from strongroom_node.broker.headers import parse_proxy_password
from strongroom_node.broker.interceptor import Interceptor
from strongroom_node.broker.listener import Listener, bind_socket
from strongroom_node.broker.manifest import MANIFEST_PATH
from strongroom_node.broker.sources import SecretSources


def load_listener_context(config: SharedBrokerConfig) -> ssl.SSLContext | None:
    """Return the listener's TLS context, or None if it has no certificate. Raises BrokerFailed."""
    if not config.tls_cert_file:
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        # Without a password, OpenSSL would prompt for that of an encrypted key.
        context.load_cert_chain(config.tls_cert_file, config.tls_key_file, password="")
    except OSError as error:
        message = f"cannot load the broker's tls_cert_file and tls_key_file: {describe_error(error)}"
        raise BrokerFailed(message) from error
    return context


class SharedBroker:
    """A bound broker. `session` has the token that reads the secrets, and the namespace in which policies decide."""

    def __init__(
        self,
        config: SharedBrokerConfig,
        session: Session,
        *,
        log_request: Callable[[RequestRecord], None],
        warn: Callable[[str], None],
    ) -> None:
        """Load the keys and bind the address. Raises BrokerFailed."""
        self._config = config
        self._context: ssl.SSLContext | None = None
        self.reload_tls()
        self._sources = SecretSources(session, warn)
        self._interceptor = Interceptor(config.services, self._sources, config.ca_key_file)
        manifest = self._interceptor.manifest
        self._documents = {
            b"/ca.pem": (b"application/x-pem-file", manifest.ca_pem.encode()),
            MANIFEST_PATH: (b"application/json", manifest.encode()),
        }
        self._listener = Listener(self._serve_caller, log_request)
        self._socket = bind_socket(config.address)

    def reload_tls(self) -> None:
        """Read the listener's certificate again. Raises BrokerFailed, and then keeps the previous one."""
        self._context = load_listener_context(self._config)

    async def run(self) -> None:
        """Serve callers until cancelled, and then end the leases of the services' credentials."""
        try:
            async with self._listener.serve(self._socket):
                await asyncio.Event().wait()
        finally:
            await self._sources.close()

    def close(self) -> None:
        """Close the sockets, also if `run` never started."""
        self._interceptor.close()
        self._socket.close()

    async def _serve_caller(self, caller: Caller) -> None:
        if self._context is not None:
            await caller.start_tls(caller.http.stream, self._context)
        request = await caller.receive_request()
        if request.method == b"GET" and request.target in self._documents:
            caller.record.method = "GET"
            caller.record.path = request.target.decode()
            await caller.respond(200, *self._documents[request.target])
            return
        authority = caller.parse_connect(request)
        # The token is checked with each request and not here, because most clients hide the body of a failed CONNECT.
        token = parse_proxy_password(request)
        if authority not in self._interceptor.manifest.authorities:
            raise RelayFailed(Cause.NO_SERVICE, f"the broker has no service on {authority}")
        await self._interceptor.serve_tunnel(caller, authority, token)
