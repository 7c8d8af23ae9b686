"""Kubernetes login and token renewal."""

import asyncio
from collections.abc import Mapping
from typing import Final

import structlog

from strongroom_node.auth.kubernetes.account import ServiceAccount, revalidate_token, validate_token
from strongroom_node.auth.kubernetes.cluster import (
    build_client,
    fetch_alias_metadata,
    fetch_namespace_labels,
    review_token,
    service_account_exists,
)
from strongroom_node.auth.kubernetes.engine import ALIAS_SOURCE_NAME, CONFIG, ROLES, KubernetesEngine, Role
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.kubernetes.client import KubernetesClient
from strongroom_node.sdk.kubernetes.selector import parse_selector
from strongroom_node.sdk.login import Login, Renewal, require_unchanged
from strongroom_node.sdk.parsing.globs import matches_any
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

RENEWAL_CHECK_TIMEOUT_SECONDS: Final = 3.0
"""Timeout for verifying the service account in a renewal. It is short, because the renewal succeeds on a timeout."""
_JWT_KEY = "jwt"
_log = structlog.get_logger("kubernetes")


async def login(engine: KubernetesEngine, request: Request) -> Response | None:
    """Validate the token locally, then with a TokenReview, so that an invalid token rarely costs an API call."""
    name, token = _require_field(request, "role"), _require_field(request, "jwt").strip()
    role = engine.get_role(name)
    if role is None:
        raise BadRequest(f'invalid role name "{name[:64]}"')
    if not role.token.allows_address(request.remote_address):
        raise PermissionDenied
    config = engine.get_config()
    if config is None:
        raise BadRequest("could not load backend configuration: the auth method is not configured")
    account = validate_token(token, role, config, engine.system.now())
    client = build_client(config, token, engine.system.namespace, engine.web_client)
    await review_token(client, token, account, role.audience)
    if not await _is_namespace_allowed(client, account, role):
        raise PermissionDenied("namespace not authorized")
    annotations = await fetch_alias_metadata(client, account) if config.use_annotations else {}
    require_unchanged((role, config), (engine.get_role(name), engine.get_config()))
    return Response(login=_build_login(name, role, account, token, annotations))


def resolve_login_role(_engine: KubernetesEngine, request: Request) -> str:
    """Return the name of the requested role."""
    return str(request.get("role", "")).lower()


def _require_field(request: Request, name: str) -> str:
    value = str(request.get(name, ""))
    if not value:
        raise BadRequest(f"missing {name}")
    return value


async def _is_namespace_allowed(client: KubernetesClient, account: ServiceAccount, role: Role) -> bool:
    """Return whether the role allows the account's namespace, by name or by label selector."""
    if matches_any(account.namespace, role.namespaces):
        return True
    return parse_selector(role.namespace_selector).matches(await fetch_namespace_labels(client, account.namespace))


def _build_login(role_name: str, role: Role, account: ServiceAccount, token: str, annotations: dict[str, str]) -> Login:
    metadata = {
        "service_account_uid": account.uid,
        "service_account_name": account.name,
        "service_account_namespace": account.namespace,
        "service_account_secret_name": account.secret_name,
    }
    if reserved := sorted(metadata.keys() & annotations.keys()):  # policy templates trust these keys
        raise BadRequest(f"the service account's annotations set reserved alias metadata: {', '.join(reserved)}")
    return Login(
        alias=f"{account.namespace}/{account.name}" if role.alias_source == ALIAS_SOURCE_NAME else account.uid,
        alias_metadata=annotations | metadata,
        display_name=f"{account.namespace}-{account.name}",
        metadata={**metadata, "role": role_name},
        internal={"role": role_name, _JWT_KEY: token},  # a renewal uses the JWT to verify the account
        token=role.token,
        records=(CONFIG.prefix, ROLES.prefix + role_name.lower()),  # storage keys of the config and the role
    )


async def renew(engine: KubernetesEngine, request: Request) -> Response | None:
    """Renew a token with the role's current TTLs, unless its service account is known to be deleted.

    An outage of the API server must not expire the tokens and leases of running pods.
    Raises BadRequest if the role was deleted, and PermissionDenied if the service account was deleted.
    """
    role = engine.get_role(str(request.secret_data.get("role", "")))
    if role is None or request.auth is None:
        raise BadRequest("failed to renew entry: the role no longer exists")
    config = engine.get_config()
    if config is None:
        raise BadRequest("could not load backend configuration: the auth method is not configured")
    token = str(request.secret_data.get(_JWT_KEY, ""))
    try:
        async with asyncio.timeout(RENEWAL_CHECK_TIMEOUT_SECONDS):
            await _verify_account(
                build_client(config, token, engine.system.namespace, engine.web_client),
                request.auth.meta,
                role,
                token,
                engine.system.now(),
            )
    except (SystemUnreachable, UpstreamFailed, TimeoutError) as error:
        reason = "the Kubernetes API timed out" if isinstance(error, TimeoutError) else error.messages[0]
        _log.warning("token renewed without verifying its service account", mount=engine.mount.path, reason=reason)
    return Response(login=Renewal(token=role.token))


async def _verify_account(
    client: KubernetesClient, meta: Mapping[str, str], role: Role, token: str, now: float
) -> None:
    """Raise PermissionDenied if the cluster shows that the login's service account was deleted."""
    namespace, name, uid = (meta.get(f"service_account_{part}", "") for part in ("namespace", "name", "uid"))
    exists = await service_account_exists(client, namespace, name, uid)
    if exists is False:
        raise PermissionDenied("the service account no longer exists")
    if exists is None and token and (account := revalidate_token(token, now)) is not None:
        await review_token(client, token, account, role.audience)


PATHS = (
    Path(
        "login",
        fields={
            "role": Text("Name of the role to log in with.", required=True),
            "jwt": Text("The service account's token.", required=True, secret=True),
        },
        update=login,
        unauthenticated=True,
        help="Log in with the token of a service account.",
    ),
)
