"""Service account tokens, and the objects that exist for the duration of their leases.

The RBAC permissions in Vault's documentation do not allow reading accounts, roles or bindings, so the engine cannot
check who owns an object. It therefore deletes an object only if the name was unused before the lease was created, the
name is still reserved for that lease, and the object still has the UID that the API returned when creating it.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from strongroom_node.engines.kubernetes.engine import (
    ROLES,
    THROTTLED_RETRY_TIMEOUT_SECONDS,
    CallRejected,
    KubernetesSecretsEngine,
    Role,
)
from strongroom_node.engines.kubernetes.objects import (
    NAMESPACE_CHARACTERS_MAX,
    Manifest,
    build_account_path,
    generate_name,
    is_valid_namespace_name,
    plan_objects,
)
from strongroom_node.engines.kubernetes.roles import AUDIENCES_MAX, TOKEN_TTL_SECONDS_MIN
from strongroom_node.sdk import web
from strongroom_node.sdk.connections import OPERATION_CREATE, OPERATION_REVOKE
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest, SystemRejected
from strongroom_node.sdk.fields import Bool, Duration, Name, StringList, Text
from strongroom_node.sdk.intents import Creation
from strongroom_node.sdk.kubernetes.client import KubernetesClient
from strongroom_node.sdk.kubernetes.selector import parse_selector
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.reservations import Reservation, release_reservation
from strongroom_node.sdk.response import Response, Secret

IN_FLIGHT_SECONDS_MAX: Final = THROTTLED_RETRY_TIMEOUT_SECONDS + web.RESPONSE_TIMEOUT_SECONDS + 5.0
"""How long revocation waits for a creation request that may be in flight."""

SECOND_REVOCATION_DELAY_SECONDS: Final = 600.0
"""Delay before revocation runs again, in case a stalled node sends its creation request after the first revocation."""

_NOT_FOUND: Final = 404
_CONFLICT: Final = 409


async def _issue_token(engine: KubernetesSecretsEngine, request: Request) -> Response | None:
    """Issue a token of the role's service account, or of a new one."""
    role = ROLES.find(engine, request)
    if role is None:
        raise BadRequest(f"role '{ROLES.key(request)}' does not exist")
    is_cluster_wide = request.get("cluster_role_binding", False)
    if is_cluster_wide and role.kubernetes_role_type == "Role":
        raise BadRequest("a ClusterRoleBinding cannot ref a Role")
    secret = Secret(
        TOKEN.name, ttl=request.get("ttl") or role.token_default_ttl, max_ttl=role.token_max_ttl, renewable=False
    )
    # The intent is a write-ahead record, from which the objects are revoked if no lease is issued.
    intent = engine.system.prepare_intent(
        request, secret, wait_seconds=IN_FLIGHT_SECONDS_MAX, second_revocation_seconds=SECOND_REVOCATION_DELAY_SECONDS
    )
    if intent.ttl < TOKEN_TTL_SECONDS_MIN:
        raise BadRequest(f"Kubernetes requires a token TTL of at least 10 minutes, but the TTL is {intent.ttl:.0f} s")
    client = engine.build_client()
    engine.system.get_health_tracker().require_reachable()
    namespace = await _select_namespace(engine, client, role, request.get("kubernetes_namespace", ""))
    display_name = "" if request.auth is None else request.auth.display_name
    name = role.service_account_name or generate_name(role, display_name, engine.system.now())
    manifests = (
        [] if role.service_account_name else plan_objects(role, namespace, name, is_cluster_wide=is_cluster_wide)
    )
    reservation = Reservation(intent.lease_id, [manifest.path for manifest in manifests])
    uids: dict[str, str] = {}
    secret.internal = {"uids": {}, **reservation.encode()}
    spec = {"expirationSeconds": int(intent.ttl), "audiences": request.get("audiences") or role.token_default_audiences}
    request_token = partial(_request_token, engine, client, build_account_path(namespace, name), spec)
    if manifests:
        await _require_unused_names(engine, client, manifests)
        undo, on_begin = partial(_delete_objects, engine, reservation, uids), partial(reservation.acquire, engine)
        async with Creation(intent, undo=undo, on_begin=on_begin, on_drop=reservation.release) as creation:
            for manifest in manifests:
                uids[manifest.path] = await creation.send(
                    partial(_create_object, engine, client, manifest, reservation)
                )
            token, token_ttl = await creation.send(request_token)
        secret.internal["uids"] = uids
    else:
        token, token_ttl = await request_token()
    if token_ttl < int(intent.ttl):
        intent.shorten(token_ttl, "the Kubernetes API limits the lifetime of tokens")
    return await intent.issue_lease(
        {"service_account_namespace": namespace, "service_account_name": name, "service_account_token": token}
    )


async def _select_namespace(engine: KubernetesSecretsEngine, client: KubernetesClient, role: Role, name: str) -> str:
    """Return the requested namespace, or the role's only one. Raises BadRequest if the role does not allow it."""
    allowed, selector = role.allowed_kubernetes_namespaces, role.allowed_kubernetes_namespace_selector
    if not name:
        if len(allowed) != 1 or "*" in allowed or selector:
            raise BadRequest("'kubernetes_namespace' is required unless the role has a single namespace specified")
        return allowed[0]
    if not is_valid_namespace_name(name):
        raise BadRequest("kubernetes_namespace is not a valid namespace name")
    if name in allowed or "*" in allowed:
        return name
    if selector:
        try:
            namespace = await engine.call(client, "lookup", "GET", f"/api/v1/namespaces/{name}")
            if parse_selector(selector).matches(namespace.get("metadata", {}).get("labels", {})):
                return name
        except CallRejected as error:
            if error.status != _NOT_FOUND:
                raise
    raise BadRequest(
        f"kubernetes_namespace '{name}' is not present in role's allowed_kubernetes_namespaces or does not match "
        "role's label selector allowed_kubernetes_namespace_selector"
    )


async def _require_unused_names(
    engine: KubernetesSecretsEngine, client: KubernetesClient, manifests: Sequence[Manifest]
) -> None:
    """Raise BadRequest if a dry run finds that an object already exists.

    Otherwise, if the creation were interrupted, its revocation would delete that existing object.
    """
    for manifest in manifests:
        try:
            await engine.call(client, "lookup", "POST", f"{manifest.collection}?dryRun=All", manifest.body)
        except CallRejected as error:  # other errors may only mean that an earlier dry run created no object
            if error.status == _CONFLICT:
                raise BadRequest(f"{error}; add (random 10) or (uuid) to name_template") from None


async def _create_object(
    engine: KubernetesSecretsEngine, client: KubernetesClient, manifest: Manifest, reservation: Reservation
) -> str:
    """Create an object and return its UID."""
    try:
        created = await engine.call(client, OPERATION_CREATE, "POST", manifest.collection, manifest.body)
    except CallRejected as error:
        if error.status == _CONFLICT:
            await reservation.release_name(engine, manifest.path)
        raise
    return str(created.get("metadata", {}).get("uid", ""))


async def _request_token(
    engine: KubernetesSecretsEngine, client: KubernetesClient, account_path: str, spec: dict[str, Any]
) -> tuple[str, int]:
    """Return a new token and its lifetime in seconds, which the API may have shortened."""
    body = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}
    response = await engine.call(client, OPERATION_CREATE, "POST", f"{account_path}/token", body)
    try:
        return response["status"]["token"], int(response["spec"]["expirationSeconds"])
    except KeyError, TypeError, ValueError:
        raise SystemRejected("the Kubernetes API returned no token") from None


async def _delete_objects(engine: KubernetesSecretsEngine, reservation: Reservation, uids: Mapping[str, str]) -> None:
    """Delete a lease's objects, and continue if the API rejects a deletion. Raises BadRequest with all rejections.

    The binding is deleted first, because the API accepts the token of a deleted account for ten more seconds.
    """
    errors: list[str] = []
    for path in reversed(reservation.names):
        if reservation.holds(engine, path):
            options = {"preconditions": {"uid": uids[path]}} if uids.get(path) else None
            try:
                await engine.call(engine.build_client(), OPERATION_REVOKE, "DELETE", path, options)
            except CallRejected as error:
                if error.status not in {_NOT_FOUND, _CONFLICT}:  # a conflict means that the UID differs
                    errors += error.messages
    if errors:
        raise BadRequest("; ".join(errors))


async def _revoke_lease(engine: KubernetesSecretsEngine, request: Request) -> Response | None:
    await _delete_objects(engine, Reservation.decode(request.secret_data), request.secret_data["uids"])
    return None


TOKEN: Final = SecretType("kube_token", _revoke_lease, drop=release_reservation, account_field="reserved")

PATHS = (
    Path(
        "creds/{name}",
        fields={
            "name": Name("Name of the role.", values_from="roles"),
            "kubernetes_namespace": Text(
                "Namespace of the service account. Default: the role's only namespace.",
                max_length=NAMESPACE_CHARACTERS_MAX,
            ),
            "cluster_role_binding": Bool("Whether to grant a ClusterRole in all namespaces, instead of in one."),
            "ttl": Duration("TTL of the token; at least 10 minutes."),
            "audiences": StringList("Audiences of the token.", max_items=AUDIENCES_MAX),
        },
        update=_issue_token,
        where=Where.ACTIVE,
        issues_own_credentials=True,
        response_fields={
            "service_account_name": Text("Name of the service account."),
            "service_account_namespace": Text("Namespace of the service account."),
            "service_account_token": Text("Token of the service account.", secret=True),
        },
        write_exposure=Exposure.ACCESS_TOKEN,
        help="Issue a service account token.",
        title="Generate a token",
    ),
)
