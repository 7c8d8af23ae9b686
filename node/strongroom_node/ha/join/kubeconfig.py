"""Create a Kubernetes client from a kubeconfig file, or else from the service account of this node's pod."""

import base64
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import yaml

from strongroom_client.common.paths import is_file
from strongroom_client.common.urls import is_https
from strongroom_node.sdk import web
from strongroom_node.sdk.crypto.certificates import load_certificate
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.kubernetes.client import KubernetesClient, build_base_url, create_client

_FILE_BYTES_MAX: Final = 8 << 20
"""Room for a thousand clusters with their certificates. A join request can name any file, including the store."""

_UNSUPPORTED_SETTINGS: Final = (
    "exec",
    "auth-provider",
    "username",
    "as",
    "proxy-url",
    "tls-server-name",
    "insecure-skip-tls-verify",
)


def load_client(kubeconfig: str, environ: Mapping[str, str]) -> KubernetesClient:
    """Create a client from the first kubeconfig file that exists, or else from the pod. Blocks. Raises OSError.

    Do not cache the client, because Kubernetes rotates tokens. No error quotes a file's content.
    """
    default_path = f"{environ['HOME']}/.kube/config" if environ.get("HOME") else ""
    paths = [kubeconfig] if kubeconfig else (environ.get("KUBECONFIG") or default_path).split(":")
    try:
        for path in filter(None, paths):
            if _is_file(Path(path)):
                return _load_kubeconfig(Path(path))
        return _create_pod_client(environ, ", ".join(paths))
    except RequestError as error:
        raise OSError(f"the address or CA certificate of the Kubernetes API is invalid: {error.messages[0]}") from error


def _is_file(path: Path) -> bool:
    try:
        return is_file(path)
    except PermissionError:  # a container's HOME often belongs to another user
        return False


def _create_pod_client(environ: Mapping[str, str], searched_paths: str) -> KubernetesClient:
    host = environ.get("KUBERNETES_SERVICE_HOST", "")
    if not host:
        raise OSError(f"there is no kubeconfig file ({searched_paths}), and KUBERNETES_SERVICE_HOST is not set")
    address = f"{f'[{host}]' if ':' in host else host}:{environ.get('KUBERNETES_SERVICE_PORT', '443')}"
    client = create_client(address, "", "", token_field="", may_use_pod_credentials=True)
    if not client.bearer:
        raise OSError("this pod has no service account token: set automountServiceAccountToken")
    return client


def _load_kubeconfig(path: Path) -> KubernetesClient:
    with path.open("rb") as file:  # a file in /proc reports the size 0, however long it is
        content = file.read(_FILE_BYTES_MAX + 1)
    if len(content) > _FILE_BYTES_MAX:
        raise OSError(f"{path} is too large for a kubeconfig")
    try:
        document = yaml.safe_load(content)
        context = _find_entry(document, "context", document["current-context"])
        cluster = _find_entry(document, "cluster", context["cluster"])
        user = _find_entry(document, "user", context["user"]) if context.get("user") else {}
        for name in _UNSUPPORTED_SETTINGS:
            if cluster.get(name) or user.get(name):
                raise OSError(f"{path}: {name} is not supported; use a CA, and a token or a client certificate")
        tls = web.create_tls_context(_read_pem(path, cluster, "certificate-authority"))
        if certificate := _read_pem(path, user, "client-certificate"):
            load_certificate(tls, certificate, _read_pem(path, user, "client-key"))
        token = (path.parent / user["tokenFile"]).read_text() if user.get("tokenFile") else user.get("token") or ""
        base_url = build_base_url(cluster["server"])
        if not is_https(base_url):  # as in client-go, credentials are sent only over TLS
            return KubernetesClient(base_url, "", str(path), None)
        return KubernetesClient(base_url, token.strip(), str(path), tls)
    except yaml.YAMLError, KeyError, TypeError, AttributeError, ValueError:
        raise OSError(f"{path} is not a kubeconfig with a current context and valid certificates") from None


def _find_entry(document: dict[str, Any], kind: str, name: str) -> dict[str, Any]:
    return dict({entry["name"]: entry[kind] for entry in document[f"{kind}s"]}[name])


def _read_pem(kubeconfig: Path, entry: Mapping[str, str], name: str) -> str:
    if encoded := entry.get(f"{name}-data"):
        return base64.b64decode(encoded).decode()
    return (kubeconfig.parent / entry[name]).read_text() if entry.get(name) else ""
