"""JWT login and token renewal."""

from strongroom_node.auth.jwt import claims
from strongroom_node.auth.jwt.engine import JWTEngine
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.jwt.claims import ExpectedClaims
from strongroom_node.sdk.login import Renewal
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response


async def login(engine: JWTEngine, request: Request) -> Response | None:
    """Verify the JWT's signature with the issuer's keys, then validate its claims against the role."""
    issuer = engine.require_issuer()
    name, role = engine.require_login_role(request)
    if role.role_type == "oidc":
        raise BadRequest("role with oidc role_type is not allowed")
    token = str(request.get("jwt", "")).strip()
    if not token:
        raise BadRequest("missing token")
    if not role.token.allows_address(request.remote_address):
        raise PermissionDenied
    verified_claims = await issuer.verify_token(token)
    expected = ExpectedClaims(issuer.config.bound_issuer, role.bound_subject, role.bound_audiences)
    claims.validate_claims(verified_claims, expected, role, engine.system.now())
    access_token = request.get("distributed_claim_access_token", "").strip()
    extended_claims = await issuer.extend_claims(verified_claims, role, access_token, is_caller_supplied=True)
    engine.require_unchanged(issuer, name, role)
    return Response(login=claims.build_login(extended_claims, name, role, issuer.config.provider))


async def renew(engine: JWTEngine, request: Request) -> Response | None:
    """Renew a token with the role's current TTLs. Raise BadRequest if the role no longer exists."""
    token = request.auth
    role = None if token is None else engine.get_role(token.meta.get("role", ""))
    if token is None or role is None:
        raise BadRequest("failed to renew entry: the role no longer exists")
    return Response(login=Renewal(token=role.token))


PATHS = (
    Path(
        "login",
        fields={
            "jwt": Text("The signed JWT.", secret=True),
            "distributed_claim_access_token": Text(
                "Access token for the user's groups in Microsoft Graph.", secret=True
            ),
            "role": Text("Role to log in with. Default: the mount's default_role."),
        },
        update=login,
        unauthenticated=True,
        help="Log in with a JWT.",
    ),
)
