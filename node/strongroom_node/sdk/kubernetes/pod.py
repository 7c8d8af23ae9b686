"""The service account of the pod that this node runs in."""

import os
from typing import Final
from urllib.parse import urlsplit

from strongroom_client.common.urls import is_https
from strongroom_node.sdk.kubernetes.client import _read_pod_file, is_pod_ca

SERVICE_HOST: Final = "kubernetes.default.svc"
"""The name of the API within every cluster."""


def has_pod_token() -> bool:
    """Return whether this node runs in a pod that has a service account token."""
    return bool(_read_pod_file("token"))


def read_pod_ca() -> str:
    """Return the CA certificates of the pod's cluster, or "" outside a pod."""
    return _read_pod_file("ca.crt")


def is_pod_api(base_url: str, ca_cert: str) -> bool:
    """Return whether a client can only reach the API of the pod's own cluster: by its address, or by the pod's CA."""
    hosts = {SERVICE_HOST, f"{SERVICE_HOST}.cluster.local", os.environ.get("KUBERNETES_SERVICE_HOST")}
    return is_https(base_url) and (urlsplit(base_url).hostname in hosts or is_pod_ca(ca_cert))
