"""Build and check WebAuthn challenges. No I/O.

A challenge is a nonce, an expiry and an HMAC over both and over what the challenge is for. Issuing one stores nothing,
so no caller can fill the store or displace another's challenge. Its nonce is stored only once a signature is valid.
"""

import hmac
from enum import StrEnum
from typing import Final, NamedTuple

import msgspec

from strongroom_node.identity.mfa.records import UsedChallenge
from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.sdk.request import Operation
from strongroom_node.sdk.token import TokenEntry

CHALLENGE_TTL_SECONDS: Final = 300
"""As long as a pending login lasts, and the shortest timeout that WebAuthn recommends (Level 3, section 15.1)."""
USED_CHALLENGES_MAX: Final = 256
"""Used challenges that are stored per entity and method: a user verification every 2.3 seconds for ten minutes."""
NONCE_BYTES: Final = 16
KEY_BYTES: Final = 32
_EXPIRY_BYTES: Final = 8


class Purpose(StrEnum):
    """What a challenge is for. CREATE registers a new passkey, and ENROLL is the proof that authorizes adding it."""

    LOGIN = "login"
    REQUEST = "request"
    APPROVAL = "approval"
    CREATE = "create"
    ENROLL = "enroll"
    REMOVE = "remove"


class ChallengeScope(NamedTuple):
    """The only use of a challenge. `session` is a pending login's ID or a token's key; `target` is what it acts on."""

    purpose: Purpose
    session: str
    target: str = ""


def build_request_scope(entry: TokenEntry, operation: Operation, full_path: str) -> ChallengeScope:
    """Return the scope for a request to a canonical path that starts with the path of its namespace.

    A client cannot know whether its write is a create, and the server appends a slash to the path of a list.
    """
    if operation is Operation.CREATE:
        operation = Operation.UPDATE
    return ChallengeScope(Purpose.REQUEST, entry.key, f"{operation.value} {full_path.removesuffix('/')}")


def build_approval_scope(entry: TokenEntry, accessor: str) -> ChallengeScope:
    """Return the scope for the approval of the control group request with this accessor."""
    return ChallengeScope(Purpose.APPROVAL, entry.key, accessor)


def build_challenge(key: bytes, entity_id: str, scope: ChallengeScope, nonce: bytes, now: float) -> bytes:
    """Return a challenge. `key` belongs to one method of one namespace, which binds the challenge to both."""
    head = nonce + (int(now) + CHALLENGE_TTL_SECONDS).to_bytes(_EXPIRY_BYTES)
    return head + _compute_mac(key, entity_id, scope, head)


def check_challenge(key: bytes, entity_id: str, scope: ChallengeScope, challenge: bytes, now: float) -> UsedChallenge:
    """Return the record of a challenge's use. Raises FactorRejected if it has another scope or has expired."""
    head = challenge[: NONCE_BYTES + _EXPIRY_BYTES]
    if not hmac.compare_digest(challenge[len(head) :], _compute_mac(key, entity_id, scope, head)):
        raise FactorRejected(f"the challenge was not issued to this caller for this {scope.purpose}")
    expire_time = int.from_bytes(head[NONCE_BYTES:])
    if now >= expire_time:
        raise FactorRejected("the challenge has expired; request a new one")
    return UsedChallenge(head[:NONCE_BYTES], expire_time)


def add_used_challenge(
    used_challenges: tuple[UsedChallenge, ...], challenge: UsedChallenge, now: float
) -> tuple[UsedChallenge, ...]:
    """Add a challenge to the used ones, and drop those that have expired. Raises FactorRejected for a replay.

    An expired one is kept for another TTL, because the clock of the next active node may be behind.
    """
    if challenge in used_challenges:
        raise FactorRejected("the challenge has already been used; request a new one")
    retained = tuple(used for used in used_challenges if now < used.expire_time + CHALLENGE_TTL_SECONDS)
    if len(retained) >= USED_CHALLENGES_MAX:
        raise FactorRejected("too many passkey verifications; retry in a few minutes")
    return (*retained, challenge)


def _compute_mac(key: bytes, entity_id: str, scope: ChallengeScope, head: bytes) -> bytes:
    return hmac.digest(key, msgspec.msgpack.encode((head, entity_id, *scope)), "sha256")
