"""`service_registration "kubernetes"`: labels on this node's pod, which Services use to select the active node.

The pod's service account needs `get` and `patch` on pods, which the Helm chart grants. Source: RFC 7386 and the
Kubernetes API reference.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from strongroom_client.common.urls import is_https
from strongroom_node.registration.registry import PublishFailed, ServiceEndpoint, ServiceState
from strongroom_node.sdk import web

SERVICE_ACCOUNT_DIRECTORY: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
RENEW_INTERVAL_SECONDS: Final = 60.0
_RESOURCE_NAME: Final = re.compile(r"[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?")
_INVALID_LABEL_CHARACTERS: Final = re.compile(r"[^A-Za-z0-9_.-]+")


class KubernetesRegistration:
    """Patches the pod's labels. The service account token is read for each request, because Kubernetes rotates it."""

    renew_interval_seconds = RENEW_INTERVAL_SECONDS

    def __init__(self, base_url: str, path: str, version: str, service_account_directory: Path) -> None:
        self._url = base_url + path
        self._version = _INVALID_LABEL_CHARACTERS.sub("-", version)[:63].strip("-._")
        self._service_account_directory = service_account_directory

    async def publish(self, state: ServiceState) -> None:
        """Set the pod's labels to the node's state. Raises PublishFailed."""
        await self._patch_labels(
            {
                "vault-active": state.is_active,
                "vault-sealed": state.is_sealed,
                "vault-initialized": state.is_initialized,
                "vault-perf-standby": False,
                "vault-version": self._version,
            }
        )

    async def deregister(self) -> None:
        """Label the pod as sealed and not active, so that Services stop routing to it. Raises PublishFailed."""
        await self._patch_labels({"vault-active": False, "vault-sealed": True})

    async def _patch_labels(self, labels: Mapping[str, bool | str]) -> None:
        """Send a merge patch, which also works for a pod that has no labels yet."""
        changes = {"metadata": {"labels": {name: str(value).lower() for name, value in labels.items()}}}
        try:
            token, ca = ((self._service_account_directory / name).read_text().strip() for name in ("token", "ca.crt"))
            tls = web.create_tls_context(ca) if is_https(self._url) else None
        except (OSError, ValueError) as error:
            raise PublishFailed(
                f"cannot load the service account token and CA certificate from "
                f"{self._service_account_directory}: {error}"
            ) from error
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/merge-patch+json"}
        try:
            response = await web.send_request(
                "PATCH", self._url, headers=headers, body=msgspec.json.encode(changes), tls=tls, is_body_ignored=True
            )
        except web.WebRequestFailed as error:
            raise PublishFailed(f"the Kubernetes API is unreachable: {error}") from error
        if response.status == 403:
            raise PublishFailed(
                "the service account is not allowed to patch this pod: grant `get` and `patch` on pods in a Role"
            )
        if response.status != 200:
            raise PublishFailed(f"the Kubernetes API responded with status {response.status}")


def create_registration(
    settings: Mapping[str, Any],
    endpoint: ServiceEndpoint,
    environ: Mapping[str, str],
    directory: Path = SERVICE_ACCOUNT_DIRECTORY,
) -> KubernetesRegistration:
    """Create the registration from its stanza. The Helm chart's environment variables take precedence.

    Raises ValueError.
    """
    names = {}
    for name, variable in (("namespace", "VAULT_K8S_NAMESPACE"), ("pod_name", "VAULT_K8S_POD_NAME")):
        names[name] = environ.get(variable, "") or str(settings.get(name) or "")
        if _RESOURCE_NAME.fullmatch(names[name]) is None:
            raise ValueError(f"{name} or {variable} must be set to a valid Kubernetes name")
    host, port = environ.get("KUBERNETES_SERVICE_HOST", ""), environ.get("KUBERNETES_SERVICE_PORT", "443")
    if not host:
        raise ValueError("KUBERNETES_SERVICE_HOST is not set, so this process is not running in a pod")
    base_url = web.parse_base_url(f"https://{f'[{host}]' if ':' in host else host}:{port}")
    path = f"/api/v1/namespaces/{names['namespace']}/pods/{names['pod_name']}"
    return KubernetesRegistration(base_url, path, endpoint.version, directory)
