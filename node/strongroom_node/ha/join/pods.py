"""The `k8s` provider of `auto_join`: find nodes among the pods of a namespace, as go-discover does."""

import asyncio
import os
from collections import Counter
from typing import Final, NamedTuple
from urllib.parse import quote, urlencode

import msgspec

from strongroom_cluster.network.tcp_ports import parse_port
from strongroom_node.ha.join.kubeconfig import load_client
from strongroom_node.ha.join.queries import Endpoint, PodQuery
from strongroom_node.sdk import web
from strongroom_node.sdk.kubernetes.client import KubernetesClient
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

PORT_ANNOTATION: Final = "consul.hashicorp.com/auto-join-port"


class _Owner(msgspec.Struct):
    kind: str = ""
    name: str = ""
    controller: bool = False


class _Metadata(msgspec.Struct, rename="camel"):
    name: str = ""
    annotations: dict[str, str] = {}
    owner_references: list[_Owner] = []


class _Port(msgspec.Struct, rename="camel"):
    name: str = ""
    container_port: int = 0
    host_port: int = 0


class _Container(msgspec.Struct):
    ports: list[_Port] = []


class _PodSpec(msgspec.Struct):
    containers: list[_Container] = []


class _Condition(msgspec.Struct):
    type: str = ""
    status: str = ""


class _PodStatus(msgspec.Struct, rename={"pod_ip": "podIP", "host_ip": "hostIP"}):
    phase: str = ""
    conditions: list[_Condition] = []
    pod_ip: str = ""
    host_ip: str = ""


class _Pod(msgspec.Struct):
    metadata: _Metadata
    spec: _PodSpec = msgspec.field(default_factory=_PodSpec)
    status: _PodStatus = msgspec.field(default_factory=_PodStatus)

    @property
    def controller(self) -> _Owner:
        return next((owner for owner in self.metadata.owner_references if owner.controller), _Owner())

    @property
    def is_ready(self) -> bool:
        return all(condition.status == "True" for condition in self.status.conditions if condition.type == "Ready")


class _PodList(msgspec.Struct):
    items: list[_Pod] | None


class _StatefulSetSpec(msgspec.Struct):
    replicas: int = 1


class _StatefulSet(msgspec.Struct):
    spec: _StatefulSetSpec


class PodInventory(NamedTuple):
    """The running pods of a query, whether ready or not."""

    endpoints: list[Endpoint]
    gap: str
    """Why a node may be missing from `endpoints`, or ""."""


async def find_running_pods(query: PodQuery, *, requires_ready: bool) -> list[Endpoint]:
    """Return the endpoints of the running pods, or only of the ready ones. Raises OSError."""
    client = await asyncio.to_thread(load_client, query.kubeconfig, os.environ)
    pods = await _list_pods(client, query)
    candidates = [pod for pod in pods if pod.is_ready or not requires_ready]
    endpoints = [endpoint for pod in candidates if (endpoint := _find_endpoint(pod, query))]
    if not endpoints:
        raise OSError(f"{len(pods)} pods in the namespace {query.namespace} match, and none is running and ready")
    return endpoints


async def list_all_pods(query: PodQuery) -> PodInventory:
    """Return every pod that may hold a cluster's data, and check that none is missing. Raises OSError."""
    client = await asyncio.to_thread(load_client, query.kubeconfig, os.environ)
    # A selector such as status.phase=Running would hide a node that is down.
    terms = [term for term in query.field_selector.split(",") if not term.strip().startswith("status.")]
    pods = await _list_pods(client, query._replace(field_selector=",".join(terms)))
    pods = [pod for pod in pods if pod.controller.kind != "Job"]  # backup jobs often share the cluster's labels
    endpoints = [endpoint for pod in pods if (endpoint := _find_endpoint(pod, query))]
    try:
        await _require_complete(client, query, pods)
    except OSError as error:
        return PodInventory(endpoints, str(error))
    return PodInventory(endpoints, "")


async def _require_complete(client: KubernetesClient, query: PodQuery, pods: list[_Pod]) -> None:
    """Raise OSError if a node may be down, or be waiting for its controller to create its pod."""
    for pod in pods:
        if _find_endpoint(pod, query) is None:
            raise OSError(f"the pod {pod.metadata.name} is not running, or has no address or an invalid port")
    for (kind, name), count in Counter((pod.controller.kind, pod.controller.name) for pod in pods).items():
        if kind == "StatefulSet":
            path = f"/apis/apps/v1/namespaces/{query.namespace}/statefulsets/{quote(name, safe='')}"
            replicas = (await _read(client, path, _StatefulSet, "`get` on statefulsets")).spec.replicas
            if count < replicas:
                raise OSError(
                    f"only {count} of the {replicas} pods of the StatefulSet {name} exist and match; it needs"
                    " podManagementPolicy Parallel, and a selector for all its pods"
                )
        elif kind:
            raise OSError(f"the {kind} {name} may have other nodes; use a StatefulSet, or leader_api_addr")
        elif len(pods) == 1:
            raise OSError("only one pod matches, and it has no StatefulSet to confirm that it is the only node")


async def _list_pods(client: KubernetesClient, query: PodQuery) -> list[_Pod]:
    selectors = urlencode({"labelSelector": query.label_selector, "fieldSelector": query.field_selector})
    path = f"/api/v1/namespaces/{query.namespace}/pods?{selectors}"
    return (await _read(client, path, _PodList, "`list` on pods")).items or []


async def _read[T](client: KubernetesClient, path: str, document_type: type[T], permission: str) -> T:
    try:
        response = await client.send("GET", path)
    except web.WebRequestFailed as error:
        raise OSError(f"the Kubernetes API is unreachable: {error}") from error
    if response.status != 200:
        advice = {
            400: "check label_selector and field_selector",
            401: f"check the credentials of {client.bearer_source}",
            403: f"grant {permission} in a Role",
        }.get(response.status, "the request will be retried")
        raise OSError(f"the Kubernetes API responded with status {response.status}: {advice}")
    try:
        return msgspec.json.decode(response.body, type=document_type)
    except JSON_ERRORS as error:
        raise OSError("the response of the Kubernetes API is not the expected object") from error


def _find_endpoint(pod: _Pod, query: PodQuery) -> Endpoint | None:
    host = pod.status.host_ip if query.uses_host_network else pod.status.pod_ip
    if pod.status.phase != "Running" or not host:
        return None
    annotation = pod.metadata.annotations.get(PORT_ANNOTATION, "")
    if not annotation:
        return Endpoint(host, 0)
    for container in pod.spec.containers:
        for port in container.ports:
            number = port.host_port if query.uses_host_network else port.container_port
            if port.name == annotation and number:
                return Endpoint(host, number)
    annotated_port = parse_port(annotation)
    return Endpoint(host, annotated_port) if annotated_port else None
