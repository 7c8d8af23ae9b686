"""Decrypt a tunnel to a listed host, and take each of its requests through the broker's checks, in order."""

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from weakref import WeakValueDictionary

import h11

from strongroom_node.broker import limits, server_api
from strongroom_node.broker.caller import Caller
from strongroom_node.broker.certificates import CertificateAuthority
from strongroom_node.broker.config import Service
from strongroom_node.broker.errors import Cause, RelayFailed
from strongroom_node.broker.headers import Credential, check_request, is_relayable_method, is_valid_key
from strongroom_node.broker.manifest import Manifest
from strongroom_node.broker.pool import UpstreamPool, UpstreamRoute
from strongroom_node.broker.relay import relay_request
from strongroom_node.broker.sources import SecretLoan, SecretSources
from strongroom_node.broker.targets import Authority, PathPattern, parse_path, select_pattern


class Interceptor:
    """Adds the keys of some services. `sources` has them. Without `ca_key_file`, the CA exists only in memory."""

    def __init__(self, services: Sequence[Service], sources: SecretSources, ca_key_file: str = "") -> None:
        """Create the CA. Raises BrokerFailed."""
        self._sources = sources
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
            with ExitStack() as request_cleanup:
                credential = await self._authorize(caller, request, authority, token, request_cleanup)
                await relay_request(caller, request, UpstreamRoute(authority, credential, token), self._pool)
            caller.finish_request()
            if not caller.http.is_reusable:
                return
            caller.http.protocol.start_next_cycle()

    async def check_keys(self) -> None:
        """Read the key of every service, so that a mistake shows before a program starts. Raises BrokerFailed."""
        for services in self._services.values():
            for service in services.values():
                async with server_api.limit_start_time():
                    loan = await self._sources.borrow(service.secret, _describe_secret(service), {})
                    self._sources.release(loan)
                    _build_credential(service, loan)

    def close(self) -> None:
        """Close the idle connections to upstreams."""
        self._pool.close()

    async def _authorize(
        self, caller: Caller, request: h11.Request, authority: Authority, token: str | None, cleanup: ExitStack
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
        subject = _describe_secret(service)
        async with server_api.limit_server_time():
            if token is None:
                loan = await self._sources.borrow(service.secret, subject, audit_headers)
            else:
                sender = token if caller.is_authorized else caller.remote_address  # invalid tokens cost nothing to vary
                semaphore = asyncio.Semaphore(limits.SERVER_CONNECTIONS_PER_CALLER_MAX)
                async with self._server_semaphores.setdefault(sender, semaphore):
                    await server_api.require_permission(self._sources.session, token, service, method, audit_headers)
                    caller.mark_authorized(token)
                    loan = await self._sources.borrow(service.secret, subject, {})
        cleanup.callback(lambda: self._sources.release(loan, is_rejected=record.status in {401, 403}))
        return _build_credential(service, loan)


def _describe_secret(service: Service) -> str:
    return f'the secret of the service "{service.name}"'


def _build_credential(service: Service, loan: SecretLoan) -> Credential:
    """Return a service's credential, which also masks the previous key: that may still be valid. Raises RelayFailed."""
    subject = _describe_secret(service)
    if service.field not in loan.values:
        raise RelayFailed(Cause.SECRET_MISSING, f'{subject} has no field "{service.field}"', service.secret)
    key = loan.values[service.field]
    if not isinstance(key, str) or not is_valid_key(key):
        message = (
            f'the field "{service.field}" in {subject} must be a string of 1 to {limits.KEY_BYTES_MAX} bytes, without '
            "a newline, another control character, or a space at either end"
        )
        raise RelayFailed(Cause.KEY_INVALID, message, service.secret)
    credential = service.placement.build_credential(key)
    previous_key = loan.previous_values.get(service.field, "")
    if not is_valid_key(previous_key):
        return credential
    return replace(credential, secrets=credential.secrets + service.placement.build_credential(previous_key).secrets)
