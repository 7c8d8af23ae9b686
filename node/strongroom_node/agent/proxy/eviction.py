"""Which cache entries a revocation or a `cache-clear` request evicts. No I/O."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Literal

from strongroom_node.agent.proxy.messages import ProxyRequest, normalize_namespace

EvictionKind = Literal["all", "request_path", "lease", "lease_prefix", "mount", "token", "token_accessor"]

_CLEAR_TYPES: Final[tuple[EvictionKind, ...]] = ("all", "request_path", "lease", "token", "token_accessor")

# These patterns are not anchored at the start, because a request path may begin with a namespace.
_TOKEN_REVOCATION: Final = re.compile(r"/auth/token/revoke(-self|-accessor|-orphan)?(?:/(.+))?$")
_LEASE_REVOCATION: Final = re.compile(r"/sys/(?:leases/)?revoke(-prefix|-force)?(?:/(.+))?$")
_UNMOUNT: Final = re.compile(r"/sys/(?:mounts/|(?=auth/))(.+)$")
_REMOUNT: Final = re.compile(r"/sys/remount$")
_OWNER_REVOCATION: Final = re.compile(r"/sys/(?:leases/revoke-owner|offboard)/")


@dataclass(frozen=True, slots=True)
class Eviction:
    """A selection of cache entries. Evicting a token also evicts its leases and child tokens."""

    kind: EvictionKind
    value: str = field(default="", repr=False)
    namespace: str = ""
    """The namespace of the requests to evict. Only the kinds `request_path` and `mount` use it."""
    orphan_children: bool = False
    """Whether the child tokens of a token stay valid, as after `revoke-orphan`."""


def parse_cache_clear(body: Mapping[str, Any]) -> Eviction:
    """Parse the body of a `cache-clear` request. Raises ValueError."""
    kind = next((name for name in _CLEAR_TYPES if name == body.get("type")), None)
    if kind is None:
        raise ValueError(f'the body must be a JSON object whose "type" is one of {", ".join(_CLEAR_TYPES)}')
    value = _get_string(body, "value")
    if not value and kind != "all":
        raise ValueError(f'type "{kind}" requires a "value"')
    return Eviction(kind, value, normalize_namespace(_get_string(body, "namespace")))


def find_revocation(request: ProxyRequest) -> Eviction | None:
    """Return what a request revokes if it succeeds, or None."""
    path = request.path
    if request.is_read:
        return None
    if match := _TOKEN_REVOCATION.search(path):
        return _parse_token_revocation(request, match[1] or "", match[2] or "")
    if match := _LEASE_REVOCATION.search(path):
        lease_id = _get_string(request.parse_body(), "lease_id") or match[2] or ""
        return Eviction("lease_prefix", match[2] or "") if match[1] else Eviction("lease", lease_id)
    if request.method == "DELETE" and (match := _UNMOUNT.search(path)):
        return Eviction("lease_prefix", match[1])
    if match := _REMOUNT.search(path):
        namespace = normalize_namespace(request.namespace + path[: match.start()].removeprefix("/v1"))
        return Eviction("mount", _get_string(request.parse_body(), "from").strip("/"), namespace)
    return Eviction("all") if _OWNER_REVOCATION.search(path) else None


def _parse_token_revocation(request: ProxyRequest, variant: str, path_value: str) -> Eviction:
    if variant == "-self":
        return Eviction("token", request.token)
    if variant == "-accessor":
        return Eviction("token_accessor", _get_string(request.parse_body(), "accessor") or path_value)
    token = _get_string(request.parse_body(), "token") or path_value
    return Eviction("token", token, orphan_children=variant == "-orphan")


def _get_string(body: Mapping[str, Any], name: str) -> str:
    value = body.get(name)
    return value if isinstance(value, str) else ""
