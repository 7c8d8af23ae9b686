"""The messages between two sites, before encryption, and the activation token. No I/O.

A site is a cluster that takes part in replication. It ignores unknown fields, so a later version can add fields with
defaults. A loss report lists the writes that a former primary acknowledged and that the promoted site lacks.
"""

import base64
from typing import Final, Literal

import msgspec
from msgspec import msgpack

from strongroom_cluster.formats import PREVIOUS_FORMAT, PREVIOUS_RELEASE
from strongroom_cluster.shipping.envelope import LINK_KEYS_BYTES
from strongroom_cluster.shipping.timelines import Position, Timeline
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sites.state import Phase

LINK_PATH: Final = "sys/replication/dr/link"
MEDIA_TYPE: Final = "application/octet-stream"

REQUEST_BYTES_MAX: Final = 9 << 20
"""Size limit of a request. The largest one holds one chunk of usage counters, of at most 8 MiB."""

RESPONSE_BYTES_MAX: Final = 40 << 20
"""Size limit of a response. The largest one holds one command, of at most 32 MiB."""

TOKEN_CHARACTERS_MAX: Final = 16 << 10
_TOKEN_PREFIX: Final = "dra."


class SiteMessage(msgspec.Struct, frozen=True, omit_defaults=True):
    """A message or a part of one. It may hold keys, so its repr has no fields."""

    def __repr__(self) -> str:
        """Omit the fields."""
        return f"<{type(self).__name__}>"


class SiteStatus(SiteMessage, frozen=True):
    """What a site reports about itself in every message."""

    site: str
    """The site's own cluster ID."""
    phase: str
    """The site's replication state, such as `running` or `stream-wals`."""
    timelines: tuple[Timeline, ...]
    """The history of primaries. A timeline is a period with one primary site."""
    addresses: tuple[str, ...]
    format: int
    """The storage format version of the site's cluster."""
    offered_loss_report_id: str = msgspec.field(default="", name="report")
    """The ID of the loss report that the site offers, if any."""


class Activate(SiteMessage, frozen=True, tag="activate"):
    """The first request of a secondary, with the secret of its activation token."""

    secret: bytes
    ca_certificates: str = ""


class Announce(SiteMessage, frozen=True, tag="announce"):
    """A request to exchange statuses.

    `merged_loss_report_id` identifies a loss report that the sender has merged. The receiver stops offering it.
    """

    merged_loss_report_id: str = msgspec.field(default="", name="merged_report")


class Pull(SiteMessage, frozen=True, tag="pull"):
    """A request for the commands after a position.

    `keyring_hash` identifies the secondary's keys, and `encryption_count` counts its encryptions since the last pull.
    """

    position: Position
    keyring_hash: bytes
    may_wait: bool = False
    encryption_count: int = msgspec.field(name="encryptions", default=0)


class CopyRequest(SiteMessage, frozen=True, tag="copy"):
    """A request for the next part of the full copy `id`. Offset 0 starts the copy."""

    id: bytes
    offset: int = 0


class LossReportRequest(SiteMessage, frozen=True, tag="loss"):
    """A request for the loss report that the other site offers."""


class UsageReport(SiteMessage, frozen=True, tag="usage"):
    """A secondary's usage counters, for the primary to store."""

    namespace_id: str
    chunk: bytes


class PullResponse(SiteMessage, frozen=True, tag="shipment"):
    """The response to a pull: a batch of log commands.

    `time` and `phase` are the sender's time and phase when the pull arrived. `is_complete` means that the commands
    include everything that the log held at that time.
    """

    result: Literal["commands", "truncated", "diverged"]
    commands: tuple[bytes, ...] = ()
    position: Position = Position()
    is_complete: bool = False
    phase: str = ""
    time: float = 0.0
    keyring: bytes = b""


class CopyPart(SiteMessage, frozen=True, tag="copy-part"):
    """A part of a snapshot stream. The last part has the position, time, keyring and timelines of the snapshot."""

    data: bytes
    position: Position | None = None
    time: float = 0.0
    keyring: bytes = b""
    timelines: tuple[Timeline, ...] = ()


class Acknowledgment(SiteMessage, frozen=True, tag="done"):
    """The response to the other requests. `data` is an encoded loss report, or the keyring after an activation."""

    data: bytes = b""


class Rejection(SiteMessage, frozen=True, tag="rejected"):
    """The request had no effect. With `needs_replay_nonce`, the sender retries with this response's replay nonce."""

    reason: str = ""
    needs_replay_nonce: bool = msgspec.field(default=False, name="needs_ticket")


RequestBody = Activate | Announce | Pull | CopyRequest | LossReportRequest | UsageReport
ResponseBody = PullResponse | CopyPart | Acknowledgment | Rejection

SESSION_REQUESTS: Final = (Pull, Announce)
"""The requests that may use a link session, whose short-lived symmetric keys replace signatures.

These requests must be idempotent, because a forged rejection causes a retry.
A repeated pull counts its encryptions twice, which only rotates the barrier key earlier.
"""


class LinkRequest(SiteMessage, frozen=True):
    """A request. The response echoes `nonce`. `replay_nonce` is from an earlier response, and is valid only once.

    A signed request offers to start a link session by setting `key_share`, the sender's part of the key agreement.
    The term is used as in TLS 1.3; it is not a Shamir share.
    """

    nonce: bytes
    replay_nonce: bytes = msgspec.field(name="ticket")
    site_status: SiteStatus = msgspec.field(name="view")
    body: RequestBody
    key_share: bytes = b""


class LinkResponse(SiteMessage, frozen=True):
    """A response, with the replay nonce for a later request. `key_share` accepts the offer of a link session."""

    nonce: bytes
    replay_nonce: bytes = msgspec.field(name="ticket")
    site_status: SiteStatus | None = msgspec.field(name="view")
    body: ResponseBody
    key_share: bytes = b""


class ActivationToken(SiteMessage, frozen=True, array_like=True):
    """What a cluster needs to become the secondary `secondary_id`."""

    cluster_id: str
    primary_name: str
    secondary_id: str
    timeline: Timeline
    addresses: tuple[str, ...]
    public_keys: bytes
    secret: bytes


def encode_token(token: ActivationToken) -> str:
    """Encode an activation token."""
    return _TOKEN_PREFIX + base64.urlsafe_b64encode(msgpack.encode(token)).decode().rstrip("=")


def decode_token(text: str) -> ActivationToken:
    """Decode an activation token, ignoring whitespace and a byte order mark. Raises BadRequest."""
    compact = "".join(text.removeprefix("\ufeff").split())
    try:
        data = base64.b64decode(compact.removeprefix(_TOKEN_PREFIX) + "=" * (-len(compact) % 4), b"-_", validate=True)
        token = msgpack.decode(data, type=ActivationToken)
    except ValueError, msgspec.DecodeError:
        token = None
    if token is None or len(token.public_keys) != LINK_KEYS_BYTES:
        raise BadRequest("token is not an activation token: use wrap_info.token from primary/secondary-token")
    return token


def explain_outdated_site(status: SiteStatus, request: RequestBody) -> str:
    """Return why `request` cannot be exchanged with the site that has this status, or "".

    An announcement carries no data and always passes, so that a promotion fences a primary of any release.
    """
    if status.format >= PREVIOUS_FORMAT or isinstance(request, Announce):
        return ""
    role = "primary" if status.phase == Phase.RUNNING else "secondary"
    return (
        f"the {role} site has storage format {status.format}, and a site of a release after {PREVIOUS_RELEASE} needs"
        f" {PREVIOUS_FORMAT}: run {PREVIOUS_RELEASE} without max_storage_format on all of its nodes, or stop all of"
        " them and start them with the other site's version"
    )
