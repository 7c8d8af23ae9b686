"""Decrypt a tunnel to a listed host, and take each of its requests through the broker's checks, in order."""

import asyncio
from collections.abc import Sequence
from weakref import WeakValueDictionary

import h11

from strongroom_client.session import Session
from strongroom_node.broker import limits, server_api
from strongroom_node.broker.caller import Caller
from strongroom_node.broker.certificates import CertificateAuthority
from strongroom_node.broker.config import Service
from strongroom_node.broker.errors import Cause, RelayFailed
from strongroom_node.broker.headers import Credential, check_request, is_relayable_method
from strongroom_node.broker.manifest import Manifest
from strongroom_node.broker.pool import UpstreamPool, UpstreamRoute
from strongroom_node.broker.relay import relay_request
from strongroom_node.broker.targets import Authority, PathPattern, parse_path, select_pattern


class Interceptor:
    """Adds the keys of some services. `session` reads them. Without `ca_key_file`, the CA exists only in memory."""

    def __init__(self, services: Sequence[Service], session: Session, ca_key_file: str = "") -> None:
        """Create the CA. Raises BrokerFailed."""
        self._session = session
        self._services: dict[Authority, dict[PathPattern, Service]] = {}
        for service in services:
            self._services.setdefault(service.authority, {})[service.pattern] = service
        self._ca = CertificateAuthority({authority.host for authority in self._services}, ca_key_file)
        for authority in self._services:
            self._ca.load_server_context(authority.host)  # report a missing temporary directory at the start
        self._pool = UpstreamPool()
        self._server_semaphores: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()
        placeholder_names = frozenset(name for service in services for name in service.placeholder_names)
        self.manifest = Manifest(self._ca.pem, frozenset(self._services), placeholder_names)

    async def serve_tunnel(self, caller: Caller, authority: Authority, token: str | None = None) -> None:
        """Accept a CONNECT to a host of the manifest, and relay its requests. Raises RelayFailed or OSError.

        On a shared broker, `token` is the caller's, whose policies decide each request. The local broker has None.
        """
        context = self._ca.load_server_context(authority.host)
        await caller.start_tls(await caller.accept_tunnel(), context)
        while True:
            request = await caller.receive_request()
            credential = await self._authorize(caller, request, authority, token)
            await relay_request(caller, request, UpstreamRoute(authority, credential, token), self._pool)
            caller.finish_request()
            if not caller.http.is_reusable:
                return
            caller.http.protocol.start_next_cycle()

    def close(self) -> None:
        """Close the idle connections to upstreams."""
        self._pool.close()

    async def _authorize(
        self, caller: Caller, request: h11.Request, authority: Authority, token: str | None
    ) -> Credential | None:
        """Return a request's credential, or None if it is forwarded without one. Raises RelayFailed."""
        record = caller.record
        record.host = str(authority)
        method = request.method.decode()
        record.method = method if is_relayable_method(method) else ""
        path = record.path = parse_path(request.target.decode())
        check_request(request, authority)
        services = self._services[authority]
        pattern = select_pattern(services, path)
        if pattern is None:
            if token is not None:
                raise RelayFailed(Cause.NO_SERVICE, f"no service of the broker matches this path on {authority}")
            return None
        service = services[pattern]
        record.service = service.name
        if service.methods and method not in service.methods:
            message = f'the service "{service.name}" allows only {", ".join(sorted(service.methods))}'
            raise RelayFailed(Cause.METHOD_NOT_ALLOWED, message)
        audit_headers = server_api.build_audit_headers(service, method, path)
        async with server_api.limit_server_time():
            if token is None:
                return await server_api.read_credential(self._session, service, audit_headers)
            sender = token if caller.is_authorized else caller.remote_address  # invalid tokens cost nothing to vary
            semaphore = asyncio.Semaphore(limits.SERVER_CONNECTIONS_PER_CALLER_MAX)
            async with self._server_semaphores.setdefault(sender, semaphore):
                await server_api.require_permission(self._session, token, service, method, audit_headers)
                caller.mark_authorized(token)
                return await server_api.read_credential(self._session, service, {})
