"""Call the Kubernetes API: review tokens, and read namespaces and service accounts."""

from dataclasses import replace
from functools import partial
from typing import Final

import msgspec

from strongroom_node.auth.kubernetes.account import ServiceAccount
from strongroom_node.auth.kubernetes.engine import Config
from strongroom_node.sdk import web
from strongroom_node.sdk.diagnosis.notes import note_failure, suggest_connection_remedy
from strongroom_node.sdk.errors import PermissionDenied, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.kubernetes.client import KubernetesClient, create_client
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.web.status import require_available

_CALLER_TOKEN_SOURCE: Final = "the login JWT"
_ALIAS_ANNOTATION_PREFIX: Final = "vault.hashicorp.com/alias-metadata-"


def build_client(
    config: Config, caller_token: str, namespace: Namespace, web_client: web.WebClient
) -> KubernetesClient:
    """Return an API client. It uses the caller's token if neither the configuration nor the pod provides one.

    Only a mount of the root namespace gets the pod's credentials, because a tenant could otherwise configure its own
    host and receive the pod's token.
    """
    may_use_pod_credentials = config.allow_local_ca_jwt and namespace.is_root
    client = create_client(
        config.host,
        config.ca_cert,
        config.token_reviewer_jwt,
        token_field="token_reviewer_jwt",
        may_use_pod_credentials=may_use_pod_credentials,
    )
    # The auth method's only POST is the TokenReview, which changes nothing.
    client = replace(client, send_request=partial(web_client.send_request, is_idempotent=True))
    return client if client.bearer else replace(client, bearer=caller_token, bearer_source=_CALLER_TOKEN_SOURCE)


async def _call(client: KubernetesClient, method: str, path: str, permission: str, body: bytes | None = None) -> bytes:
    """Return the body of a successful response. `permission` is the RBAC verb and resource that the call needs.

    Raises SystemUnreachable, UpstreamFailed, or PermissionDenied if the API rejects the caller's own token.
    """
    response = await _send(client, method, path, body)
    uses_caller_token = client.bearer_source == _CALLER_TOKEN_SOURCE
    if response.status == 401:
        note_failure(
            f"The Kubernetes API rejected {client.bearer_source}.",
            "Enter a current token of a service account in this cluster as the reviewer token (token_reviewer_jwt).",
        )
        raise (
            PermissionDenied
            if uses_caller_token
            else UpstreamFailed(f"the Kubernetes API rejected {client.bearer_source}")
        )
    if response.status == 403:
        message = f"the Kubernetes API denied {permission} to {client.bearer_source}"
        note_failure(
            f"The Kubernetes API denied {permission} to {client.bearer_source}.",
            f"Grant {permission} to that token's service account with a ClusterRoleBinding.",
        )
        raise PermissionDenied(message) if uses_caller_token else UpstreamFailed(message)
    if response.status not in {200, 201}:
        raise UpstreamFailed(f"the Kubernetes API returned status {response.status}")
    return response.body


async def _send(client: KubernetesClient, method: str, path: str, body: bytes | None = None) -> web.WebResponse:
    try:
        response = await client.send(method, path, body)
    except web.WebRequestFailed as error:
        remedy = suggest_connection_remedy(str(error), "kubernetes_host", "kubernetes_ca_cert")
        note_failure(f"The Kubernetes API is unreachable: {error}.", remedy)
        raise SystemUnreachable(f"the Kubernetes API is unreachable: {error}") from error
    require_available(response, system="the Kubernetes API")
    return response


class _User(msgspec.Struct):
    username: str = ""
    uid: str = ""


class _Status(msgspec.Struct):
    authenticated: bool = False
    user: _User = msgspec.field(default_factory=_User)
    audiences: tuple[str, ...] = ()


class _Review(msgspec.Struct):
    status: _Status


async def request_review(client: KubernetesClient, token: str, audiences: tuple[str, ...]) -> bytes:
    """Send a TokenReview, and return the body of its response. Raises what `_call` raises."""
    review_request = {
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenReview",
        "spec": {"token": token, "audiences": audiences},
    }
    path, permission = "/apis/authentication.k8s.io/v1/tokenreviews", "`create` on tokenreviews"
    return await _call(client, "POST", path, permission, msgspec.json.encode(review_request))


async def review_token(client: KubernetesClient, token: str, account: ServiceAccount, audience: str) -> None:
    """Verify with a TokenReview that the token is valid and belongs to the account. Raise PermissionDenied if not.

    The returned audiences are checked too: an API server without audience support returns none, and would accept tokens
    intended for other services.
    """
    audiences = (audience,) if audience else account.audiences
    body = await request_review(client, token, audiences)
    status = _decode_response(body, _Review).status
    expected = _User(f"system:serviceaccount:{account.namespace}:{account.name}", account.uid)
    if not status.authenticated or status.user != expected:
        note_failure(
            "The Kubernetes API does not accept the token: it is from another cluster, or its account or pod is gone.",
            "Create a new token in the cluster at kubernetes_host. Each cluster needs a mount of its own.",
        )
        raise PermissionDenied
    if audiences and not set(audiences).intersection(status.audiences):
        raise PermissionDenied


class _Metadata(msgspec.Struct):
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}
    uid: str = ""


class _Resource(msgspec.Struct):
    metadata: _Metadata


async def fetch_namespace_labels(client: KubernetesClient, namespace: str) -> dict[str, str]:
    """Return the labels of a namespace. The caller must have validated its name."""
    body = await _call(client, "GET", f"/api/v1/namespaces/{namespace}", "`get` on namespaces")
    return _decode_response(body, _Resource).metadata.labels


async def fetch_alias_metadata(client: KubernetesClient, account: ServiceAccount) -> dict[str, str]:
    """Return the account's annotations that are meant for its alias, without their prefix."""
    path = f"/api/v1/namespaces/{account.namespace}/serviceaccounts/{account.name}"
    metadata = _decode_response(await _call(client, "GET", path, "`get` on serviceaccounts"), _Resource).metadata
    if metadata.uid != account.uid:  # recreated under the same name, while the API still accepts the old token
        raise PermissionDenied
    annotations = metadata.annotations.items()
    return {
        key.removeprefix(_ALIAS_ANNOTATION_PREFIX): value
        for key, value in annotations
        if key.startswith(_ALIAS_ANNOTATION_PREFIX)
    }


async def service_account_exists(client: KubernetesClient, namespace: str, name: str, uid: str) -> bool | None:
    """Return whether the account exists with this UID, or None if the API denies access to service accounts.

    The caller must have validated the names.
    """
    response = await _send(client, "GET", f"/api/v1/namespaces/{namespace}/serviceaccounts/{name}")
    if response.status in {401, 403}:
        return None
    if response.status == 404:
        return False
    if response.status != 200:
        raise UpstreamFailed(f"the Kubernetes API returned status {response.status}")
    return _decode_response(response.body, _Resource).metadata.uid == uid


def _decode_response[T](body: bytes, response_type: type[T]) -> T:
    try:
        return msgspec.json.decode(body, type=response_type)
    except JSON_ERRORS:
        raise UpstreamFailed("the Kubernetes API returned an unexpected response") from None
