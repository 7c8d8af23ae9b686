"""A cached login or leased secret, and the rules for which responses are cached. No I/O."""

import re
from dataclasses import dataclass
from typing import Final

from strongroom_client.errors import ResponseInvalid
from strongroom_client.response import Response
from strongroom_node.agent.proxy.eviction import Eviction
from strongroom_node.agent.proxy.messages import ProxyRequest

_UNCACHEABLE_PATHS: Final = re.compile(
    r"/(auth/token/renew(-self|-accessor)?|sys/(leases/)?renew|sys/wrapping|sys/mfa)(/|$)"
)
"""The paths of renewals, which create nothing, and of unwrapping and MFA validation, which must succeed only once."""


@dataclass(slots=True, kw_only=True, repr=False)
class LeaseRecord:
    """A response that issued either `token` or `lease_id`. This is also its format in the persistent cache."""

    key: str
    path: str
    namespace: str
    headers: tuple[tuple[str, str], ...]
    body: bytes
    owner: str
    """The token that holds `lease_id`, or the parent of `token`. Empty for an orphan token.

    Revoking the owner also revokes this record's lease or token.
    """
    lease_id: str = ""
    token: str = ""
    accessor: str = ""
    ttl_seconds: float
    cached_at: float
    renewed_at: float
    """A Unix time, like `cached_at`."""
    creator: str = ""
    """The token that created `token`. The response is served only while the creator is valid, even for an orphan."""

    def stop_serving(self) -> None:
        """Change the cache key to one that no request matches: the token is still renewed, but no longer served."""
        self.key, self.creator = f"withdrawn/{self.key}/{self.token}", ""

    def matches(self, eviction: Eviction) -> bool:
        """Return whether an eviction selects this record itself, rather than through its owner."""
        value = eviction.value
        match eviction.kind:
            case "all":
                return True
            case "request_path":
                return self.namespace == eviction.namespace and self.path.startswith(value)
            case "mount" if self._is_below(eviction.namespace, value):  # the mount may be in a child namespace
                return True
            case "lease_prefix" | "mount":  # the ID of a token's lease starts with its login path
                return f"{self.lease_id or self.path.removeprefix('/v1/')}/".startswith(f"{value}/")
            case kind:
                return bool(value) and value == {"lease": self.lease_id, "token": self.token}.get(kind, self.accessor)

    def _is_below(self, namespace: str, mount_path: str) -> bool:
        full_path = f"{self.namespace}{self.path.removeprefix('/v1')}".lstrip("/")
        return full_path.startswith(f"{namespace}/{mount_path}/".lstrip("/"))


def build_record(key: str, request: ProxyRequest, response: Response, unix_time: float) -> LeaseRecord | None:
    """Return the record for a response that issued a renewable token or lease, and None for any other."""
    is_json = response.get_header("Content-Type").startswith("application/json")
    if (
        response.status != 200
        or not is_json
        or b'"renewable"' not in response.body
        or _UNCACHEABLE_PATHS.search(request.path)
    ):
        return None
    try:
        envelope = response.envelope()
    except ResponseInvalid:
        return None
    if envelope is None:
        return None
    record = LeaseRecord(
        key=key,
        path=request.path,
        namespace=request.namespace,
        headers=response.header_pairs,
        body=response.body,
        owner=request.token,
        lease_id=envelope.lease_id,
        ttl_seconds=envelope.lease_duration,
        cached_at=unix_time,
        renewed_at=unix_time,
    )
    if envelope.lease_id:
        return record if envelope.renewable and record.ttl_seconds > 0 and record.owner else None
    auth = envelope.auth or {}
    ttl = auth.get("lease_duration")
    # A token with `num_uses` is not cached, because each renewal would consume one use.
    if (
        not auth.get("client_token")
        or auth.get("renewable") is not True
        or auth.get("num_uses")
        or not isinstance(ttl, int)
    ):
        return None
    record.token, record.accessor, record.ttl_seconds = str(auth["client_token"]), str(auth.get("accessor") or ""), ttl
    if "/auth/token/create" in request.path:
        record.creator = request.token
    if auth.get("orphan") is True:
        record.owner = ""
    return record if ttl > 0 else None
