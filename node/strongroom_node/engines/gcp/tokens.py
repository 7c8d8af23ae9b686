"""Access tokens of rolesets and static accounts. GCP cannot revoke or extend them, so they have no lease."""

from functools import partial

from strongroom_node.engines.gcp.engine import GCPSecretsEngine
from strongroom_node.engines.gcp.fields import require_account
from strongroom_node.engines.gcp.records import ACCESS_TOKEN, ROLESETS, STATIC_ACCOUNTS, ManagedAccount
from strongroom_node.sdk.errors import Internal
from strongroom_node.sdk.fields import Int, Text, UnixTime
from strongroom_node.sdk.path import Exposure, Handler, Path, Where
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response


def build_token_response(token: str, expires_at: float, now: float) -> Response:
    """Build the response with a token. Times are in Unix seconds."""
    return Response(data={"token": token, "token_ttl": int(expires_at - now), "expires_at_seconds": int(expires_at)})


def declare_token_path(pattern: str, prefix: str, handler: Handler) -> Path:
    """Declare a path that issues tokens for the records listed at `prefix`."""
    return Path(
        pattern,
        fields={"name": Text(f"Name of the {prefix.replace('-', ' ')}.", values_from=prefix)},
        read=handler,
        update=handler,
        where=Where.ACTIVE,
        side_effects=True,
        issues_own_credentials=True,
        response_fields={
            "token": Text("OAuth access token.", secret=True),
            "token_ttl": Int("Remaining lifetime of the token, in seconds."),
            "expires_at_seconds": UnixTime("Expiry of the token."),
        },
        read_exposure=Exposure.ACCESS_TOKEN,
        write_exposure=Exposure.ACCESS_TOKEN,
        help="Generate an OAuth access token.",
        title="Generate an access token",
        ui_shown_if=() if prefix == "impersonated-account" else ({"secret_type": (ACCESS_TOKEN,)},),
        ui_hidden=not pattern.startswith(prefix),
    )


async def _issue_token(records: Records[ManagedAccount], engine: GCPSecretsEngine, request: Request) -> Response | None:
    account = require_account(records, engine, request, ACCESS_TOKEN)
    if account.token_key is None:
        raise Internal("no service account key is stored for generating access tokens: call rotate-key")
    fetch = partial(engine.gcp.fetch_access_token, account.token_key, account.token_scopes)
    with engine.track_request("login"):
        token = await engine.retry_while_propagating(
            account, fetch, is_pending=lambda error: error.code == "invalid_grant"
        )
    now = engine.system.now()
    return build_token_response(token.value, now + token.expires_in, now)


PATHS = (
    declare_token_path("roleset/{name}/token", "roleset", partial(_issue_token, ROLESETS)),
    declare_token_path("token/{name}", "roleset", partial(_issue_token, ROLESETS)),
    declare_token_path("static-account/{name}/token", "static-account", partial(_issue_token, STATIC_ACCOUNTS)),
)
