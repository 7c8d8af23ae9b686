"""`sys/generate-root`: generates a root token when a threshold of key shares is submitted."""

import base64
from collections.abc import Awaitable, Callable
from typing import Any, Final

from strongroom_node.core.ceremonies.bodies import GenerateRootBody
from strongroom_node.core.ceremonies.errors import translate_errors
from strongroom_node.core.ceremonies.pgp import parse_recipient
from strongroom_node.core.ceremonies.rekey import require_cancel_permission, require_replaceable
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.stored_keys import NO_KEY_SHARES
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.crypto.entropy import random_base62, random_uuid
from strongroom_storage.seal.errors import CeremonyRejected, SealError
from strongroom_storage.seal.progress import RootGeneration, mask_token
from strongroom_storage.seal.shares import check_share_length_bounds, combine_shares

TOKEN_CHARACTERS: Final = 28
"""The length of a root token: "hvs." and 24 characters. A one-time password has the same length."""


class GenerateRoot:
    """Root token generation on this node, with at most one attempt at a time."""

    def __init__(
        self,
        key_store: RootKeyStore,
        create_token: Callable[[], Awaitable[str]],
        revoke_token: Callable[[str], Awaitable[None]],
    ) -> None:
        self._key_store = key_store
        self._create_token = create_token
        self._revoke_token = revoke_token
        self._attempt: RootGeneration | None = None

    def reset(self) -> None:
        """Drop the attempt and wipe its shares."""
        if self._attempt is not None:
            self._attempt.wipe()
            self._attempt = None

    def get_status(self, otp: str = "") -> dict[str, Any]:
        """Return the attempt's progress. Only `start` passes `otp`, so it is revealed once. Raises Sealed."""
        self._require_unsealed()
        attempt = self._attempt
        return {
            "nonce": "" if attempt is None else attempt.nonce,
            "started": attempt is not None,
            "progress": 0 if attempt is None else len(attempt.shares),
            "required": self._key_store.read_share_config().threshold,
            "complete": False,
            "encoded_token": "",
            "encoded_root_token": "",
            "pgp_fingerprint": "" if attempt is None else attempt.pgp_fingerprint,
            "otp": otp,
            "otp_length": TOKEN_CHARACTERS,
        }

    async def start(self, body: GenerateRootBody, *, is_authorized: bool = False) -> dict[str, Any]:
        """Start an attempt. Without an OTP or a PGP key, generate an OTP and return it in this response only.

        Raises BadRequest. An authorized caller (`is_authorized`) may replace an attempt that was started without a
        token.
        """
        self._require_unsealed()
        generated_otp = "" if body.otp or body.pgp_key else random_base62(TOKEN_CHARACTERS)
        otp = body.otp or generated_otp
        fingerprint = ""
        if otp:
            if len(otp.encode(errors="replace")) != TOKEN_CHARACTERS:
                raise BadRequest("OTP string is wrong length")
        else:
            with translate_errors("error parsing PGP key: "):
                fingerprint = parse_recipient(body.pgp_key).fingerprint
        pgp_key = "" if otp else body.pgp_key
        attempt = RootGeneration(random_uuid(), otp, pgp_key, fingerprint, requires_token=is_authorized)
        await self._key_store.run_exclusive(lambda: self._start_attempt(attempt))
        return self.get_status(generated_otp)

    async def cancel(self, *, is_authorized: bool = False) -> None:
        """Cancel any attempt. Raises PermissionDenied if it was started with a token and the caller has none."""
        self._require_unsealed()
        await self._key_store.run_exclusive(lambda: self._cancel_attempt(is_authorized=is_authorized))

    async def submit_share(self, share: bytes, nonce: str, *, is_authorized: bool = False) -> dict[str, Any]:
        """Submit one share. The last one returns the token, XORed with the OTP or PGP-encrypted. Raises BadRequest.

        After a wrong set of shares, collection restarts under the same nonce. If the wrong set also had shares from
        unauthenticated callers, the shares that were submitted with a token are kept, because they may be correct.
        """
        return await self._key_store.run_exclusive(
            lambda: self._submit_share(share, nonce, is_authorized=is_authorized)
        )

    async def _start_attempt(self, attempt: RootGeneration) -> None:
        self._require_unsealed()
        require_replaceable(self._attempt, "root generation", is_authorized=attempt.requires_token)
        self.reset()
        self._attempt = attempt

    async def _cancel_attempt(self, *, is_authorized: bool) -> None:
        # Checked under the lock, because the attempt may have changed.
        require_cancel_permission(self._attempt, is_authorized=is_authorized)
        self.reset()

    async def _submit_share(self, share: bytes, nonce: str, *, is_authorized: bool) -> dict[str, Any]:
        self._require_unsealed()
        with translate_errors():
            check_share_length_bounds(share)
            attempt = self._attempt
            if attempt is None:
                raise CeremonyRejected("no root generation in progress")
            share_config = self._key_store.read_share_config()
            if share_config == NO_KEY_SHARES:
                raise CeremonyRejected("no recovery key found")
            shares = attempt.submit_share(nonce, share, share_config.threshold, is_authenticated=is_authorized)
        if shares is None:
            return self._build_response(attempt, len(attempt.shares), "")
        with translate_errors("failed to compute root key: "):
            key = combine_shares(shares, share_config.threshold)
        with translate_errors("root generation aborted: "):
            await self._key_store.authenticate_with_verifier(key)
        response = self._build_response(attempt, share_config.threshold, await self._create_encoded_token(attempt))
        self.reset()
        return response

    def _build_response(self, attempt: RootGeneration, progress: int, encoded_token: str) -> dict[str, Any]:
        threshold = self._key_store.read_share_config().threshold
        return {
            "nonce": attempt.nonce,
            "started": True,
            "progress": progress,
            "required": threshold,
            "complete": progress == threshold,
            "encoded_token": encoded_token,
            "encoded_root_token": encoded_token,
            "pgp_fingerprint": attempt.pgp_fingerprint,
            "otp": "",
            "otp_length": 0,
        }

    async def _create_encoded_token(self, attempt: RootGeneration) -> str:
        """Create and encode a root token. If encoding fails, revoke the token so that none is left untracked."""
        token = await self._create_token()
        try:
            with translate_errors():
                if attempt.otp:
                    return base64.b64encode(mask_token(token, attempt.otp)).decode().rstrip("=")
                return base64.b64encode(parse_recipient(attempt.pgp_key).encrypt(token.encode())).decode()
        except BadRequest, SealError, RuntimeError:
            await self._revoke_token(token)
            raise

    def _require_unsealed(self) -> None:
        with translate_errors():
            self._key_store.barrier.require_unsealed()
