"""A kubernetes mount: its stored records, and its calls to the Kubernetes API."""

import asyncio
import os
from dataclasses import replace
from typing import Any, Final

import msgspec

from strongroom_node.sdk import web
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable, UpstreamFailed
from strongroom_node.sdk.kubernetes.client import KubernetesClient, build_base_url, create_client, is_pod_ca
from strongroom_node.sdk.records import ROLES_MAX, Records
from strongroom_node.sdk.web.status import is_throttling_status, parse_retry_after, require_available

HOST_VARIABLES: Final = ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT_HTTPS")
"""The environment variables in which Kubernetes gives a pod the API's address."""

MESSAGE_CHARACTERS_MAX: Final = 1024

THROTTLED_RETRIES_MAX: Final = 10
"""Maximum retries of a request that the API throttles with a 429, as in Kubernetes' Go client."""
THROTTLED_RETRY_TIMEOUT_SECONDS: Final = 5.0
"""How long a throttled call is retried.

Issuing a token takes up to four calls. They must complete within 60 s, after which the unfinished lease is revoked.
"""


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The connection to the API. Empty fields default to the values of this node's pod.

    `jwt_host` is the value of `kubernetes_host` for which `service_account_jwt` was provided.
    """

    kubernetes_host: str = ""
    kubernetes_ca_cert: str = ""
    service_account_jwt: str = ""
    disable_local_ca_jwt: bool = False
    jwt_host: str = ""

    def __repr__(self) -> str:
        """Omit the token."""
        return f"<Config {self.kubernetes_host}>"


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A role, whose attributes are named like its request fields. `rules` is `generated_role_rules` after parsing."""

    name: str = ""
    allowed_kubernetes_namespaces: tuple[str, ...] = ()
    allowed_kubernetes_namespace_selector: str = ""
    token_default_ttl: float = 0.0
    token_max_ttl: float = 0.0
    token_default_audiences: tuple[str, ...] = ()
    service_account_name: str = ""
    kubernetes_role_name: str = ""
    kubernetes_role_type: str = "Role"
    generated_role_rules: str = ""
    rules: tuple[dict[str, list[str]], ...] = ()
    name_template: str = ""
    extra_labels: dict[str, str] = {}
    extra_annotations: dict[str, str] = {}


CONFIG: Final = Records("config", Config)
ROLES: Final = Records("role/", Role, count_max=ROLES_MAX)


class CallRejected(BadRequest):
    """The API rejected a request with the HTTP status `status`, so the request had no effect."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"the Kubernetes API rejected the request: {message}")
        self.status = status


class KubernetesSecretsEngine(Engine):
    """A kubernetes mount, and its connections to the API."""

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self._web = web.WebClient()

    async def close(self) -> None:
        """Close the connections."""
        await self._web.close()

    def find_pod_host(self) -> str:
        """Return the API's URL from the pod's environment. Raises BadRequest if the mount cannot use it."""
        self.system.require_host_identity("set kubernetes_host")
        if missing := [name for name in HOST_VARIABLES if not os.environ.get(name)]:
            raise BadRequest(f"Missing environment variables: {', '.join(missing)}")
        host, port = (os.environ[name] for name in HOST_VARIABLES)
        return f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"

    def build_client(self) -> KubernetesClient:
        """Return a client for the calls of one request. Raises BadRequest if the configuration is incomplete."""
        config = CONFIG.get(self.view)
        if config is None:
            raise BadRequest(f"could not load backend configuration: write {self.mount.path}config first")
        if not config.service_account_jwt:
            self.system.require_host_identity("set service_account_jwt")
        elif _normalize_host(config.jwt_host) != _normalize_host(config.kubernetes_host):
            raise BadRequest(
                "kubernetes_host has changed: write service_account_jwt again, "
                "because the stored JWT is never sent to a different host"
            )
        try:
            client = create_client(
                config.kubernetes_host or self.find_pod_host(),
                config.kubernetes_ca_cert,
                config.service_account_jwt,
                token_field="service_account_jwt",
                may_use_pod_credentials=not config.disable_local_ca_jwt and self.system.namespace.is_root,
            )
        except UpstreamFailed as error:
            raise BadRequest(*error.messages) from None
        if not client.bearer:
            raise BadRequest(
                "service_account_jwt is not set, and no local service account token is available to this mount"
            )
        sends_pod_token_to_custom_host = bool(config.kubernetes_host) and not config.service_account_jwt
        if sends_pod_token_to_custom_host and not (client.tls and is_pod_ca(config.kubernetes_ca_cert)):
            raise BadRequest(
                "the pod's token is sent only to its own cluster: use https with its CA, or set service_account_jwt"
            )
        return replace(client, send_request=self._web.send_request)

    async def call(self, client: KubernetesClient, operation: str, method: str, path: str, body: Any = None) -> Any:
        """Send one request and return the decoded object. `operation` labels the metrics.

        Raises CallRejected, SystemRejected for wrong settings, and SystemUnreachable.
        """
        with self.system.get_health_tracker().track_call(operation):
            try:
                response = await _send_with_retries(
                    client, method, path, None if body is None else msgspec.json.encode(body)
                )
            except web.WebRequestFailed as error:
                raise SystemUnreachable(f"{client.base_url}: {error}") from None
            return _decode_response(client, response)


async def _send_with_retries(client: KubernetesClient, method: str, path: str, body: bytes | None) -> web.WebResponse:
    """Send a request, and repeat it after a 429 with `Retry-After`, which shows that it had no effect."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + THROTTLED_RETRY_TIMEOUT_SECONDS
    for _ in range(THROTTLED_RETRIES_MAX):
        response = await client.send(method, path, body)
        delay = parse_retry_after(response.headers) if is_throttling_status(response.status) else None
        if delay is None or loop.time() + delay > deadline:
            return response
        await asyncio.sleep(delay)
    return await client.send(method, path, body)


def _normalize_host(host: str) -> str:
    return host and build_base_url(host)


def _decode_response(client: KubernetesClient, response: web.WebResponse) -> dict[str, Any]:
    try:
        body = response.json()
    except web.WebRequestFailed:
        body = None
    is_from_api = isinstance(body, dict) and "kind" in body
    message = str(body.get("message", ""))[:MESSAGE_CHARACTERS_MAX] if is_from_api else ""
    require_available(response, reason=f"{client.base_url}: status {response.status} {message}".rstrip())
    if response.status == 401:
        raise SystemRejected(f"the Kubernetes API rejected {client.bearer_source}; it may have expired")
    if not is_from_api:  # a 404 from a proxy or another server must not be mistaken for "already deleted"
        raise SystemRejected(f"kubernetes_host does not point to a Kubernetes API (status {response.status})")
    if response.status >= 300:
        raise CallRejected(response.status, message)
    return dict(body)
