"""`sys/rekey` and `sys/rekey-recovery-key`: replace the key shares, optionally verifying the new ones first."""

import base64
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final

from strongroom_node.core.ceremonies.bodies import RekeyBody
from strongroom_node.core.ceremonies.errors import translate_errors
from strongroom_node.core.ceremonies.init import build_key_fields
from strongroom_node.core.ceremonies.key_records import build_shamir_records
from strongroom_node.core.ceremonies.pgp import encrypt_shares, parse_recipients
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.stored_keys import NO_KEY_SHARES
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, Unavailable
from strongroom_storage import codec
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.seal.errors import CeremonyRejected, ShareConfigInvalid, ShareInvalid, UnwrapFailed
from strongroom_storage.seal.progress import RekeyParameters, RekeyProgress, RootGeneration, group_by_fingerprint
from strongroom_storage.seal.shares import (
    ShareConfig,
    check_share_length_bounds,
    combine_shares,
    decode_share,
    split_key,
)

BACKUP_PREFIX: Final = "core/backup/"
"""PGP-encrypted shares, stored behind the barrier in case the response of a rekey is lost."""

_NOT_IN_EFFECT_MESSAGE: Final = (
    "these keys are not in effect, and no rekey awaits them: it was canceled, the active node has changed, or they are"
    " too few"
)
"""The CLI and the UI match the first six words."""


OnRootKeyChange = Callable[[bytes], Awaitable[Mapping[str, bytes | None]]]
"""Sends the next root key to the other members, and returns other records to replace in the same commit, by path.

Raises Unavailable, in which case nothing is replaced.
"""


async def ignore_root_key_change(_root_key: bytes) -> Mapping[str, bytes | None]:
    """Do nothing and return no extra records. This is the default `OnRootKeyChange` callback."""
    return {}


class Rekey:
    """One type of rekey on this node: of the unseal key (and root key), or of the recovery key.

    `on_root_key_change` is called before a new root key takes effect.
    """

    def __init__(self, key_store: RootKeyStore, on_root_key_change: OnRootKeyChange, *, is_recovery: bool) -> None:
        self._warning_sources: list[Callable[[], list[str]]] = []
        self._on_root_key_change = on_root_key_change
        self._key_store = key_store
        self._is_recovery = is_recovery
        self._progress: RekeyProgress | None = None
        self._backup_name = "recovery-keys" if is_recovery else "unseal-keys"

    def reset(self) -> None:
        """Drop the rekey in progress and wipe its shares."""
        if self._progress is not None:
            self._progress.wipe()
            self._progress = None

    def discard_unverified_key(self) -> None:
        """Drop a key that awaits verification. Call this when the node stops being active.

        The next active node reports that key as void, so it must not take effect if this node is elected again.
        """
        if self._progress is not None and self._progress.is_verifying:
            self.reset()

    def get_status(self) -> dict[str, Any]:
        """Return the progress of the rekey. Raises Sealed."""
        self._require_unsealed()
        progress = self._progress
        parameters = RekeyParameters(NO_KEY_SHARES) if progress is None else progress.parameters
        status = {
            "nonce": "" if progress is None else progress.nonce,
            "started": progress is not None,
            "t": parameters.share_config.threshold,
            "n": parameters.share_config.shares,
            "progress": 0 if progress is None else len(progress.shares),
            "required": self._key_store.read_share_config().threshold,
            "pgp_fingerprints": list(parameters.pgp_fingerprints) or None,
            "backup": parameters.has_backup,
            "verification_required": parameters.requires_verification,
        }
        if progress is not None and progress.is_verifying:
            status["verification_nonce"] = progress.verification_nonce
        return status | _build_added_fields(parameters)

    async def start(self, body: RekeyBody, *, is_authorized: bool = False) -> dict[str, Any]:
        """Start a rekey and return its status with the nonce. Raises BadRequest, also if one is in progress.

        An authorized caller (`is_authorized`) may replace a rekey that was started without a token.
        """
        self._require_unsealed()
        _check_pgp_keys(body)
        require_replaceable(self._progress, "rekey", is_authorized=is_authorized)
        parameters = await self._validate_request(body)
        await self._key_store.run_exclusive(
            lambda: self._start_rekey(RekeyProgress(parameters, random_uuid(), requires_token=is_authorized))
        )
        warnings = [warning for list_warnings in self._warning_sources for warning in list_warnings()]
        if self.lacks_recovery_keys:
            warnings.append("There are no recovery keys yet. Create them with sys/rotate/recovery/init instead.")
        return self.get_status() | ({"warnings": warnings} if warnings else {})

    @property
    def lacks_recovery_keys(self) -> bool:
        """Return whether this is the recovery rekey of a cluster that was initialized without recovery keys."""
        return (
            self._is_recovery
            and self._key_store.seal.stores_keys
            and self._key_store.read_share_config() == NO_KEY_SHARES
        )

    async def create_first_recovery_keys(self, body: RekeyBody) -> dict[str, Any]:
        """Generate the first recovery keys, for which there are no old shares to collect. Raises BadRequest.

        The caller must have authorized the request's token, because no key shares authorize this operation.
        """
        _check_pgp_keys(body)
        parameters = await self._validate_request(body)

        async def generate_keys() -> dict[str, Any]:
            self._require_unsealed()
            if not self.lacks_recovery_keys:
                raise BadRequest("recovery keys already exist")
            if self._progress is not None and not self._progress.parameters.is_verification_manual:
                self.reset()  # its client has not verified the keys, as after a lost response
            progress = RekeyProgress(parameters, random_uuid(), requires_token=True)
            await self._start_rekey(progress)
            try:
                response = await self._generate_new_key(progress, auto_verify=body.auto_verify)
            except BaseException:
                self.reset()
                raise
            return response | {"t": parameters.share_config.threshold, "n": parameters.share_config.shares}

        return await self._key_store.run_exclusive(generate_keys)

    def add_warning_source(self, list_warnings: Callable[[], list[str]]) -> None:
        """Add a function that returns warnings for the operator who starts a rekey."""
        self._warning_sources.append(list_warnings)

    async def cancel(self, *, is_authorized: bool = False) -> None:
        """Cancel the rekey, if any. Raises PermissionDenied if it was started with a token and the caller has none."""
        self._require_unsealed()
        await self._key_store.run_exclusive(lambda: self._cancel_rekey(is_authorized=is_authorized))

    async def submit_share(
        self, share: bytes, nonce: str, *, is_authorized: bool = False, auto_verify: bool = False
    ) -> dict[str, Any]:
        """Submit one old share. The last one generates the new key and returns its shares.

        With `auto_verify`, unencrypted shares await verification, even if the rekey was started without it.

        Raises BadRequest. After a wrong set of shares, collection restarts. If the wrong set also had shares from
        unauthenticated callers, the shares that were submitted with a token are kept, because they may be correct.
        """
        return await self._key_store.run_exclusive(
            lambda: self._submit_share(share, nonce, is_authorized=is_authorized, auto_verify=auto_verify)
        )

    async def submit_verification_share(
        self, share: bytes, nonce: str, *, is_authorized: bool = False
    ) -> dict[str, Any]:
        """Submit one new share. The last one puts the new key into effect. A wrong set restarts the verification.

        The restart uses a new nonce, unless the rekey was started with a token: unauthenticated clients could otherwise
        keep changing the nonce.
        """
        return await self._key_store.run_exclusive(
            lambda: self._submit_verification_share(share, nonce, is_authorized=is_authorized)
        )

    async def verify_shares(self, encoded_shares: Sequence[str]) -> dict[str, Any]:
        """Put the new key into effect with all its shares at once. Raises BadRequest unless it is then in effect.

        This can be repeated, also on the next active node, so a client whose response was lost learns the outcome.
        """
        with translate_errors():
            shares = [decode_share(share) for share in encoded_shares]
            for share in shares:
                check_share_length_bounds(share)
            key = combine_shares(shares, len(shares))
        await self._key_store.run_exclusive(lambda: self._verify_key(key))
        return {"complete": True}

    def get_verification_status(self) -> dict[str, Any]:
        """Return the progress of the verification. Raises BadRequest if no rekey is in progress."""
        self._require_unsealed()
        progress = self._progress
        if progress is None:
            raise BadRequest("no rekey configuration found")
        return {
            "nonce": progress.verification_nonce,
            "started": progress.is_verifying,
            "t": progress.parameters.share_config.threshold,
            "n": progress.parameters.share_config.shares,
            "progress": len(progress.verification_shares),
        }

    async def restart_verification(self, *, is_authorized: bool = False) -> dict[str, Any]:
        """Discard the new shares submitted so far, and return the status with a new nonce. Raises like `cancel`."""
        self._require_unsealed()
        await self._key_store.run_exclusive(lambda: self._restart_verification(is_authorized=is_authorized))
        return self.get_verification_status()

    def read_backup(self) -> dict[str, Any]:
        """Return the encrypted shares of the last rekey with a backup. Raises BadRequest if there are none."""
        with translate_errors():
            record = self._key_store.barrier.view(BACKUP_PREFIX).get(self._backup_name)
        if record is None:
            raise BadRequest("no backed-up keys found")
        backup = codec.unpack(record)
        base64_shares = {
            fingerprint: [base64.b64encode(bytes.fromhex(share)).decode() for share in shares]
            for fingerprint, shares in backup["keys"].items()
        }
        return {"nonce": backup["nonce"], "keys": backup["keys"], "keys_base64": base64_shares}

    async def delete_backup(self) -> None:
        """Delete the encrypted shares, if there are any."""
        with translate_errors():
            with self._key_store.barrier.view(BACKUP_PREFIX).transaction() as tx:
                tx.delete(self._backup_name)
            await tx.commit()

    async def _start_rekey(self, progress: RekeyProgress) -> None:
        self._require_unsealed()
        require_replaceable(self._progress, "rekey", is_authorized=progress.requires_token)
        self.reset()
        self._progress = progress

    async def _cancel_rekey(self, *, is_authorized: bool) -> None:
        # Checked under the lock, because the rekey may have changed.
        require_cancel_permission(self._progress, is_authorized=is_authorized)
        self.reset()

    async def _restart_verification(self, *, is_authorized: bool) -> None:
        require_cancel_permission(self._progress, is_authorized=is_authorized)
        if self._progress is not None:
            self._progress.restart_verification(random_uuid())

    async def _submit_share(
        self, share: bytes, nonce: str, *, is_authorized: bool, auto_verify: bool
    ) -> dict[str, Any]:
        self._require_unsealed()
        with translate_errors():
            check_share_length_bounds(share)
            progress = self._require_started("recovery rekey" if self._is_recovery else "barrier rekey")
            share_config = self._key_store.read_share_config()
            if share_config == NO_KEY_SHARES:
                raise CeremonyRejected("no recovery key found")
            operation_name = "rekey" if self._is_recovery else "generation"
            shares = progress.submit_share(
                nonce, share, share_config.threshold, operation_name, is_authenticated=is_authorized
            )
        if shares is None:
            return self.get_status()
        await self._authenticate(shares, share_config.threshold)
        return await self._generate_new_key(progress, auto_verify=auto_verify)

    async def _submit_verification_share(self, share: bytes, nonce: str, *, is_authorized: bool) -> dict[str, Any]:
        self._require_unsealed()
        with translate_errors():
            check_share_length_bounds(share)
            progress = self._require_started("rekey")
            shares = progress.submit_verification_share(nonce, share, is_authenticated=is_authorized)
        if shares is None:
            return self.get_verification_status()
        try:
            key = combine_shares(shares, progress.parameters.share_config.threshold)
        except ShareInvalid as error:
            _reset_verification_nonce(progress)
            raise BadRequest(f"failed to compute key for verification: {error}") from error
        if not progress.matches(key):
            _reset_verification_nonce(progress)
            raise BadRequest("rekey verification failed; incorrect key shares supplied")
        await self._commit_new_key(key, progress.parameters)
        self.reset()
        return {"nonce": nonce, "complete": True}

    async def _verify_key(self, key: bytes) -> None:
        self._require_unsealed()
        if self._progress is not None and self._progress.matches(key):
            await self._commit_new_key(key, self._progress.parameters)
            self.reset()
            return
        with translate_errors():
            try:
                await self._key_store.authenticate_with_verifier(key)
            except UnwrapFailed as error:
                raise BadRequest(_NOT_IN_EFFECT_MESSAGE) from error

    async def _validate_request(self, body: RekeyBody) -> RekeyParameters:
        share_config = ShareConfig(body.secret_shares, body.secret_threshold)
        with translate_errors():
            if self._key_store.seal.stores_keys and not self._is_recovery:
                # the new root key goes only to the seal, so there are no shares
                share_config = ShareConfig(1, 1)
                if body.pgp_keys:
                    raise ShareConfigInvalid("PGP key encryption not supported when using stored keys")
                if body.backup:
                    raise ShareConfigInvalid("key backup not supported when using stored keys")
                if body.require_verification:
                    raise ShareConfigInvalid(
                        "requiring verification not supported when rekeying the barrier key with recovery keys"
                    )
        name = "recovery" if self._is_recovery else "rekey seal"
        with translate_errors(f"invalid {name} configuration: "):
            share_config.check()
            recipients = await parse_recipients(body.pgp_keys, share_config.shares)
        fingerprints = tuple(recipient.fingerprint for recipient in recipients)
        with translate_errors():
            recovery_unseal = await self._validate_seal_fields(body)
        return RekeyParameters(
            share_config,
            tuple(body.pgp_keys),
            fingerprints,
            body.backup,
            body.require_verification,
            recovery_unseal,
            tuple(sorted(set(body.skip_seals))),
            is_verification_manual=body.require_verification and not body.auto_verify,
        )

    async def _validate_seal_fields(self, body: RekeyBody) -> bool:
        """Check the seals before key holders are called, and return whether the new recovery keys will unseal."""
        key_store = self._key_store
        if not self._is_recovery:
            if body.recovery_unseal is not None:
                raise BadRequest("recovery_unseal applies only to a rekey of the recovery keys")
            await key_store.check_rekey(body.skip_seals)
            return False
        if body.skip_seals:
            raise BadRequest("skip_seals does not apply to the recovery keys, whose rekey needs none of several seals")
        if body.recovery_unseal is None:
            public_key = key_store.stored.read_recovery_public_key(key_store.barrier.keys.root_key())
            return public_key is not None and public_key.can_unseal
        return body.recovery_unseal

    async def _authenticate(self, shares: Sequence[bytes], threshold: int) -> None:
        """Raise BadRequest unless the shares combine to the current unseal or recovery key."""
        key_store = self._key_store
        with translate_errors(f"failed to compute {'recovery' if self._is_recovery else 'root'} key: "):
            key = combine_shares(shares, threshold)
        error_prefix = "recovery key verification failed" if key_store.seal.stores_keys else "failed to read root key"
        with translate_errors(f"{error_prefix}: "):
            await key_store.authenticate(key)

    async def _generate_new_key(self, progress: RekeyProgress, *, auto_verify: bool) -> dict[str, Any]:
        """Generate the new key after authentication, and either put it into effect or await its verification."""
        key_store, parameters = self._key_store, progress.parameters
        new_key = key_store.generate_key()
        returns_shares = self._is_recovery or not key_store.seal.stores_keys
        shares = split_key(new_key, parameters.share_config, key_store.entropy) if returns_shares else []
        with translate_errors():
            recipients = await parse_recipients(parameters.pgp_keys, parameters.share_config.shares)
            encrypted_shares = await encrypt_shares(shares, recipients)
        if parameters.has_backup:
            await self._store_backup(progress, encrypted_shares)
        requires_verification = parameters.requires_verification or (auto_verify and returns_shares and not recipients)
        response = {
            "nonce": progress.nonce,
            "complete": True,
            **build_key_fields("keys", encrypted_shares),
            "pgp_fingerprints": list(parameters.pgp_fingerprints) or None,
            "backup": parameters.has_backup,
            "verification_required": requires_verification,
            **_build_added_fields(parameters),
        }
        if requires_verification:
            progress.begin_verification(new_key, random_uuid())
            return response | {"verification_nonce": progress.verification_nonce}
        await self._commit_new_key(new_key, parameters)
        self.reset()
        return response

    async def _commit_new_key(self, new_key: bytes, parameters: RekeyParameters) -> None:
        """Put the new key into effect in one commit, after which only the new shares work."""
        key_store = self._key_store
        if key_store.active_seal is not key_store.seal:  # the new keys would be wrapped by the wrong seal
            raise BadRequest(
                "cannot rekey: the active node's configured seal is not the seal that wrapped the stored keys"
            )
        with translate_errors():
            old_records = key_store.stored.export()
            root_key = key_store.generate_key()
            if self._is_recovery:
                records = await key_store.build_recovery_records(
                    new_key, parameters.share_config, can_unseal=parameters.recovery_unseal
                )
            elif key_store.seal.stores_keys:
                records = await key_store.build_rotation_records(root_key, parameters.skip_seals)
            else:
                records = await build_shamir_records(root_key, new_key, parameters.share_config)
            if key_store.stored.export() != old_records:  # by a restore or another leader, during the KMS calls
                raise Unavailable("the stored keys were replaced concurrently, so nothing was changed")
            if self._is_recovery:
                await key_store.barrier.put_plain(records)  # stored without barrier encryption
            else:
                await key_store.barrier.keyring.rekey(root_key, records, await self._on_root_key_change(root_key))

    async def _store_backup(self, progress: RekeyProgress, encrypted_shares: Sequence[bytes]) -> None:
        keys = group_by_fingerprint(progress.parameters.pgp_fingerprints, encrypted_shares)
        with translate_errors():
            with self._key_store.barrier.view(BACKUP_PREFIX).transaction() as tx:
                tx.put(self._backup_name, codec.pack({"nonce": progress.nonce, "keys": keys}))
            await tx.commit()

    def _require_started(self, name: str) -> RekeyProgress:
        if self._progress is None:
            raise CeremonyRejected(f"no {name} in progress")
        return self._progress

    def _require_unsealed(self) -> None:
        with translate_errors():
            self._key_store.barrier.require_unsealed()


def _build_added_fields(parameters: RekeyParameters) -> dict[str, Any]:
    """Return the status fields that show key holders what they approve beyond Vault's parameters."""
    fields = {
        "recovery_unseal": parameters.recovery_unseal,
        "skip_seals": list(parameters.skip_seals),
        "manual_verification": parameters.is_verification_manual,
    }
    return {name: value for name, value in fields.items() if value}


def _check_pgp_keys(body: RekeyBody) -> None:
    if body.backup and not body.pgp_keys:
        raise BadRequest("cannot request a backup of the new keys without providing PGP keys for encryption")
    if body.pgp_keys and len(body.pgp_keys) != body.secret_shares:
        raise BadRequest("incorrect number of PGP keys for rekey")


def require_replaceable(attempt: RekeyProgress | RootGeneration | None, name: str, *, is_authorized: bool) -> None:
    """Raise BadRequest if a rekey or root token generation is in progress that this caller may not replace."""
    if attempt is not None and (attempt.requires_token or not is_authorized):
        raise BadRequest(f"{name} already in progress")


def require_cancel_permission(attempt: RekeyProgress | RootGeneration | None, *, is_authorized: bool) -> None:
    """Raise PermissionDenied if an unauthorized caller tries to cancel an attempt that was started with a token."""
    if attempt is not None and attempt.requires_token and not is_authorized:
        raise PermissionDenied("this operation was started with a token, so canceling it requires a token")


def _reset_verification_nonce(progress: RekeyProgress) -> None:
    """Restart the verification with a new nonce after wrong shares, unless the rekey was started with a token."""
    if not progress.requires_token:
        progress.restart_verification(random_uuid())
