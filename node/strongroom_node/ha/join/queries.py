"""Parse `auto_join`, which has the `key=value` syntax of go-discover. No I/O."""

import re
from typing import Final, NamedTuple

from strongroom_cluster.network.tcp_ports import parse_port
from strongroom_node.sdk.errors import BadRequest

_PAIR: Final = re.compile(r'\s*(\w+)\s*=(?:\s*"((?:[^"\\]|\\.)*)"|([^\s"]*))(?=\s|$)')
_NAMESPACE: Final = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
_BOOLEANS: Final = {"1": True, "t": True, "true": True, "0": False, "f": False, "false": False, "": False}


class Endpoint(NamedTuple):
    """A discovered node. Port 0 selects `auto_join_port`."""

    host: str
    port: int


class DNSQuery(NamedTuple):
    """A name whose addresses are nodes. Port 0 selects `auto_join_port`."""

    name: str
    port: int


class PodQuery(NamedTuple):
    """A selection of Kubernetes pods."""

    namespace: str
    label_selector: str = ""
    field_selector: str = ""
    uses_host_network: bool = False
    kubeconfig: str = ""


def parse_auto_join(text: str) -> DNSQuery | PodQuery:
    """Parse an `auto_join` value. Raises BadRequest, which quotes no value but the provider: it may be a credential."""
    pairs = _parse_pairs(text)
    provider = pairs.pop("provider", "")
    if provider == "k8s":
        return _build_pod_query(pairs)
    if provider != "dns":
        raise BadRequest(
            f'auto_join provider "{provider[:40]}" is not supported; use k8s, dns with a name that resolves to the'
            " nodes, or leader_api_addr"
        )
    name = pairs.pop("name", "")
    port = parse_port(pairs.pop("port", "0"))
    if not name or pairs or port is None:
        raise BadRequest("auto_join must have the form provider=dns name=NAME [port=PORT]")
    return DNSQuery(name, port)


def _parse_pairs(text: str) -> dict[str, str]:
    pairs = {}
    text = text.strip()
    position = 0
    while position < len(text):
        match = _PAIR.match(text, position)
        if match is None:
            raise BadRequest('auto_join must consist of key=value pairs; write key="a value" if it has spaces')
        pairs[match[1]] = match[3] if match[2] is None else re.sub(r"\\(.)", r"\1", match[2])
        position = match.end()
    return pairs


def _build_pod_query(pairs: dict[str, str]) -> PodQuery:
    namespace = pairs.pop("namespace", "") or "default"
    if _NAMESPACE.fullmatch(namespace) is None:
        raise BadRequest("the namespace in auto_join is not a valid Kubernetes name")
    uses_host_network = _BOOLEANS.get(pairs.pop("host_network", "").lower())
    if uses_host_network is None:
        raise BadRequest("host_network in auto_join must be true or false")
    query = PodQuery(
        namespace,
        label_selector=pairs.pop("label_selector", ""),
        field_selector=pairs.pop("field_selector", ""),
        uses_host_network=uses_host_network,
        kubeconfig=pairs.pop("kubeconfig", ""),
    )
    if pairs:
        raise BadRequest(
            f'the k8s provider of auto_join has no key "{min(pairs)[:40]}"; its keys are namespace, label_selector,'
            " field_selector, host_network and kubeconfig"
        )
    return query
