"""A client of the Kubernetes API, with configured credentials or those of this node's pod."""

import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from typing import Final

from strongroom_client.common.urls import is_https
from strongroom_node.sdk import web
from strongroom_node.sdk.errors import BadRequest, UpstreamFailed

POD_DIRECTORY: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
"""Where Kubernetes mounts a pod's own token, which it rotates before expiry, and the API's CA certificates."""

get_tls_context = lru_cache(maxsize=32)(web.create_tls_context)
"""Return the TLS context for a CA bundle. Cached, because loading the system's CA certificates takes about 20 ms."""


@dataclass(frozen=True, slots=True)
class KubernetesClient:
    """A client of the Kubernetes API. `bearer_source` names the origin of the bearer token in error messages."""

    base_url: str
    bearer: str = field(repr=False)
    bearer_source: str
    tls: ssl.SSLContext | None
    send_request: Callable[..., Awaitable[web.WebResponse]] = web.send_request

    async def send(self, method: str, path: str, body: bytes | None = None) -> web.WebResponse:
        """Send a request and return the response, whatever its status. Raise WebRequestFailed if there is none."""
        headers = {"Authorization": f"Bearer {self.bearer}", "Accept": "application/json"}
        if body is not None:
            headers["Content-Type"] = "application/json"
        return await self.send_request(method, self.base_url + path, headers=headers, body=body, tls=self.tls)


def create_client(
    host: str, ca_cert: str, token: str, *, token_field: str, may_use_pod_credentials: bool
) -> KubernetesClient:
    """Create a client, whose `bearer` is empty if there is no token. `token_field` is the config field of `token`.

    With `may_use_pod_credentials`, a missing token or CA certificate is read from the pod. Do not cache the client,
    because Kubernetes rotates both. Raises BadRequest for an invalid host, and UpstreamFailed for an invalid CA
    certificate.
    """
    bearer = token.strip()
    source = token_field if bearer else "the service account of this node's pod"
    if may_use_pod_credentials:
        bearer = bearer or _read_pod_file("token")
        ca_cert = ca_cert or _read_pod_file("ca.crt")
    base_url, tls = build_base_url(host), None
    if is_https(base_url):
        try:
            tls = get_tls_context(ca_cert)
        except ValueError as error:
            raise UpstreamFailed("kubernetes_ca_cert contains no certificate") from error
    return KubernetesClient(base_url, bearer, source, tls)


def build_base_url(host: str) -> str:
    """Return the API's URL, using HTTPS if no scheme is provided. Raise BadRequest if it is invalid."""
    try:
        return web.parse_base_url(host if "://" in host else f"https://{host}")
    except ValueError as error:
        raise BadRequest(
            "kubernetes_host must be a host, host:port, or a URL with no user info, query or fragment"
        ) from error


def is_pod_ca(ca_cert: str) -> bool:
    """Return whether a client with this `ca_cert`, which may be empty, trusts only the CAs of this node's pod."""
    pod_ca = _read_pod_file("ca.crt")
    return bool(pod_ca) and (ca_cert or pod_ca).removeprefix("\ufeff").split() == pod_ca.split()


def _read_pod_file(name: str) -> str:
    try:
        return (POD_DIRECTORY / name).read_text().strip()
    except OSError:
        return ""
