"""The request pipeline: an ordered list of named steps, none of which calls an earlier one."""

from asyncio import CancelledError
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Protocol

from msgspec.structs import replace

from strongroom_node.audit.broker import AuditFailed
from strongroom_node.core.components import Components
from strongroom_node.core.conditions import ConditionChecker
from strongroom_node.core.field_warnings import warn_of_ignored_fields
from strongroom_node.core.logins import LoginProcessor
from strongroom_node.core.mounts.held_requests import HeldRequests, consume_token_use
from strongroom_node.core.mounts.response_headers import filter_response_headers
from strongroom_node.core.mounts.router import Route, trim_trailing_slash
from strongroom_node.core.mounts.table import build_no_route_error
from strongroom_node.core.preconditions import apply_preconditions
from strongroom_node.core.services import NodeServices
from strongroom_node.policy.explain import Reason
from strongroom_node.policy.rules import ListFilter
from strongroom_node.sdk.errors import (
    BadRequest,
    CredentialsInvalid,
    Internal,
    InvalidToken,
    LoginSystemFailed,
    NotFound,
    PermissionDenied,
    PolicyDenied,
    RequestError,
    RequestTooLarge,
    SystemUnreachable,
    TooManyRequests,
    Unavailable,
    UnsupportedOperation,
    UnsupportedPath,
    UpstreamFailed,
)
from strongroom_node.sdk.fields import coerce_fields
from strongroom_node.sdk.internal.help import build_path_help
from strongroom_node.sdk.internal.misspelled_fields import reject_misspelled_restrictions
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.path import VERBS, Handler, Path, Where
from strongroom_node.sdk.request import LISTS, DeletedKind, DeletedTarget, Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.policies import NON_ASSIGNABLE_POLICIES
from strongroom_node.tokens.record import LAST_USE
from strongroom_storage.errors import NotActive

EMPTY_SEGMENT_ERROR = "path must not contain empty segments"
"""The HTTP layer turns this error into a redirect to the clean path."""

_READ_OPERATIONS = frozenset({Operation.READ, Operation.HEAD, Operation.LIST, Operation.SCAN})
_HELP, _HEAD, _UPDATE, _ACTIVE, _ANY = (
    Operation.HELP,
    Operation.HEAD,
    Operation.UPDATE,
    Where.ACTIVE,
    Where.ANY_NODE,
)  # looking these up on the enum class costs five times as much
_NO_MEDIA_TYPES: frozenset[str] = frozenset()
_OUTAGE_SYMPTOMS = (SystemUnreachable, UpstreamFailed, LoginSystemFailed, CancelledError)
"""A client that waits for a hung system gives up before the call times out."""
_RETRYABLE_ERRORS = (TooManyRequests, Unavailable, AuditFailed)


class _RequestHeld(Exception):
    """Ends a request that needs approval. An exception, so that all other requests need no further check."""

    def __init__(self, response: Response) -> None:
        super().__init__()
        self.response = response


class ForeignTokenChecker(Protocol):
    """Detects tokens that were issued outside a namespace and its ancestors."""

    def is_foreign_token(self, token: str, namespace: Namespace) -> bool:
        """Return whether a token's suffix names an existing namespace other than this one and its ancestors."""


class Pipeline:
    """Runs the requests of one namespace: route, token, policy, quota, audit, approval, engine, wrap, audit."""

    def __init__(
        self, node: NodeServices, components: Components, logins: LoginProcessor, token_checker: ForeignTokenChecker
    ) -> None:
        self._components = components
        self._authorizers = components.authorizers
        self._logins = logins
        self._token_checker = token_checker
        self._is_tenant = not components.namespace.is_root
        self._require_active = node.require_active
        self._conditions = ConditionChecker(components, node.require_active)
        self._check_quotas = node.quotas.check
        self._held_requests = HeldRequests(node.takeover_hold, components.leases)

    async def handle(self, request: Request, route: Route | None) -> Response | None:  # noqa: C901, PLR0912, PLR0915 -- all steps, in their order
        """Handle a request that belongs to this namespace, on the route that its router found for the path.

        None means success without a body. Raises RequestError for a rejected request, or StorageError.
        """
        components = self._components
        has_empty_segment = "//" in request.path or request.path.startswith("/")
        declaration = None if route is None else self._match_declaration(request, route)
        if has_empty_segment and (declaration is None or not declaration.allows_empty_segments):
            # Some handlers trim slashes, so `sys/mounts//x` could otherwise bypass a denial of `sys/mounts/x`.
            raise BadRequest(EMPTY_SEGMENT_ERROR)
        if request.operation is _HEAD and not _supports_head(request):
            raise UnsupportedOperation(verbs=VERBS)
        try:
            if self._is_tenant:
                self._check_namespace_restrictions(request, route)
            if declaration is not None and declaration.takes_wrapping_token:
                await read_body(request)
                components.wrapping.require_wrapping_token(request)
            if declaration is not None and declaration.resolve_declaration is not None and route is not None:
                request.declaration = await declaration.resolve_declaration(route.engine, request)
            self._authenticate(request)
            if request.unread is not None:
                await read_body(request)
            if request.operation is _UPDATE:
                self._resolve_create_or_update(request, route)
                if declaration is not None and declaration.query_exists is not None:
                    await self._query_create_or_update(request, route)
            try:
                has_passed_quotas = await self._authorize(request, route)
            except RequestError as error:
                if not isinstance(error, _RETRYABLE_ERRORS):  # as in Vault, a denied request consumes a use
                    await self._consume_token_use(request)
                raise
            if request.auth is not None and request.auth.num_uses:
                await self._admit_limited_use_token(request, route, request.auth, has_passed_quotas=has_passed_quotas)
            else:
                if not has_passed_quotas:
                    self._check_quotas(request, route)
                if components.audit.is_enabled:
                    await components.audit.audit_request(request, has_side_effects=_has_side_effects(request, route))
            response = await self._call_engine(request, route)
            if response is not None and route is not None and _needs_postprocessing(request, response):
                response = await self._postprocess_response(request, route, response)
        except _RequestHeld as held:
            await self._record_early_end(request, held.response, None)
            return held.response
        except BaseException as error:  # a canceled request is audited too: it may have had effects
            self._record_cause(request, route, error)
            await self._record_early_end(request, None, error)
            raise
        finally:
            if request.auth is not None and request.auth.num_uses == LAST_USE:
                await components.acl_resolver.get_token_store(request.auth).revoke_after_last_use(request.auth)
        components.usage.count(request)
        if components.audit.must_audit_response(request):
            await components.audit.audit_response(request, response, None)
        return response

    def _record_cause(self, request: Request, route: Route | None, error: BaseException) -> None:
        """Record for `sys/problems` that a failed request has addressed a disabled mount, or may show an outage."""
        components = self._components
        if route is None and isinstance(error, NotFound | PermissionDenied):
            if (entry := components.mounts.trash.find_by_request_path(request.path, components.now())) is not None:
                request.deleted_target = DeletedTarget(DeletedKind.MOUNT, entry.mount.path, entry.disabled_at)
        elif route is not None and route.type.create_probe is not None and isinstance(error, _OUTAGE_SYMPTOMS):
            components.metrics.record_failed_login(components.namespace.path + route.mount.path)

    async def _record_early_end(self, request: Request, response: Response | None, error: BaseException | None) -> None:
        """Count and audit a request that has failed or is held."""
        components = self._components
        if isinstance(error, TooManyRequests):
            components.usage.requests.count_over_quota(request)
        elif isinstance(error, NotActive):
            pass  # the active node counts a request that is forwarded
        elif request.is_allowed and request.approval is not None:  # it is reset before an approved request runs
            components.usage.requests.count_held(request)
        else:
            components.usage.count(request)
        if components.audit.must_audit_response(request):
            await components.audit.audit_response(request, response, error)

    # --- route: find the declaration, so that later steps know what the path requires ----------------

    def _match_declaration(self, request: Request, route: Route) -> Path | None:
        mount = request.mount = route.mount
        if mount.config.trim_request_trailing_slashes:  # before the policy check, or a slash would evade a denial
            request.path = trim_trailing_slash(request.path, request.operation)
        request.relative = request.path[len(mount.path) :]
        matched = route.match(request.relative, request.operation)
        if matched is None:
            return None
        declaration, request.fields = matched
        request.declaration = declaration
        canonicalizable_path = route.canonicalizable_paths.get(id(declaration))
        if canonicalizable_path is not None:  # canonicalize the path for audit records, leases and quotas
            request.path, request.fields = route.canonicalize_captures(
                canonicalizable_path, request.fields, request.operation
            )
        return declaration

    def _check_namespace_restrictions(self, request: Request, route: Route | None) -> None:
        """Do nothing. Non-root namespaces override this to reject requests for root-only paths, or while locked."""

    # --- token ---------------------------------------------------------------------------------------

    def _authenticate(self, request: Request) -> None:
        declaration = request.declaration
        entry = self._components.acl_resolver.lookup_token(request.token) if request.token else None
        is_optional = declaration is not None and declaration.unauthenticated
        if entry is None:
            if is_optional:
                return
            if (entry := request.operation_token) is None:
                raise self._build_token_error(request.token)
        if entry.bound_cidrs or entry.entity_id:
            policies = self._authorizers.validate_token(entry, request.remote_address)
            if isinstance(policies, Reason):
                if is_optional:
                    return
                if policies is Reason.ENTITY_DISABLED:
                    request.auth = entry  # the audit record names the caller
                raise PermissionDenied
            request.identity_policies = policies
        request.auth = entry

    def _build_token_error(self, token: str) -> PermissionDenied:
        """Return the error for a token that is not valid here. An agent logs in again only after InvalidToken."""
        if not token:
            return PermissionDenied()
        return (
            PolicyDenied()
            if self._token_checker.is_foreign_token(token, self._components.namespace)
            else InvalidToken()
        )

    async def _consume_token_use(self, request: Request) -> None:
        if request.auth is not None and request.auth.num_uses and _counts_as_token_use(request):
            tokens = self._components.acl_resolver.get_token_store(request.auth)
            request.auth = await consume_token_use(self._components.takeover_hold, tokens, request.auth)

    def _resolve_create_or_update(self, request: Request, route: Route | None) -> None:
        """Turn an update of a missing resource into a create, because policies may allow only one of the two."""
        declaration = request.declaration
        if declaration is None or declaration.exists is None or route is None:
            return
        if request.operation is _UPDATE and not declaration.exists(route.engine, request):
            request.operation = Operation.CREATE

    async def _query_create_or_update(self, request: Request, route: Route | None) -> None:
        """Turn an update of a missing resource into a create, for a path whose existence check is asynchronous."""
        query_exists = None if request.declaration is None else request.declaration.query_exists
        if request.operation is _UPDATE and route and query_exists and not await query_exists(route.engine, request):
            request.operation = Operation.CREATE

    # --- policy --------------------------------------------------------------------------------------

    async def _authorize(self, request: Request, route: Route | None, validated_mfa: tuple[str, ...] = ()) -> bool:
        """Raise RequestError unless the request is allowed. Return whether step-up MFA has checked the quotas."""
        declaration = request.declaration
        if declaration is not None and not declaration.needs_policy:
            request.is_allowed = True
            return False
        entry = request.auth
        if entry is None:
            raise PermissionDenied
        decision = self._authorizers.decide_simple_request(request, entry, route)
        if decision is None:
            decision = await self._authorizers.decide_request(request, entry, route)
        request.is_allowed = decision.allowed
        if not request.is_allowed and not await self._conditions.allow_if_conditions_met(
            request, decision, validated_mfa
        ):
            await self._validate_mfa_and_authorize(request, route, decision.mfa_methods)
            return True
        request.has_sudo = decision.sudo
        request.granting_policies = decision.granting_policies
        request.granting_namespaces = decision.granting_namespaces
        if decision.page_limit:
            request.page_limit = decision.page_limit
            if request.data.get("limit") in {None, "max"}:
                request.data = {**request.data, "limit": decision.page_limit}
        if route is None:
            raise build_no_route_error(request.path)
        return False

    async def _validate_mfa_and_authorize(
        self, request: Request, route: Route | None, methods: tuple[str, ...]
    ) -> None:
        """Validate the second factors, and repeat the earlier checks, because an MFA push can take a minute.

        The validation consumes the passcodes, so the rejections that a client may retry must precede it.
        """
        await self._require_active()  # only the active node can record the attempt
        self._check_quotas(request, route)
        if self._components.audit.is_enabled:
            await self._components.audit.require_writable(request)
        self._held_requests.require_allowed(request, route)
        await self._conditions.require_step_up_mfa(request, methods)
        self._authenticate(request)
        if request.operation is Operation.CREATE:
            request.operation = _UPDATE
        self._resolve_create_or_update(request, route)
        await self._query_create_or_update(request, route)
        await self._authorize(request, route, methods)

    # --- quota and audit -----------------------------------------------------------------------------

    async def _admit_limited_use_token(
        self, request: Request, route: Route | None, entry: TokenEntry, *, has_passed_quotas: bool
    ) -> None:
        """Check the quotas, audit the request, and only then consume a use, so that a rejection can be retried."""
        components = self._components
        audited_entry = entry
        if _counts_as_token_use(request):
            # A standby raises NotActive here, or both nodes would count and audit the request.
            with components.acl_resolver.get_token_store(entry).view.transaction():
                audited_entry = replace(entry, num_uses=entry.num_uses - 1 or LAST_USE)
        if not has_passed_quotas:
            self._check_quotas(request, route)
        if components.audit.is_enabled:
            request.auth = audited_entry  # a record's `remaining_uses` excludes the use of its request
            try:
                await components.audit.audit_request(request)
            finally:
                request.auth = entry
        self._held_requests.require_allowed(request, route)
        await self._consume_token_use(request)

    # --- engine --------------------------------------------------------------------------------------

    async def _call_engine(self, request: Request, route: Route | None) -> Response | None:  # noqa: C901, PLR0912 -- hot path
        route = self._recheck_route(request, route)
        declaration = request.declaration
        if request.operation is _HELP:
            on_help = None if declaration is None else declaration.on_help
            return (
                await on_help(route.engine, request) if on_help else build_path_help(route.type, route.table, request)
            )
        if declaration is None:
            raise UnsupportedPath
        # `written` lists the keys that an earlier attempt stored before its node failed to respond.
        handler = declaration.rebuild_response if request.written else declaration.handlers.get(request.operation)
        if handler is None:
            raise UnsupportedOperation(verbs=declaration.verbs)
        if declaration.locate_version is not None or request.operation not in _READ_OPERATIONS:
            handler = apply_preconditions(request, declaration, handler)
        if route.needs_hold_check or declaration.allowed_during_takeover_hold is False:
            handler = self._held_requests.guard_handler(request, route, declaration, handler)
        has_extra_fields = False
        if request.data:
            has_extra_fields = not (
                declaration.accepts_any_fields or request.data.keys() <= declaration.effective_fields
            )
            if has_extra_fields and not declaration.has_plugin_fields:
                reject_misspelled_restrictions(request.data, declaration.fields)
            request.fields = coerce_fields(declaration.fields, request.data, request.fields)
            if request.met_conditions:
                _postpone_limit_after_list_filter(request)
        if request.approval is not None:
            return await self._run_with_approval(request, route)
        response = await self._run_handler(handler, route, request)
        if response is None:
            if request.operation in _READ_OPERATIONS:
                raise NotFound
        else:
            response.mount_type = route.mount.type
            if request.operation in LISTS:
                await self._restrict_listing(request, response)
        if has_extra_fields and not request.uses_all_data:
            return warn_of_ignored_fields(request, declaration, response)
        return response

    async def _restrict_listing(self, request: Request, response: Response) -> None:
        if request.met_conditions:
            await self._authorizers.filter_listing(request, response)
        if response.data is not None:
            _truncate_list_or_raise_not_found(response.data, request.page_limit)

    async def _run_with_approval(self, request: Request, route: Route) -> Response | None:
        """Consume a request's approval and run it. If it has none, store the request and raise _RequestHeld."""
        if (deferral := await self._components.approvals.defer_or_claim(request, route.mount)) is not None:
            raise _RequestHeld(deferral)
        request.approval = None
        return await self._call_engine(request, route)

    def _recheck_route(self, request: Request, route: Route | None) -> Route:
        """Return the route, rechecked for a write, because a write to a replaced mount could be lost.

        Raises NotFound if the mount is gone, and BadRequest if its path table has changed.
        """
        if route is None or route.mount.tainted:
            raise build_no_route_error(request.path)
        if request.operation in _READ_OPERATIONS or not _has_side_effects(request, route):
            return route
        current_route = self._components.router.find(request.path)
        if current_route is route:
            return route
        if current_route is None or current_route.mount.tainted or current_route.mount.accessor != route.mount.accessor:
            raise build_no_route_error(request.path)
        if current_route.table is not route.table:
            raise BadRequest(f"the mount {current_route.mount.path} was modified concurrently; check it and retry")
        return current_route

    def _run_handler(self, handler: Handler, route: Route, request: Request) -> Awaitable[Response | None]:
        declaration = request.declaration
        if declaration is not None and (declaration.where is _ACTIVE or declaration.unauthenticated):
            return self._run_guarded_handler(handler, route, request)
        return handler(route.engine, request)

    async def _run_guarded_handler(self, handler: Handler, route: Route, request: Request) -> Response | None:
        """Run a handler that needs the active node, or a login, which is subject to user lockout."""
        declaration = request.declaration
        if declaration is not None and declaration.where is _ACTIVE:
            # Check explicitly, because a standby blocks only storage writes and would allow other side effects.
            await self._require_active()
        if declaration is None or not declaration.unauthenticated or route.type.get_login_alias is None:
            return await handler(route.engine, request)
        alias = route.type.get_login_alias(request)
        if not alias:
            return await handler(route.engine, request)
        lockout = self._components.lockout
        address = request.remote_address
        is_exempt = route.type.is_exempt_from_lockout
        if is_exempt and lockout.is_locked(route.mount, alias, address) and is_exempt(route.engine, request):
            return await handler(route.engine, request)  # the lockout stays in effect for other credentials
        lockout.check(route.mount, alias, address)
        try:
            response = await handler(route.engine, request)
        except CredentialsInvalid:
            lockout.record_failure(route.mount, alias, address)
            raise
        if is_exempt is None:
            lockout.check(route.mount, alias, address)  # parallel guesses may have locked the user out meanwhile
        lockout.record_success(route.mount, alias, address)
        return response

    # --- token and wrap ------------------------------------------------------------------------------

    async def _postprocess_response(self, request: Request, route: Route, response: Response) -> Response:
        components = self._components
        if not route.type.built_in_mount_only:
            filter_response_headers(response, route)
        if response.login is not None:
            if route.type.create_probe is not None:
                components.connections.get_system(route.mount, "").record_login()
            await self._run_write(request, partial(self._logins.complete_login, request, route, response))
        if response.secret is not None and not response.secret.lease_id:
            raise Internal("an engine returned a secret without a lease")
        has_no_envelope = response.raw is not None or response.stream is not None
        if (request.wrap_ttl or response.wrap_ttl) and response.wrap_info is None and not has_no_envelope:
            if response.auth is None and not _may_create_wrapping_token(request):
                raise PermissionDenied  # otherwise anyone could fill the store with tokens of any TTL
            info = await self._run_write(request, partial(components.wrapping.wrap, request, response))
            return Response(wrap_info=info, warnings=response.warnings)
        return response

    def _run_write[T](self, _request: Request, write: Callable[[], Awaitable[T]], /) -> Awaitable[T]:
        """Run a step that may store data. Non-root namespaces override this to make room at their byte limit."""
        return write()


def _counts_as_token_use(request: Request) -> bool:
    """Return whether a request consumes a use: its path needs a policy, and no earlier attempt has consumed one."""
    return not request.written and (request.declaration is None or request.declaration.needs_policy)


def _may_create_wrapping_token(request: Request) -> bool:
    """Return whether the caller has a token, other than a wrapping token on a path that needs no policy.

    Such a path does not consume the wrapping token, so the recipient of a share link could create any number of others.
    """
    if request.auth is None:
        return False
    needs_policy = request.declaration is None or request.declaration.needs_policy
    return needs_policy or NON_ASSIGNABLE_POLICIES.isdisjoint(request.auth.policies)


def _postpone_limit_after_list_filter(request: Request) -> None:
    """Make `limit` count only visible keys. If hidden keys took up a page, a search with `after` would reveal them."""
    if any(isinstance(condition, ListFilter) for condition in request.met_conditions):
        limit = request.fields.get("limit")
        if isinstance(limit, int) and limit > 0:
            del request.fields["limit"]
            request.page_limit = min(limit, request.page_limit or limit)


def _truncate_list_or_raise_not_found(data: dict[str, Any], limit: int) -> None:
    """Truncate a list to the policy's page limit, as not every path accepts `limit`. Raises NotFound if empty."""
    names = data.get("keys")
    if not names:
        raise NotFound
    if not limit or len(names) <= limit:
        return
    data["keys"] = names[:limit]
    if key_info := data.get("key_info"):
        data["key_info"] = {name: key_info[name] for name in names[:limit] if name in key_info}


async def read_body(request: Request) -> None:
    """Decode the body. It may be large only if the path requires a token and the caller presented a valid one."""
    deferred_body, declaration = request.unread, request.declaration
    if deferred_body is not None:
        if declaration is not None and 0 < declaration.body_bytes_max < len(request.body):
            raise RequestTooLarge(f"the request body exceeds this path's limit of {declaration.body_bytes_max} bytes")
        is_authenticated = request.auth is not None and not (declaration is not None and declaration.unauthenticated)
        media_types = _NO_MEDIA_TYPES if declaration is None else declaration.raw_content_types
        is_raw = bool(media_types) and deferred_body.has_media_type(media_types, is_authenticated=is_authenticated)
        request.data = {} if is_raw else await deferred_body.decode(is_authenticated=is_authenticated)
        request.unread = None


def _supports_head(request: Request) -> bool:
    """Return whether the path supports HEAD. Checked before authentication, as the result is the same for everyone."""
    return request.declaration is not None and _HEAD in request.declaration.handlers


def _has_side_effects(request: Request, route: Route | None) -> bool:
    """Return whether a request may have side effects: a write, or a secret created in an external system.

    Reads that change something are declared with `Where.ACTIVE`.
    """
    declaration = request.declaration
    if request.operation in _READ_OPERATIONS:
        needs_active_node = declaration is not None and declaration.where is _ACTIVE
        return needs_active_node or (route is not None and bool(route.type.secrets))
    return declaration is None or declaration.where is not _ANY


def _needs_postprocessing(request: Request, response: Response) -> bool:
    """Return whether the response still needs a token, a lease check, wrapping or header filtering. Most do not."""
    if response.login is not None or response.secret is not None or response.headers:
        return True
    if response.raw is not None and response.raw.headers:
        return True
    return bool(request.wrap_ttl or response.wrap_ttl)
