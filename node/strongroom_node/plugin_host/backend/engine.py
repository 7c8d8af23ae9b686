"""The engine of a mount whose backend runs in a plugin process."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from contextvars import copy_context
from dataclasses import dataclass
from typing import Final

import msgspec
import structlog

from strongroom_cluster.write_tracker import record_side_effect
from strongroom_node.plugin_host.backend import messages, paths, requests, responses
from strongroom_node.plugin_host.backend.callbacks import MountCallbacks
from strongroom_node.plugin_host.backend_setup import build_node_callbacks, set_up_backend
from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.plugin_host.errors import PluginCallRejected, PluginFailed, PluginUnavailable, sanitize_text
from strongroom_node.plugin_host.host import PluginHost
from strongroom_node.plugin_host.instance import PluginInstance
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest, RequestError, Unavailable, UnsupportedOperation, format_multierror
from strongroom_node.sdk.internal.error_headers import attach_plugin_headers
from strongroom_node.sdk.login import Renewal
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.parsing.protobuf_messages import Empty
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import LeaseTerms, Operation, Request
from strongroom_node.sdk.response import Response, build_plain_response
from strongroom_storage.errors import StorageError

SETUP_RETRY_DELAY_SECONDS: Final = 1.0
"""Minimum delay before a failed setup is retried.

The delay is needed because any unauthenticated request can trigger a setup, which may start a process.
"""

_SETUP_FAILED_REASON: Final = "backend setup failed; see the server's log"
"""The reason returned to the caller in place of the plugin's error, which may quote its settings."""

_ERROR_TYPE_USER: Final = 1
_ERROR_TYPE_UNSUPPORTED_PATH: Final = 6

_log = structlog.get_logger("plugin")


@dataclass(slots=True)
class _Backend:
    """A backend that is set up and initialized."""

    instance: PluginInstance
    callbacks: MountCallbacks
    special_paths: messages.SpecialPaths
    openapi: bytes | None = None

    def select_declaration(self, relative_path: str) -> Path:
        special_paths = self.special_paths
        return paths.select_declaration(
            relative_path, sudo_paths=special_paths.root, unauthenticated_paths=special_paths.unauthenticated
        )

    async def send(self, message: messages.PluginRequest) -> messages.RequestReply:
        arguments = messages.RequestArgs(message)
        return await self.instance.call("/pb.Backend/HandleRequest", arguments, messages.RequestReply)


class PluginEngine(Engine):
    """Sets up its backend at the first use, and again after a crash, a reload or a change of leadership."""

    def __init__(self, context: MountContext, host: PluginHost, find_binary: Callable[[Mount], PluginBinary]) -> None:
        super().__init__(context)
        self._name = self.mount.type
        self._host = host
        self._find_binary = find_binary
        self._backend: _Backend | None = None
        self._setup_lock = asyncio.Lock()
        self._setup_retry_at = 0.0
        """When the next setup may start, in monotonic seconds."""
        self._start_failure_reason = ""
        self._calls_in_flight = 0
        self._is_closed = False

    # --- lifecycle

    async def close(self) -> None:
        """Release the backend now, or after the last call in flight."""
        self._is_closed = True
        if not self._calls_in_flight:
            await self._release_backend()

    async def _release_backend(self) -> None:
        backend, self._backend = self._backend, None
        if backend is not None:
            await backend.instance.close()

    @asynccontextmanager
    async def _use_backend(self) -> AsyncIterator[_Backend]:
        self._calls_in_flight += 1
        try:
            backend = self._backend
            yield backend if backend is not None and backend.instance.is_alive else await self._ensure_backend()
        finally:
            self._calls_in_flight -= 1
            if self._is_closed and not self._calls_in_flight:
                await self._release_backend()

    async def _ensure_backend(self) -> _Backend:
        # Even `Initialize` may change an external system. The backend is therefore not started on a standby, on a
        # replication secondary, or in a cluster that was migrated from Vault and is not yet activated.
        await self.system.require_active()
        async with self._setup_lock:
            if self._backend is not None and self._backend.instance.is_alive:
                return self._backend
            await self._release_backend()
            if time.monotonic() < self._setup_retry_at:
                raise PluginUnavailable(self._name, _SETUP_FAILED_REASON)
            try:
                binary = self._find_binary(self.mount)
            except BadRequest as error:  # reported as an outage, so that revocations do not use up their attempts
                raise PluginUnavailable(self._name, "; ".join(error.messages)) from None
            instance = await self._host.open(binary, self.mount.accessor)
            try:
                self._backend = await self._set_up(instance)
            except (PluginUnavailable, PluginFailed, PluginCallRejected) as error:
                _log.error("plugin setup failed", plugin=self._name, path=self.mount.path, reason=error.reason)
                self._setup_retry_at = time.monotonic() + SETUP_RETRY_DELAY_SECONDS
                raise PluginUnavailable(self._name, _SETUP_FAILED_REASON) from None
            finally:
                if self._backend is None:
                    await instance.close()
            return self._backend

    async def _set_up(self, instance: PluginInstance) -> _Backend:
        mount = self.mount
        callbacks = MountCallbacks(self, is_alive=lambda: instance.is_alive)
        methods = {**build_node_callbacks(self._host.describe_cluster), **callbacks.build_grpc_methods()}
        config = {
            **(mount.options or {}),
            "plugin_name": mount.type,
            "plugin_type": instance.binary.kind,
            "plugin_version": instance.binary.version,
        }
        if (
            await set_up_backend(instance, methods, config, mount.backend_uuid or mount.uuid) == "auth"
        ) != mount.is_auth:
            expected = "an auth method" if mount.is_auth else "a secrets engine"
            raise PluginUnavailable(self._name, f"the plugin is not {expected}")
        paths_reply = await instance.call("/pb.Backend/SpecialPaths", Empty(), messages.SpecialPathsReply)
        error = (await instance.call("/pb.Backend/Initialize", Empty(), messages.InitializeReply)).error
        if error is not None:  # the mount still serves, as in Vault, so that its configuration can be corrected
            reason = sanitize_text(error.text)
            _log.error("plugin initialization failed", plugin=self._name, path=mount.path, reason=reason)
        return _Backend(instance, callbacks, paths_reply.paths or messages.SpecialPaths())

    # --- client requests

    async def select_declaration(self, request: Request) -> Path:
        """Return the request's `Path` declaration, which determines whether a token or sudo is required."""
        try:
            async with self._use_backend() as backend:
                return backend.select_declaration(request.relative)
        except PluginUnavailable as error:
            self._start_failure_reason = error.reason
            return paths.UNAVAILABLE

    def get_start_error(self) -> PluginUnavailable:
        """Return the error for an authorized request for which the plugin could not be started."""
        return PluginUnavailable(self._name, self._start_failure_reason)

    async def check_existence(self, request: Request) -> bool:
        """Return whether a write is an update, and not a create."""
        arguments = messages.RequestArgs(requests.build_client_request(self.mount, request))
        async with self._use_backend() as backend:
            reply = await backend.instance.call("/pb.Backend/HandleExistenceCheck", arguments, messages.ExistenceReply)
        if reply.error is None or reply.error.type == _ERROR_TYPE_UNSUPPORTED_PATH:
            return reply.exists or not reply.has_check
        reason = sanitize_text(reply.error.text)
        if reply.error.type == _ERROR_TYPE_USER:
            raise BadRequest(format_multierror(reason))
        _log.error("plugin existence check failed", plugin=self._name, path=self.mount.path, reason=reason)
        # The plugin's error is withheld from the caller, because the ACL check has not run yet.
        raise PluginFailed(self._name, "the existence check failed; see the server's log")

    async def handle_request(self, request: Request) -> Response | None:
        """Pass a client's request to the plugin, once, and create the lease or the login that it returns."""
        async with self._use_backend() as backend:
            if backend.select_declaration(request.relative) is not request.declaration:
                raise Unavailable("the plugin was replaced after this request was authorized; retry it")
            record_side_effect()
            context = copy_context()
            backend.callbacks.request_contexts.append(context)
            try:
                reply = await backend.send(requests.build_client_request(self.mount, request))
            finally:
                contexts = backend.callbacks.request_contexts
                contexts[:] = [other for other in contexts if other is not context]
            try:
                return await self._process_reply(request, reply)
            except RequestError, StorageError:
                if reply.response is not None and reply.response.secret is not None:
                    await self._revoke_unleased_secret(request, reply.response.secret, reply.response.data)
                raise

    async def _process_reply(self, request: Request, reply: messages.RequestReply) -> Response | None:
        """Validate and convert a reply. The lease is stored last, so an error leaves no lease behind."""
        is_login = request.declaration is paths.UNAUTHENTICATED
        try:
            data = responses.decode_data(self._name, reply, is_login=is_login)
        except RequestError as error:
            if reply.response is not None:
                allowed_names = self.mount.config.allowed_response_headers
                attach_plugin_headers(error, responses.select_error_headers(reply.response, allowed_names))
            raise
        if (message := reply.response) is None:
            return None
        if request.operation is Operation.LIST:
            responses.require_key_list(self._name, data)
        response = responses.build_response(self._name, message, data, wrap_ttl=request.wrap_ttl)
        request.wrap_ttl = request.wrap_ttl and response.wrap_ttl  # response wrapping prefers the request's TTL
        if message.auth is not None:
            if not (is_login and self.mount.is_auth):
                raise PluginFailed(self._name, "only a login path of an auth method may return a token")
            response.login = responses.build_login(self._name, message.auth)
        if message.secret is not None:
            if is_login:
                raise PluginFailed(self._name, "an unauthenticated path may not return a lease")
            response.secret = responses.build_secret(self._name, message.secret, message.data)
            response.warnings += (await self.system.prepare_intent(request, response.secret).issue_lease({})).warnings
        return response

    async def _revoke_unleased_secret(self, request: Request, message: messages.PluginSecret, data: str) -> None:
        """Revoke the secret of a failed request, or log that it remains. `data` is the plugin's response data."""
        try:
            responses.decode_object(self._name, data)
        except PluginFailed:
            data = ""  # the plugin's SDK would reject a revocation with this data
        try:
            secret = responses.build_secret(self._name, message, data)
            revocation = Request(Operation.REVOKE, request.path, relative=request.relative, secret_data=secret.internal)
            revocation.lease = LeaseTerms(issue_time=self.system.now(), ttl=secret.ttl)
            await self.revoke_secret(revocation)
        except (RequestError, StorageError) as error:
            _log.error(
                "cannot revoke the secret that a plugin created for a failed request",
                path=request.path,
                error=type(error).__name__,
            )

    async def handle_help(self, request: Request) -> Response:
        """Return the plugin's help. As in Vault, it is not nested under `data`."""
        async with self._use_backend() as backend:
            reply = await backend.send(requests.build_client_request(self.mount, request))
        return build_plain_response(responses.decode_data(self._name, reply) or {})

    async def load_openapi(self) -> bytes:
        """Return the OpenAPI document in the plugin's help, as JSON."""
        async with self._use_backend() as backend:
            if backend.openapi is None:
                data = requests.encode_json({"requestResponsePrefix": self._name})
                reply = await backend.send(requests.build_mount_request(self.mount, Operation.HELP, data=data))
                backend.openapi = msgspec.json.encode((responses.decode_data(self._name, reply) or {}).get("openapi"))
            return backend.openapi

    # --- leases, tokens and periodic work

    async def _send_if_active(self, message: messages.PluginRequest) -> messages.RequestReply:
        """Confirm that this node may change external systems, then send the request to the plugin.

        The check is needed here because these requests may not have passed through the request pipeline.
        """
        await self.system.require_active()
        async with self._use_backend() as backend:
            record_side_effect()
            return await backend.send(message)

    async def revoke_secret(self, request: Request) -> None:
        """Revoke a lease's secret."""
        responses.decode_data(self._name, await self._send_if_active(requests.build_lease_request(self.mount, request)))

    async def renew_secret(self, request: Request) -> Response:
        """Renew a lease's secret."""
        reply = await self._send_if_active(requests.build_lease_request(self.mount, request))
        data = responses.decode_data(self._name, reply)
        if (message := reply.response) is None or message.secret is None:
            raise BadRequest("lease is not renewable")
        response = responses.build_response(self._name, message, data)
        secret = responses.build_secret(self._name, message.secret, message.data)
        return Response(data=data, secret=secret, warnings=response.warnings)

    async def renew_login(self, request: Request) -> Response:
        """Let the plugin approve the renewal of a token, and update its TTLs and groups."""
        if request.auth is None:
            raise BadRequest("lease is not renewable")
        reply = await self._send_if_active(requests.build_token_renewal_request(self.mount, request, request.auth))
        responses.decode_data(self._name, reply)
        if reply.response is None or (auth := reply.response.auth) is None:
            raise BadRequest("the auth method did not renew the token")
        groups = responses.list_group_names(auth)
        has_groups = bool(groups) or "groups" in request.secret_data  # a login migrated from Vault may lack them
        token = responses.build_token_params(self._name, auth)
        return Response(login=Renewal(token=token, groups=groups if has_groups else None))

    async def run_periodic_work(self) -> None:
        """Run the plugin's periodic function, and the rollback of its write-ahead log."""
        reply = await self._send_if_active(requests.build_mount_request(self.mount, Operation.ROLLBACK))
        try:
            with suppress(UnsupportedOperation):
                responses.decode_data(self._name, reply)
        except RequestError as error:
            _log.error("plugin rollback failed", plugin=self._name, path=self.mount.path, reason=str(error))
