"""Inline authentication: a request carries a login in its headers, and runs with the token of that login.

The login and then the request pass through the pipeline as ordinary requests. The token is not stored: only this
process accepts it, and only until the request has been handled.
"""

from typing import Final

from strongroom_client.common import inline_auth
from strongroom_cluster.write_tracker import record_external_call
from strongroom_node.core.mounts.router import Route
from strongroom_node.core.pipeline import EMPTY_SEGMENT_ERROR
from strongroom_node.namespaces.inline_login import PATH_HEADER, build_inline_login
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token import TokenEntry
from strongroom_storage.crypto.entropy import random_uuid

_MFA_HEADER: Final = "X-Vault-MFA"
_MFA_VALIDATE_PATH: Final = "sys/mfa/validate"


class InlineAuthenticator:
    """Handles the requests that have `X-Vault-Inline-Auth-Path`."""

    def __init__(self, namespaces: NamespaceTree) -> None:
        self._namespaces = namespaces
        self._namespace_router = namespaces.router

    async def handle(self, request: Request) -> Response | None:
        """Log in, then handle the request. Raises RequestError, or NotActive if both must run on the active node."""
        # The forwarder reads `request.declaration` to recognize node-local paths, which it must not forward.
        route, request.declaration = self._match(request)
        self._reject_empty_segments(request)
        if route is not None and request.declaration is not None and _issues_token(route, request.declaration):
            raise BadRequest("requests with inline authentication cannot generate tokens")
        try:
            login = build_inline_login(request, random_uuid())
            token, entry = await self._log_in(login, request)
        except RequestError as error:
            error.is_from_inline_login = True
            raise
        headers = request.headers
        with (
            self._namespaces.keep_open(login.resolved_namespace.id) as runtime,
            runtime.components.tokens.accept_inline(token, entry),
        ):
            # `login.headers` lacks the credentials, which neither an audit device nor a plugin may receive.
            request.token, request.inline_entry, request.headers = token, entry, login.headers
            try:
                return await self._namespace_router.handle(request)
            finally:
                request.token, request.inline_entry, request.headers = "", None, headers  # for forwarding

    def is_replayable(self, request: Request) -> bool:
        """Return whether a standby can recover the outcome of a forwarded write whose response was lost.

        The standby does so by finding the request's writes in the Raft log. With inline auth it cannot, because a
        write that it finds could belong to the login.
        """
        return PATH_HEADER not in request.headers and self._namespace_router.is_replayable(request)

    def _reject_empty_segments(self, request: Request) -> None:
        """Reject before the login what the pipeline would reject after it.

        The client follows the redirect to the clean path with the same credentials, which may be valid only once.
        """
        path = self._namespace_router.find_route(request)[1]
        is_allowed = request.declaration is not None and request.declaration.allows_empty_segments
        if ("//" in path or path.startswith("/")) and not is_allowed:
            raise BadRequest(EMPTY_SEGMENT_ERROR)

    async def _log_in(self, login: Request, request: Request) -> tuple[str, TokenEntry]:
        """Run the login, and return its token and the token's entry."""
        route, declaration = self._match(login)
        if route is None or declaration is None or not _may_be_login(route, declaration):
            raise BadRequest(f"{inline_auth.PATH_HEADER} must be the login path of an auth method")
        is_forwarded_anyway = request.declaration is not None and request.declaration.where is Where.ACTIVE
        # Only the active node counts lockout failures, and a user must not get two MFA pushes for one request.
        if not route.type.has_stateless_login or _MFA_HEADER in login.headers or is_forwarded_anyway:
            await self._namespaces.node.require_active()
        response = await self._namespace_router.handle(login)
        if response is None or response.auth is None or login.inline_entry is None:
            raise BadRequest("the inline login did not issue a token; it must complete in one request")
        if not route.type.has_stateless_login:  # an LDAP or RADIUS server may have consumed a one-time password
            record_external_call()
        return response.auth.client_token, login.inline_entry

    def _match(self, request: Request) -> tuple[Route | None, Path | None]:
        route, path = self._namespace_router.find_route(request)
        matched = None if route is None else route.match(path[len(route.mount.path) :], request.operation)
        return route, None if matched is None else matched[0]


def _may_be_login(route: Route, declaration: Path) -> bool:
    """Return whether a path is an auth method's login.

    Any path of an external plugin may be a login, because a plugin reports only which paths are unauthenticated.
    The pipeline later rejects the plugin's other paths, because the inline login has no token.
    """
    if not route.type.is_auth:
        return False
    first_segment = (route.type.login_path or "login").partition("/")[0]
    is_login = declaration.unauthenticated and declaration.pattern.partition("/")[0] == first_segment
    is_external_plugin_path = declaration.resolve_declaration is not None
    return is_login or is_external_plugin_path


def _issues_token(route: Route, declaration: Path) -> bool:
    """Return whether a path is a login or a step of one.

    `auth/token/create` needs no check here, because the inline token is a batch token, which cannot create tokens.
    """
    is_login = route.type.is_auth and declaration.unauthenticated
    return is_login or route.mount.path + declaration.pattern == _MFA_VALIDATE_PATH
