"""`sys/init`: generates the first keys of a cluster."""

import base64
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from msgspec import structs

from strongroom_node.core.ceremonies.bodies import InitBody
from strongroom_node.core.ceremonies.errors import translate_errors
from strongroom_node.core.ceremonies.pgp import PGPRecipient, encrypt_shares, parse_recipient, parse_recipients
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.stored_keys import NO_KEY_SHARES
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.seal.shares import ShareConfig, split_key

_RECOVERY_FIELDS: Final = {
    "secret_shares": "recovery_shares",
    "secret_threshold": "recovery_threshold",
    "pgp_keys": "recovery_pgp_keys",
}
"""Each field that describes unseal keys, and its counterpart for recovery keys."""

_RECOVERY_KEYS_WARNING: Final = (
    'The seal "{kind}" unseals automatically, so {fields} were applied to the recovery keys. These are recovery keys:'
    " they authorize generate-root, rekey and a seal change"
)
_NO_RECOVERY_UNSEAL_WARNING: Final = ", but cannot unseal the server if the seal's key is lost."
_NO_ROOT_TOKEN_WARNING: Final = "The server is initialized, but no root token could be created: {cause}. {advice}"
_GENERATE_ROOT_ADVICE: Final = (
    'Keep these keys: they are not shown again. Fix the cause, add "generate-root" to enable_unauthenticated_access and'
    ' reload, {unseal} the server, and create a root token with "operator generate-root".'
)
_REINITIALIZE_ADVICE: Final = (
    "Without a token or recovery keys, no one can log in: fix the cause, empty the storage, and initialize again."
)


@dataclass(frozen=True, slots=True)
class InitRequest:
    """A validated init request. `share_config` applies to the unseal key or the recovery key."""

    share_config: ShareConfig
    recipients: tuple[PGPRecipient, ...] = ()
    root_recipient: PGPRecipient | None = None
    warnings: tuple[str, ...] = ()
    recovery_unseal: bool = False


@dataclass(frozen=True, slots=True)
class InitKeys:
    """The keys that init generated. Shares are as returned to the client: encrypted if PGP keys were provided."""

    root_key: bytes = field(repr=False)
    shares: tuple[bytes, ...] = field(repr=False)
    is_recovery: bool

    def build_response(self, root_token: str, warnings: Sequence[str]) -> dict[str, Any]:
        """Build the response in Vault's shape. Recovery keys and warnings are omitted when there are none."""
        response = build_key_fields("keys", () if self.is_recovery else self.shares)
        if self.is_recovery and self.shares:
            response |= build_key_fields("recovery_keys", self.shares)
        response["root_token"] = root_token
        if warnings:
            response["warnings"] = list(warnings)
        return response

    def explain_missing_token(self, cause: str) -> str:
        """Return the warning for an initialization that created these keys but no root token."""
        advice = _GENERATE_ROOT_ADVICE.format(unseal="restart" if self.is_recovery else "unseal")
        return _NO_ROOT_TOKEN_WARNING.format(cause=cause, advice=advice if self.shares else _REINITIALIZE_ADVICE)


async def validate_init(body: InitBody, key_store: RootKeyStore) -> InitRequest:
    """Validate a request. Raises BadRequest with Vault's messages, in Vault's order."""
    seal = key_store.seal
    if seal.stores_keys:
        body, warnings = _apply_to_recovery_keys(body, seal.kind)
    elif recovery_fields := [name for name in (*_RECOVERY_FIELDS.values(), "recovery_unseal") if getattr(body, name)]:
        raise BadRequest(f"parameters {','.join(recovery_fields)} not applicable to seal type {seal.kind}")
    if key_store.is_initialized:
        raise BadRequest("Vault is already initialized")
    if seal.stores_keys:
        share_config = ShareConfig(body.recovery_shares, body.recovery_threshold)
        if body.recovery_unseal and share_config == NO_KEY_SHARES:
            raise BadRequest("recovery_unseal needs recovery keys: set recovery_shares and recovery_threshold")
        init_request = replace(
            await _validate_share_config("recovery", share_config, body.recovery_pgp_keys),
            warnings=warnings,
            recovery_unseal=body.recovery_unseal,
        )
    else:
        init_request = await _validate_share_config(
            "seal", ShareConfig(body.secret_shares, body.secret_threshold), body.pgp_keys
        )
    if not body.root_token_pgp_key:
        return init_request
    with translate_errors():
        return replace(init_request, root_recipient=parse_recipient(body.root_token_pgp_key))


def _apply_to_recovery_keys(body: InitBody, seal_type: str) -> tuple[InitBody, tuple[str, ...]]:
    """Copy the unseal key fields to their recovery key counterparts, and return the new body and any warning.

    Raises BadRequest if a field and its counterpart have different values: either choice would surprise the operator.
    """
    provided_fields = {name: recovery_name for name, recovery_name in _RECOVERY_FIELDS.items() if getattr(body, name)}
    if not provided_fields:
        return body, ()
    conflicts = [
        name
        for name, recovery_name in provided_fields.items()
        if getattr(body, recovery_name) not in (0, [], getattr(body, name))
    ]
    if conflicts:
        raise BadRequest(
            f"parameters {','.join(conflicts)} not applicable to seal type {seal_type}: they differ from"
            f" {','.join(provided_fields[name] for name in conflicts)}; use only -recovery-shares, -recovery-threshold"
            " and -recovery-pgp-keys"
        )
    merged_body = structs.replace(
        body, **{recovery_name: getattr(body, name) for name, recovery_name in provided_fields.items()}
    )
    warning = _RECOVERY_KEYS_WARNING.format(kind=seal_type, fields=", ".join(provided_fields))
    return merged_body, (warning + ("." if body.recovery_unseal else _NO_RECOVERY_UNSEAL_WARNING),)


async def generate_keys(init_request: InitRequest, key_store: RootKeyStore) -> InitKeys:
    """Generate the keys, store them in one commit, and return the shares. Call with the ceremony lock held.

    Everything that can fail happens before the commit, because an error after it would lose the shares, and then no
    one could unseal.
    """
    root_key = key_store.generate_key()
    combined_key = key_store.generate_key()  # the unseal key or recovery key, which is split into shares
    has_shares = init_request.share_config != NO_KEY_SHARES
    shares = split_key(combined_key, init_request.share_config, key_store.entropy) if has_shares else []
    encrypted_shares = await encrypt_shares(shares, init_request.recipients)
    with translate_errors():
        await key_store.initialize(
            root_key, combined_key, init_request.share_config, recovery_unseal=init_request.recovery_unseal
        )
    return InitKeys(root_key, tuple(encrypted_shares), key_store.seal.stores_keys)


def build_key_fields(name: str, shares: Sequence[bytes]) -> dict[str, Any]:
    """Return the shares in hex and in base64, under Vault's two field names."""
    return {
        name: [share.hex() for share in shares],
        f"{name}_base64": [base64.b64encode(share).decode() for share in shares],
    }


async def _validate_share_config(key_kind: str, share_config: ShareConfig, pgp_keys: Sequence[str]) -> InitRequest:
    with translate_errors(f"invalid {key_kind} configuration: "):
        if key_kind != "recovery" or share_config != NO_KEY_SHARES or pgp_keys:
            share_config.check()
        return InitRequest(share_config, await parse_recipients(pgp_keys, share_config.shares))
