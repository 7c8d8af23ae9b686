"""A request that waits for a control group's approval. Does no I/O."""

from typing import Final, NamedTuple
from urllib.parse import quote

from strongroom_client.errors import ResponseInvalid
from strongroom_client.request import clean_path
from strongroom_client.response import Response

REASON_HEADER: Final = "X-Strongroom-Reason"
POLL_INTERVAL_SECONDS: Final = 2.0
"""The interval between checks for approval. Approvals take minutes, and each poll is audited."""
WITHDRAW_TIMEOUT_SECONDS: Final = 2.0
"""The timeout for withdrawing a request. It is short because it delays shutdown, and the request expires anyway."""


class PendingRequest(NamedTuple):
    """The handle of a request that waits for approval.

    `prefix` is the request's namespace relative to the client's, such as `team/`. It is empty if they are the same.
    """

    token: str
    accessor: str
    ttl_seconds: int
    prefix: str = ""

    def __repr__(self) -> str:
        """Omit the token, with which anyone can run the approved request."""
        return f"<pending request {self.accessor}>"

    @property
    def status_path(self) -> str:
        """Return the path that reports the state of the request."""
        return f"{self.prefix}sys/control-group/request"

    @property
    def deny_path(self) -> str:
        """Return the path at which the requester withdraws the request."""
        return f"{self.prefix}sys/control-group/deny"

    @property
    def unwrap_path(self) -> str:
        """Return the path that runs the approved request."""
        return f"{self.prefix}sys/wrapping/unwrap"


def parse_pending_request(path: str, response: Response) -> PendingRequest:
    """Parse the response to a request for `path` that needs approval. Raises ResponseInvalid."""
    info = response.json().get("wrap_info")
    if not isinstance(info, dict) or not isinstance(info.get("ttl"), int):
        raise ResponseInvalid("the request needs approval, but the server's response has no wrapping token")
    segments = clean_path(path).split("/")
    namespaces = segments[: -len(clean_path(str(info.get("creation_path") or path)).split("/"))]
    prefix = "".join(f"{name}/" for name in namespaces)
    return PendingRequest(str(info.get("token")), str(info.get("accessor")), info["ttl"], prefix)


def encode_reason(reason: str) -> str:
    """Encode the reason for a request as the value of `REASON_HEADER`."""
    return quote(reason, errors="replace")
