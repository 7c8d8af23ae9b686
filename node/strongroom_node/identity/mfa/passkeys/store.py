"""One entity's passkeys, used challenges and invitation for one WebAuthn method."""

import hashlib
import hmac
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from strongroom_node.identity.mfa import records
from strongroom_node.identity.mfa.passkeys import challenges, options
from strongroom_node.identity.mfa.passkeys.challenges import ChallengeScope, Purpose
from strongroom_node.identity.mfa.records import Invitation, MFAAttempts, MFAMethod, Passkey, WebAuthnSettings
from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.identity.mfa.store import MFAStore
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.crypto.entropy import random_base62, random_bytes, random_uuid
from strongroom_storage.transaction import Transaction
lazy from strongroom_node.identity.mfa.passkeys import verification

_VERIFICATION_MODULE: Final = "strongroom_node.identity.mfa.passkeys.verification"

PASSKEYS_MAX: Final = 16
"""Passkeys per entity and method. Every challenge lists them all, and a browser tries each on a security key."""
_INVITATION_CHARACTERS: Final = 32
"""190 bits, so that guesses need no rate limit."""


class Proof(NamedTuple):
    """What authorizes a change to an entity's passkeys. `has_other_factor` is a validated enrollment method."""

    invitation: str = ""
    assertion: str = ""
    has_other_factor: bool = False

    def __repr__(self) -> str:
        """Omit the invitation."""
        return "<Proof>"


class EntityPasskeys:
    """The passkeys of one entity for one method. Each change and its proof are one transaction."""

    def __init__(self, store: MFAStore, method: MFAMethod, entity_id: str, *, generation: int = 0) -> None:
        """Raise BadRequest if the method has another type. Only invitations need the entity's `generation`."""
        if not isinstance(method.settings, WebAuthnSettings):
            raise BadRequest("the MFA method is not of type webauthn")
        self.method = method
        self.settings = method.settings
        self._store = store
        self._entity_id = entity_id
        self._generation = generation
        self._user_handle = options.derive_user_handle(method.id, entity_id)
        self._passkeys_key = f"{records.SECRET_PREFIX}{method.id}/{entity_id}"
        self._attempts_key = f"{records.ATTEMPTS_PREFIX}{method.id}/{entity_id}"
        self._invitation_key = f"{records.INVITATION_PREFIX}{method.id}/{entity_id}"

    def list_all(self) -> tuple[Passkey, ...]:
        """Return the passkeys, oldest first."""
        return self._store.view.get_cached(self._passkeys_key, records.decode_passkeys) or ()

    def build_options(self, scope: ChallengeScope, user_name: str) -> dict[str, Any]:
        """Return the browser's options with a new challenge. Raises BadRequest if no passkey could sign it."""
        nonce = random_bytes(challenges.NONCE_BYTES)
        key = self.settings.challenge_key
        challenge = challenges.build_challenge(key, self._entity_id, scope, nonce, self._store.now())
        passkeys = self.list_all()
        if scope.purpose is Purpose.CREATE:
            _require_room(passkeys)
            return options.build_creation_options(self.settings, challenge, self._user_handle, user_name, passkeys)
        if not passkeys:
            raise BadRequest(
                f'no passkey is enrolled for MFA method "{self.method.name or self.method.id}"; '
                "ask an administrator for an invitation"
            )
        return options.build_request_options(self.settings, challenge, passkeys)

    async def verify(self, assertion: str, scope: ChallengeScope) -> None:
        """Verify an assertion and use up its challenge. Raises FactorRejected."""
        await import_in_thread(_VERIFICATION_MODULE)
        with self._store.view.transaction() as tx:
            self._use_assertion(tx, assertion, scope)
        await tx.commit()

    async def enroll(self, credential: str, name: str, session: str, proof: Proof) -> Passkey:
        """Add a passkey. Raises FactorRejected for the proof, and BadRequest for the credential."""
        await import_in_thread(_VERIFICATION_MODULE)
        with self._store.view.transaction() as tx:
            self._require_method(tx)
            # A passcode can be phished, so it must not add a passkey beside the ones that resist phishing.
            if not proof.has_other_factor or self._read(tx):
                self._use_proof(tx, proof, ChallengeScope(Purpose.ENROLL, session))
            try:
                passkey, challenge = verification.verify_registration(
                    self.settings, credential, self._user_handle, self._store.now()
                )
                self._use_challenge(tx, challenge, ChallengeScope(Purpose.CREATE, session))
            except FactorRejected as rejection:
                raise BadRequest(str(rejection)) from None
            passkeys = self._read(tx)
            _require_room(passkeys)
            if any(other.credential_id == passkey.credential_id for other in passkeys):
                raise BadRequest("the passkey is already enrolled")
            if not passkeys:  # an unused invitation for the first passkey must not be able to remove it
                tx.delete(self._invitation_key)
            passkey = replace(passkey, id=random_uuid(), name=name)
            self._write(tx, (*passkeys, passkey))
        await tx.commit()
        return passkey

    async def remove(self, passkey_id: str, session: str, proof: Proof) -> None:
        """Remove a passkey for its owner. Raises FactorRejected for the proof, and BadRequest for the ID."""
        await import_in_thread(_VERIFICATION_MODULE)
        with self._store.view.transaction() as tx:
            self._use_proof(tx, proof, ChallengeScope(Purpose.REMOVE, session, passkey_id))
            self._delete(tx, passkey_id)
        await tx.commit()

    async def rename(self, passkey_id: str, name: str) -> None:
        """Rename a passkey. Raises BadRequest if none has this ID."""
        with self._store.view.transaction() as tx:
            self._update(tx, replace(self._require_passkey(tx, passkey_id), name=name))
        await tx.commit()

    # --- for administrators --------------------------------------------------------------------------

    async def destroy(self, passkey_id: str) -> None:
        """Remove a passkey without a proof. Raises BadRequest if none has this ID."""
        with self._store.view.transaction() as tx:
            self._delete(tx, passkey_id)
        await tx.commit()

    async def destroy_all(self) -> None:
        """Remove all passkeys and the invitation. The used challenges stay, so that none can be replayed."""
        with self._store.view.transaction() as tx:
            tx.delete(self._passkeys_key)
            tx.delete(self._invitation_key)
        await tx.commit()

    def get_invitation(self) -> Invitation | None:
        """Return the invitation, or None if there is none or it is no longer valid."""
        invitation = self._store.view.get_cached(self._invitation_key, records.decode_invitation)
        return (
            invitation if invitation is not None and invitation.is_valid(self._store.now(), self._generation) else None
        )

    def is_entity_enrolled(self) -> bool:
        """Return whether the entity has a passkey or a TOTP secret for any method."""
        return any(self._store.has_secret(method.id, self._entity_id) for method in self._store.list_methods())

    async def invite(self, expire_time: float, *, is_reset: bool = False) -> str:
        """Create an invitation that replaces any earlier one, and return it. Only its hash is stored.

        Raises BadRequest if the entity has a passkey, unless the caller has authorized a reset.
        """
        code = random_base62(_INVITATION_CHARACTERS)
        with self._store.view.transaction() as tx:
            self._require_method(tx)
            if self._read(tx) and not is_reset:
                raise BadRequest("the entity has just enrolled a passkey; repeat the request to invite it again")
            invitation = Invitation(digest=_hash(code), expire_time=expire_time, entity_generation=self._generation)
            tx.put(self._invitation_key, records.encode(invitation))
        await tx.commit()
        return code

    async def revoke_invitation(self) -> None:
        """Delete the invitation if there is one."""
        with self._store.view.transaction() as tx:
            tx.delete(self._invitation_key)
        await tx.commit()

    # --- inside a transaction ------------------------------------------------------------------------

    def _use_proof(self, tx: Transaction, proof: Proof, scope: ChallengeScope) -> None:
        if proof.invitation:
            self._use_invitation(tx, proof.invitation)
        elif proof.assertion:
            self._use_assertion(tx, proof.assertion, scope)
        else:
            raise FactorRejected("this needs an assertion of an enrolled passkey, or an administrator's invitation")

    def _use_invitation(self, tx: Transaction, code: str) -> None:
        invitation = tx.get_cached(self._invitation_key, records.decode_invitation)
        if (
            invitation is None
            or not invitation.is_valid(self._store.now(), self._generation)
            or not hmac.compare_digest(invitation.digest, _hash(code))
        ):
            raise FactorRejected("the invitation is wrong, used or expired")
        tx.delete(self._invitation_key)

    def _use_assertion(self, tx: Transaction, assertion: str, scope: ChallengeScope) -> None:
        passkey, challenge = verification.verify_assertion(self.settings, assertion, self._read(tx), self._store.now())
        self._use_challenge(tx, challenge, scope)
        self._update(tx, passkey)

    def _use_challenge(self, tx: Transaction, challenge: bytes, scope: ChallengeScope) -> None:
        now = self._store.now()
        used = challenges.check_challenge(self.settings.challenge_key, self._entity_id, scope, challenge, now)
        attempts = tx.get_cached(self._attempts_key, records.decode_attempts) or MFAAttempts()
        used_challenges = challenges.add_used_challenge(attempts.used_challenges, used, now)
        tx.put(self._attempts_key, records.encode(MFAAttempts(used_challenges=used_challenges)))

    def _require_method(self, tx: Transaction) -> None:
        if tx.get(records.METHOD_PREFIX + self.method.id) is None:
            raise BadRequest("the MFA method has been deleted")

    def _require_passkey(self, tx: Transaction, passkey_id: str) -> Passkey:
        for passkey in self._read(tx):
            if passkey.id == passkey_id:
                return passkey
        raise BadRequest("the entity has no passkey with this ID")

    def _update(self, tx: Transaction, updated: Passkey) -> None:
        self._write(tx, [updated if passkey.id == updated.id else passkey for passkey in self._read(tx)])

    def _delete(self, tx: Transaction, passkey_id: str) -> None:
        deleted = self._require_passkey(tx, passkey_id)
        self._write(tx, [passkey for passkey in self._read(tx) if passkey != deleted])

    def _read(self, tx: Transaction) -> tuple[Passkey, ...]:
        return tx.get_cached(self._passkeys_key, records.decode_passkeys) or ()

    def _write(self, tx: Transaction, passkeys: Sequence[Passkey]) -> None:
        if passkeys:
            tx.put(self._passkeys_key, records.encode(passkeys))
        else:
            tx.delete(self._passkeys_key)


def _require_room(passkeys: Sequence[Passkey]) -> None:
    if len(passkeys) >= PASSKEYS_MAX:
        raise BadRequest(f"an entity can have at most {PASSKEYS_MAX} passkeys for one MFA method; remove one first")


def _hash(code: str) -> bytes:
    return hashlib.sha256(code.encode()).digest()
