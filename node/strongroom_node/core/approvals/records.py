"""The records of a request that waits for approval. No I/O."""

import hashlib
import hmac
from typing import Final

import msgspec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_node.policy.permission import Decision
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.request import Operation
from strongroom_node.sdk.token import TokenEntry, derive_client_id

_NONCE: Final = bytes(12)
"""A fixed AES-GCM nonce. It is safe because each key is derived from a new random token, and encrypts one message."""


class RequiredFactor(msgspec.Struct, frozen=True):
    """A factor of a control group. Its groups belong to `namespace`, the namespace of its policy; "" for root."""

    name: str
    approvals: int
    group_names: tuple[str, ...]
    group_ids: tuple[str, ...]
    self_authorization: bool
    namespace: str
    require_passkey: bool = False


class Participant(msgspec.Struct, frozen=True):
    """A requester, approver or denier. `time` is when they acted, in Unix seconds. `namespace` is their token's."""

    entity_id: str
    entity_name: str
    namespace: str
    time: float
    reason: str = ""
    has_used_passkey: bool = False
    """Whether an approver confirmed this approval with a passkey."""


class PendingRequest(msgspec.Struct, frozen=True):
    """A request that waits for approval, without its data.

    `key` and `accessor` are the salted ID and the accessor of its wrapping token.
    """

    key: str
    accessor: str
    expire_time: float
    path: str
    operation: Operation
    requester: Participant
    requester_token_key: str
    display_name: str
    client: str
    """A hash that identifies the requester, for the limit on one requester's pending requests."""
    factors: tuple[RequiredFactor, ...]
    passed_mfa_methods: tuple[str, ...] = ()
    authorizations: tuple[Participant, ...] = ()
    denial: Participant | None = None
    creators: tuple[Participant, ...] = ()
    """The creators of the requester's token; see `TokenEntry.creators`."""

    @property
    def is_requester_unknown(self) -> bool:
        """Return whether the requester's token has neither an entity nor a recorded creator."""
        return not (self.requester.entity_id or self.creators)


class ControlGroupConfig(msgspec.Struct, frozen=True):
    """The settings of `sys/config/control-group`. `max_ttl` is in seconds; 0 for no limit."""

    max_ttl: float = 0.0


decode_pending: Final = msgspec.json.Decoder(PendingRequest).decode
decode_config: Final = msgspec.json.Decoder(ControlGroupConfig).decode


def list_factors(decision: Decision, entry: TokenEntry) -> tuple[RequiredFactor, ...]:
    """Return the distinct factors that a decision requires of the caller with this token.

    A token with neither an entity nor a recorded creator needs one more approval for each factor that forbids
    self-authorization, because one of the approvers may be its holder.
    """
    is_holder_unknown = not (entry.entity_id or entry.creators)
    namespace_ids = _list_policy_namespace_ids(decision.control_group_namespaces, len(decision.control_groups), entry)
    factors = (
        RequiredFactor(
            factor.name,
            factor.approvals + (is_holder_unknown and not factor.self_authorization),
            factor.group_names,
            factor.group_ids,
            factor.self_authorization,
            namespace_id,
            factor.require_passkey,
        )
        for group, namespace_id in zip(decision.control_groups, namespace_ids, strict=True)
        for factor in group.factors
    )
    return tuple(dict.fromkeys(factors))


def list_mfa_methods(decision: Decision, entry: TokenEntry) -> tuple[str, ...]:
    """Return the MFA methods that a decision requires, each prefixed with the namespace of its policy."""
    namespace_ids = _list_policy_namespace_ids(decision.mfa_namespaces, len(decision.mfa_methods), entry)
    return tuple(
        f"{namespace_id}/{method}" for method, namespace_id in zip(decision.mfa_methods, namespace_ids, strict=True)
    )


def _list_policy_namespace_ids(namespaces: tuple[Namespace, ...], count: int, entry: TokenEntry) -> list[str]:
    return [namespace.token_namespace_id for namespace in namespaces] or [entry.namespace] * count


def derive_client_hash(entry: TokenEntry, entity_id: str) -> str:
    """Derive `PendingRequest.client`. Tokens without an entity are one client if they have the same policies."""
    client_id = entity_id or derive_client_id(entry.policies, entry.namespace)
    return hashlib.sha256(f"{entry.namespace}/{client_id}".encode()).hexdigest()[:32]


def encrypt_request(wrapping_token: str, encoded_request: bytes) -> bytes:
    """Encrypt an encoded request. It contains the requester's token, which the store alone must not reveal."""
    return _derive_cipher(wrapping_token).encrypt(_NONCE, encoded_request, None)


def decrypt_request(wrapping_token: str, ciphertext: bytes) -> bytes:
    """Reverse `encrypt_request`."""
    return _derive_cipher(wrapping_token).decrypt(_NONCE, ciphertext, None)


def _derive_cipher(wrapping_token: str) -> AESGCM:
    return AESGCM(hmac.digest(wrapping_token.encode(), b"control group request", "sha256"))
