"""Parse `auto_join`, which has the `key=value` syntax of go-discover. No I/O."""

import re
from contextlib import suppress
from typing import Final, NamedTuple

from strongroom_cluster.network.tcp_ports import parse_port
from strongroom_node.ha.join.clouds.queries import QUERY_TYPES, CloudQuery, build_cloud_query
from strongroom_node.sdk.errors import BadRequest

_QUOTED: Final = r'"(?:[^"\\]|\\.)*"'
_PAIR: Final = re.compile(
    rf"""\s*({_QUOTED}|[^\s="]+)\s*=(
        \s*{_QUOTED}
        | [^\s"]\S*
        | \s+[^\s="][^\s=]*+(?!\s*=)  # after a space, a word is the value unless it is the next key
        | (?=\s|$)
    )""",
    re.VERBOSE,
)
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


def parse_auto_join(text: str) -> DNSQuery | PodQuery | CloudQuery:
    """Parse an `auto_join` value. Raises BadRequest, which quotes no value but the provider: it may be a credential."""
    pairs = _parse_pairs(text)
    provider = pairs.pop("provider", "")
    if provider == "k8s":
        return _build_pod_query(pairs)
    if provider in QUERY_TYPES:
        return build_cloud_query(provider, pairs)[0]
    if provider != "dns":
        provider = re.sub(r"(?s)(\W).+", r"\1...", provider[:40])  # after a wrong separator, other values follow
        raise BadRequest(
            f'auto_join provider "{provider}" is not supported; use aws, azure, gce, k8s, dns with a name that resolves'
            " to the nodes, or leader_api_addr"
        )
    name = pairs.pop("name", "")
    port = parse_port(pairs.pop("port", "0"))
    if not name or pairs or port is None:
        raise BadRequest("auto_join must have the form provider=dns name=NAME [port=PORT]")
    return DNSQuery(name, port)


def list_auto_join_warnings(text: str) -> list[str]:
    """Return a warning for each key of a valid `auto_join` value that has no effect."""
    with suppress(BadRequest):
        pairs = _parse_pairs(text)
        if (provider := pairs.pop("provider", "")) in QUERY_TYPES:
            return build_cloud_query(provider, pairs)[1]
    return []


def _parse_pairs(text: str) -> dict[str, str]:
    items = []
    text = text.strip()
    position = 0
    while position < len(text):
        match = _PAIR.match(text, position)
        if match is None:
            raise BadRequest('auto_join must consist of key=value pairs; write key="a value" if it has spaces')
        items.append((_unquote_token(match[1]), match[2].lstrip()))
        position = match.end()
    pairs = {key: _unquote_token(token) for key, token in items}
    if pairs.get("provider") in QUERY_TYPES:  # the other providers were released without these rules of go-discover
        pairs = {key: _unquote_go_token(token) for key, token in items}
        if len(pairs) < len(items):
            raise BadRequest("auto_join has the same key twice")
        if not all(map(str.isprintable, pairs.values())):
            raise BadRequest("a value in auto_join has a line break or another unprintable character")
    return pairs


def _unquote_token(token: str) -> str:
    return re.sub(r"\\(.)", r"\1", token[1:-1]) if token.startswith('"') else token


def _unquote_go_token(token: str) -> str:
    if not token.startswith('"'):
        return token
    from strongroom_node.gotemplate.literals import unquote  # noqa: PLC0415 -- its package is slow to import

    try:
        return unquote(token)
    except ValueError:  # unlike in Go, a backslash may precede any character
        return _unquote_token(token)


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
