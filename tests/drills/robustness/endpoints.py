"""The ways in which a client reaches a TLS port."""

import http.client
import json
import socket
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Self

from support.harness.clusters.cluster import Node, NoResponse, Reply

CLIENT_HOST = "127.0.0.2"  # the nodes expect a PROXY header from 127.0.0.1, which is the load balancer
SERVER_NAME = "localhost"  # in the certificate of all nodes


class _Connection(http.client.HTTPConnection):
    """Connects with TLS to the address that `target` has at that time."""

    def __init__(self, target: Node, seconds: float) -> None:
        super().__init__(SERVER_NAME, target.tls_port, timeout=seconds)
        self._target = target

    def connect(self) -> None:
        port, context = self._target.tls
        self.sock = socket.create_connection((self._target.host, port), self.timeout, (CLIENT_HOST, 0))
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sock = context.wrap_socket(self.sock, server_hostname=SERVER_NAME)


@dataclass
class Endpoint(Node):
    """The port of a node or of the load balancer. Each request has its own connection."""

    target: Node = field(kw_only=True)

    @classmethod
    def create(cls, name: str, target: Node) -> Self:
        return cls(name, target.folder, 0, 0, target=target)

    def create_connection(self, seconds: float) -> http.client.HTTPConnection:
        return _Connection(self.target, seconds)


@dataclass
class KeepAliveEndpoint(Endpoint):
    """One client's connection. As in hvac, it is reused after any response that does not close it, even a 503."""

    connection: http.client.HTTPConnection | None = None

    def connect(self, seconds: float) -> None:
        self.connection = self.create_connection(seconds)
        self.connection.connect()

    def abort(self) -> None:
        """Fail the request that another thread has in flight, if any."""
        if tls_socket := self.connection and self.connection.sock:
            with suppress(OSError):
                socket.socket.shutdown(tls_socket, socket.SHUT_RDWR)  # the TLS state belongs to the other thread

    def close(self) -> None:
        if self.connection is not None:
            self.connection.close()

    def request(
        self, method: str, path: str, body: Any, token: str, headers: Mapping[str, str], seconds: float
    ) -> Reply:
        """Send a JSON value, on a new connection if the last one was closed. Raises NoResponse."""
        connection = self.connection = self.connection or self.create_connection(seconds)
        content = None if body is None else json.dumps(body).encode()
        try:
            connection.request(method, f"/v1/{path}", content, {"X-Vault-Token": token, **headers})
            response = connection.getresponse()
            return Reply(response.status, dict(response.headers.items()), response.read())
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            raise NoResponse(f"{self.name} {method} {path}: {error!r}") from error
