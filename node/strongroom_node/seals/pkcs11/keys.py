"""Wrap data keys in an HSM. Each call opens its own session, so the seal recovers when the HSM restarts."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, TypeVar

import pkcs11
from pkcs11 import MGF, Attribute, GCMParams, KeyType, Mechanism, MechanismFlag, ObjectClass, PKCS11Error, Session

from strongroom_node.seals.pkcs11.settings import AES_GCM, RSA_OAEP, KeyReference, PKCS11Settings
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.seal.errors import SealError, SealRefused, SealUnavailable, UnwrapFailed
from strongroom_storage.seal.wrapped import WrappedKey

T = TypeVar("T")

CALL_TIMEOUT_SECONDS: Final = 10.0
"""Covers a login and one operation. A smart card needs a few seconds."""

KEY_ID_BYTES: Final = 8

_PIN_ERRORS: Final = (pkcs11.PinExpired, pkcs11.PinIncorrect, pkcs11.PinInvalid, pkcs11.PinLenRange, pkcs11.PinLocked)
_MECHANISM_ERRORS: Final = (
    pkcs11.ArgumentsBad,
    pkcs11.KeyTypeInconsistent,
    pkcs11.MechanismInvalid,
    pkcs11.MechanismParamInvalid,
)
_DECRYPTION_ERRORS: Final = (
    pkcs11.DataInvalid,
    pkcs11.DataLenRange,
    pkcs11.EncryptedDataInvalid,
    pkcs11.EncryptedDataLenRange,
    pkcs11.FunctionFailed,
    pkcs11.GeneralError,  # SoftHSM's result for a wrong tag or padding
)

_library_lock: Final = threading.Lock()
"""Serializes the calls of all seals: a vendor's library need not be thread-safe, and a process has one login state."""


class HSMKeyService:
    """The `KeyService` of a PKCS#11 token."""

    def __init__(self, settings: PKCS11Settings) -> None:
        self._settings = settings
        self._pin_error = ""

    async def encrypt(self, data_key: bytes) -> WrappedKey:
        """Encrypt a data key with the configured key."""
        return await self._call(lambda session: self._encrypt(session, data_key))

    async def decrypt(self, wrapped: WrappedKey) -> bytes:
        """Decrypt a data key with the key that encrypted it, which may be an earlier one."""
        reference = KeyReference.decode(wrapped.key_id)
        return await self._call(lambda session: _decrypt(session, reference, wrapped.ciphertext))

    async def decrypt_foreign(self, label: str, key_id: bytes, ciphertext: bytes) -> bytes:
        """Decrypt what OpenBao has encrypted with the named key, or else the configured one. It stores no mechanism."""
        configured = self._settings.key
        reference = replace(configured, label=label, id=key_id) if label or key_id else configured
        return await self._call(lambda session: _decrypt(session, reference, ciphertext))

    async def run(self) -> None:
        """Do nothing: this service has no background work."""

    async def _call(self, work: Callable[[Session], T]) -> T:
        """Run `work` in a daemon thread, because a call into a hung library can be neither canceled nor joined."""
        result: Future[T] = Future()

        def run_work() -> None:
            if result.set_running_or_notify_cancel():
                try:
                    result.set_result(self._run_in_session(work))
                except Exception as error:  # noqa: BLE001 -- the caller raises it
                    result.set_exception(error)

        threading.Thread(target=run_work, name="pkcs11", daemon=True).start()
        try:
            return await asyncio.wait_for(asyncio.wrap_future(result), CALL_TIMEOUT_SECONDS)
        except TimeoutError:
            raise SealUnavailable(f"no response from the HSM within {CALL_TIMEOUT_SECONDS:.0f} seconds") from None

    def _run_in_session(self, work: Callable[[Session], T]) -> T:
        if not _library_lock.acquire(timeout=CALL_TIMEOUT_SECONDS):
            raise SealUnavailable("an earlier call to the HSM has not returned")
        library = None
        try:
            library = self._load_library()
            with self._open_session(library) as session:
                return work(session)
        except _MECHANISM_ERRORS as error:
            raise SealRefused(
                f"the HSM rejects mechanism or rsa_oaep_hash for this key: {_get_error_name(error)}"
            ) from None
        except PKCS11Error as error:
            if library is not None:
                with suppress(PKCS11Error):
                    library.finalize()  # many libraries reconnect and find new tokens only when they are initialized
            raise SealUnavailable(f"the HSM is unavailable: {_get_error_name(error)}") from None
        finally:
            _library_lock.release()

    def _load_library(self) -> Any:
        try:
            return pkcs11.lib(self._settings.library)
        except PKCS11Error as error:
            raise SealUnavailable(f"lib cannot be loaded or initialized: {_get_error_name(error)}") from None

    def _open_session(self, library: Any) -> Session:
        """Log in. A rejected PIN is never sent again, because a few more attempts would lock the token."""
        settings = self._settings
        if not self._pin_error:
            slots = [slot for slot in library.get_slots(token_present=True) if settings.slot in {None, slot.slot_id}]
            tokens = [token for slot in slots if settings.token_label in {"", (token := slot.get_token()).label}]
            if not tokens:
                raise pkcs11.NoSuchToken
            if len(tokens) > 1:
                raise SealRefused("several tokens have this token_label; set slot too")
            try:
                session: Session = tokens[0].open(rw=settings.needs_write_session, user_pin=settings.pin)
            except _PIN_ERRORS as error:
                self._pin_error = _get_error_name(error)
            else:
                return session
        raise SealRefused(f"the HSM rejected pin ({self._pin_error}); correct it and restart the node")

    def _encrypt(self, session: Session, data_key: bytes) -> WrappedKey:
        configured = self._settings.key
        keys = _find_keys(session, configured, ObjectClass.PUBLIC_KEY)
        if not keys and self._settings.generates_key:
            keys = [_generate_key(session, configured)]
        if self._settings.generates_key:  # nodes that start together may each have generated one
            keys = [min(keys, key=lambda key: bytes(key.id))]
        key = _select_key(keys, SealRefused("the token has no key with this key_label and key_id for the mechanism"))
        mechanism = _choose_mechanism(configured, key)
        reference = replace(configured, mechanism=mechanism)
        if mechanism != RSA_OAEP:  # the private half of a pair may have another label or ID
            reference = replace(reference, id=key.id)
        nonce = random_bytes(_get_nonce_bytes(mechanism)) if mechanism != RSA_OAEP else b""
        return WrappedKey(reference.encode(), nonce + key.encrypt(data_key, **_build_parameters(reference, nonce)))

    def __repr__(self) -> str:
        """Omit the PIN."""
        return f"<HSMKeyService {self._settings.key.label!r}>"


def _decrypt(session: Session, reference: KeyReference, ciphertext: bytes) -> bytes:
    keys = _find_keys(session, reference, ObjectClass.PRIVATE_KEY)
    key = _select_key(keys, UnwrapFailed("the token lacks the key that wrapped the stored key"))
    reference = replace(reference, mechanism=_choose_mechanism(reference, key))
    nonce_size = _get_nonce_bytes(reference.mechanism)
    try:
        return bytes(key.decrypt(ciphertext[nonce_size:], **_build_parameters(reference, ciphertext[:nonce_size])))
    except _DECRYPTION_ERRORS as error:
        raise UnwrapFailed(
            f"the stored key was wrapped by another key, or was modified: {_get_error_name(error)}"
        ) from None


def _choose_mechanism(reference: KeyReference, key: Any) -> int:
    return reference.mechanism or (RSA_OAEP if key.key_type == KeyType.RSA else AES_GCM)


def _find_keys(session: Session, reference: KeyReference, rsa_class: ObjectClass) -> list[Any]:
    """Return the AES or RSA keys that match a reference. `rsa_class` selects the half of a key pair."""
    names = {Attribute.LABEL: reference.label, Attribute.ID: reference.id}
    query: dict[Attribute, Any] = {attribute: value for attribute, value in names.items() if value}
    aes = {Attribute.CLASS: ObjectClass.SECRET_KEY, Attribute.KEY_TYPE: KeyType.AES}
    rsa = {Attribute.CLASS: rsa_class, Attribute.KEY_TYPE: KeyType.RSA}
    kinds = {0: (aes, rsa), RSA_OAEP: (rsa,)}.get(reference.mechanism, (aes,))
    return [key for kind in kinds for key in list(session.get_objects(query | kind))]


def _select_key(keys: list[Any], missing: SealError) -> Any:
    if not keys:
        raise missing
    if len(keys) > 1:
        raise SealRefused("several keys in the token match; set key_id or mechanism too")
    if not (hasattr(keys[0], "encrypt") or hasattr(keys[0], "decrypt")):
        raise SealRefused("the key's attributes do not allow encryption and decryption")
    return keys[0]


def _generate_key(session: Session, reference: KeyReference) -> Any:
    return session.generate_key(
        KeyType.AES,
        256,
        id=reference.id or random_bytes(KEY_ID_BYTES),
        label=reference.label,
        store=True,
        capabilities=MechanismFlag.ENCRYPT | MechanismFlag.DECRYPT,
        template={Attribute.SENSITIVE: True, Attribute.EXTRACTABLE: False},
    )


def _get_nonce_bytes(mechanism: int) -> int:
    return {RSA_OAEP: 0, AES_GCM: 12}.get(mechanism, 16)


def _build_parameters(reference: KeyReference, nonce: bytes) -> dict[str, Any]:
    parameter: object = GCMParams(nonce) if reference.mechanism == AES_GCM else nonce
    if reference.mechanism == RSA_OAEP:
        name = reference.oaep_hash.upper()
        parameter = Mechanism["SHA_1" if name == "SHA1" else name], MGF[name], None
    return {"mechanism": Mechanism(reference.mechanism), "mechanism_param": parameter}


def _get_error_name(error: PKCS11Error) -> str:
    """Return an error's type. Its text may contain a path, and the seal status is unauthenticated."""
    return type(error).__name__
