"""`sys/test-login`: run a login for an operator, and report its result or the reason for its failure.

See docs/design/access.md#test-logins.

The login passes through the pipeline as an inline login, so it is audited, rate-limited and counted toward lockouts,
and its token is never stored.
"""

from typing import TYPE_CHECKING, Any, Final

from strongroom_node.core.authorizer import Authorizer, Parameters
from strongroom_node.core.components import Components
from strongroom_node.core.mounts.router import Route
from strongroom_node.namespaces.inline_login import PATH_CHARACTERS_MAX, is_clean_path
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.diagnosis.notes import Diagnosis, collect_diagnosis
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, RequestError
from strongroom_node.sdk.fields import Bool, Int, Map, StringList, Text
from strongroom_node.sdk.login import Login
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Auth, Response
from strongroom_node.sdk.token import TokenEntry

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

PATHS_MAX: Final = 32
"""Maximum number of paths whose capabilities are reported. A policy that a guide writes has at most four."""

_DENIED_MESSAGE: Final = (
    "permission denied: a test login needs the path of an enabled auth method, and update on its config"
)


async def run_test_login(engine: SystemEngine, request: Request) -> Response:
    """Run the login that the request describes. A failed login is a successful test, with `succeeded` false."""
    login_request = _build_login_request(request)
    caller = await engine.components.authorizers.load(request)
    route = caller.find_route(login_request.path)
    if route is None or not route.mount.is_auth or not await _may_configure(caller, route, request):
        request.is_allowed = False
        raise PermissionDenied(_DENIED_MESSAGE)
    matched = route.match(login_request.path.removeprefix(route.mount.path), login_request.operation)
    if matched is None or not matched[0].unauthenticated:
        raise BadRequest(f"path must be a login path of {route.mount.path}")
    with collect_diagnosis() as diagnosis:
        try:
            response = await engine.pipeline.handle(login_request, route)
        except RequestError as error:
            return Response(data=_describe_failure(error, diagnosis))
    entry = login_request.inline_entry
    if response is None or response.auth is None or not isinstance(response.login, Login) or entry is None:
        raise BadRequest("this request does not complete a login; test the last step of the login")
    return Response(
        data={
            "succeeded": True,
            "claims": diagnosis.claims,
            **_describe_identity(response.login, response.auth),
            "capabilities": await _list_capabilities(engine.components, entry, response.auth, request.get("paths", [])),
        }
    )


def _build_login_request(request: Request) -> Request:
    """Build a request that has the caller's address and certificate, but neither its token nor its headers."""
    path = request.get("path", "").removeprefix("/")
    if not is_clean_path(path):
        raise BadRequest("path must be a login path, such as auth/ldap/login/NAME")
    return Request(
        Operation(request.get("operation")),
        path,
        request.get("data", {}),
        id=f"{request.id}-login",  # links the two requests in the audit log
        remote_address=request.remote_address,
        remote_port=request.remote_port,
        namespace=request.namespace,
        resolved_namespace=request.resolved_namespace,
        client_certificate=request.client_certificate,
        client_chain=request.client_chain,
        is_inline_login=True,
    )


async def _may_configure(caller: Authorizer, route: Route, request: Request) -> bool:
    """Return whether the caller could write any configuration of a mount or, if it has none, tune the mount."""
    has_config = route.match("config", Operation.UPDATE) is not None
    path = f"{route.mount.path}config" if has_config else f"sys/{route.mount.path}tune"
    decision = await caller.load_decision(Operation.UPDATE, path, Parameters.UNKNOWN)
    return decision.is_allowed_with(request.met_conditions)


def _describe_failure(error: RequestError, diagnosis: Diagnosis) -> dict[str, Any]:
    message = "\n".join(error.messages)
    return {
        "succeeded": False,
        "error": message,
        "reason": diagnosis.reason or message,
        "remedy": diagnosis.remedy,
        "claims": diagnosis.claims,
    }


def _describe_identity(login: Login, auth: Auth) -> dict[str, Any]:
    return {
        "alias": login.alias,
        "display_name": login.display_name,
        "entity_id": auth.entity_id,
        "groups": login.groups or [],
        "policies": auth.policies,
        "ttl": int(auth.lease_duration),
    }


async def _list_capabilities(
    components: Components, entry: TokenEntry, auth: Auth, paths: list[str]
) -> dict[str, list[str]]:
    authorizer = await components.authorizers.load_for_token(entry, tuple(auth.identity_policies))
    capabilities = {}
    async for path in iter_time_sliced(paths):
        await authorizer.compile_rules(Operation.HELP, path)
        capabilities[path] = authorizer.list_capabilities(path)
    return capabilities


PATHS = allow_in_namespaces(
    Path(
        "test-login",
        fields={
            "path": Text(
                "Path of the login, such as auth/ldap/login/NAME.", required=True, max_length=PATH_CHARACTERS_MAX
            ),
            "operation": Text(
                "Operation of the login: read for an OIDC callback.", default="update", choices=("update", "read")
            ),
            "data": Map("Fields of the login, such as its password.", secret=True),
            "paths": StringList("Paths on which to report the login's capabilities.", max_items=PATHS_MAX),
        },
        response_fields={
            "succeeded": Bool("Whether the login would have issued a token."),
            "error": Text("The error that the client of this login gets."),
            "reason": Text("Why the login failed."),
            "remedy": Text("What to change, if that is known."),
            "claims": Map("What the credential or the directory says about the user."),
            "alias": Text("Name of the entity alias."),
            "display_name": Text("Name of the user or service account."),
            "entity_id": Text("ID of the entity."),
            "groups": StringList("Groups that the auth method reported."),
            "policies": StringList("Policies of the token and of its entity."),
            "ttl": Int("TTL of the token, in seconds."),
            "capabilities": Map("Capabilities on each of the paths."),
        },
        update=run_test_login,
        where=Where.ACTIVE,  # only the active node counts failed logins
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Test a login without issuing a token, and report why it fails.",
    ),
)
