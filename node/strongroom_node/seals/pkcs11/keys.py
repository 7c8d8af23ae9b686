"""Wrap data keys in an HSM."""

from dataclasses import replace
from typing import Any, Final

from pkcs11 import MGF, Attribute, GCMParams, KeyType, Mechanism, MechanismFlag, ObjectClass, Session

from strongroom_node.seals.pkcs11.public_keys import create_rsa_public_key, read_rsa_numbers
from strongroom_node.seals.pkcs11.sessions import (
    DECRYPTION_ERRORS,
    PKCS11LoginSettings,
    TokenSessions,
    get_error_name,
    require_responsive,
)
from strongroom_node.seals.pkcs11.settings import AES_GCM, RSA_OAEP, KeyReference, PKCS11Settings
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.seal.errors import SealError, SealRefused, UnwrapFailed
from strongroom_storage.seal.wrapped import WrappedKey

KEY_ID_BYTES: Final = 8


class HSMKeyService:
    """The `KeyService` of a PKCS#11 token."""

    def __init__(self, settings: PKCS11Settings) -> None:
        self._settings = settings
        login = PKCS11LoginSettings(
            settings.library,
            settings.slot,
            settings.token_label,
            settings.pin,
            needs_write_session=settings.needs_write_session,
        )
        self._sessions = TokenSessions(login, "correct it and restart the node")

    async def encrypt(self, data_key: bytes) -> WrappedKey:
        """Encrypt a data key with the configured key."""
        return await self._sessions.call(lambda session: self._encrypt(session, data_key))

    async def decrypt(self, wrapped: WrappedKey) -> bytes:
        """Decrypt a data key with the key that encrypted it, which may be an earlier one."""
        reference = KeyReference.decode(wrapped.key_id)
        return await self._sessions.call(lambda session: _decrypt(session, reference, wrapped.ciphertext))

    async def decrypt_for_takeover(self, label: str, key_id: bytes, ciphertext: bytes) -> bytes:
        """Decrypt a ciphertext from OpenBao's storage, for `operator takeover`.

        `label` and `key_id` select the key; if both are empty, the configured key is used. The mechanism always comes
        from the configuration, because OpenBao does not store it.
        """
        configured_key = self._settings.key
        reference = replace(configured_key, label=label, id=key_id) if label or key_id else configured_key
        return await self._sessions.call(lambda session: _decrypt(session, reference, ciphertext))

    async def run(self) -> None:
        """Do nothing: this service has no background work."""

    def _encrypt(self, session: Session, data_key: bytes) -> WrappedKey:
        configured_key = self._settings.key
        keys = _find_keys(session, configured_key, ObjectClass.PUBLIC_KEY)
        if not keys and self._settings.generates_key:
            keys = [_generate_key(session, configured_key)]
        if self._settings.generates_key:  # nodes that start together may each have generated one
            keys = [min(keys, key=lambda key: bytes(key.id))]
        if not keys:
            private_keys = _find_keys(session, configured_key, ObjectClass.PRIVATE_KEY)
            keys = [
                create_rsa_public_key(session, numbers) for numbers in map(read_rsa_numbers, private_keys) if numbers
            ]
        key = _select_key(keys, SealRefused("the token has no key with this key_label and key_id for the mechanism"))
        mechanism = _choose_mechanism(configured_key, key)
        reference = replace(configured_key, mechanism=mechanism)
        if mechanism != RSA_OAEP:  # an RSA private key may have a different label or ID than its public key
            reference = replace(reference, id=key.id)
        nonce = random_bytes(_get_nonce_size(mechanism)) if mechanism != RSA_OAEP else b""
        return WrappedKey(reference.encode(), nonce + key.encrypt(data_key, **_build_parameters(reference, nonce)))

    def __repr__(self) -> str:
        """Omit the PIN."""
        return f"<HSMKeyService {self._settings.key.label!r}>"


def _decrypt(session: Session, reference: KeyReference, ciphertext: bytes) -> bytes:
    keys = _find_keys(session, reference, ObjectClass.PRIVATE_KEY)
    key = _select_key(keys, UnwrapFailed("the token does not contain the key that wrapped the stored key"))
    reference = replace(reference, mechanism=_choose_mechanism(reference, key))
    nonce_size = _get_nonce_size(reference.mechanism)
    try:
        return bytes(key.decrypt(ciphertext[nonce_size:], **_build_parameters(reference, ciphertext[:nonce_size])))
    except DECRYPTION_ERRORS as error:
        require_responsive(session)
        raise UnwrapFailed(
            f"the stored key was wrapped by another key, or was modified: {get_error_name(error)}"
        ) from None


def _choose_mechanism(reference: KeyReference, key: Any) -> int:
    return reference.mechanism or (RSA_OAEP if key.key_type == KeyType.RSA else AES_GCM)


def _find_keys(session: Session, reference: KeyReference, rsa_class: ObjectClass) -> list[Any]:
    """Return the AES or RSA keys that match a reference. `rsa_class` selects the public or the private key."""
    identifiers = {Attribute.LABEL: reference.label, Attribute.ID: reference.id}
    query: dict[Attribute, Any] = {attribute: value for attribute, value in identifiers.items() if value}
    aes = {Attribute.CLASS: ObjectClass.SECRET_KEY, Attribute.KEY_TYPE: KeyType.AES}
    rsa = {Attribute.CLASS: rsa_class, Attribute.KEY_TYPE: KeyType.RSA}
    templates = {0: (aes, rsa), RSA_OAEP: (rsa,)}.get(reference.mechanism, (aes,))  # 0: no mechanism is set
    return [key for template in templates for key in list(session.get_objects(query | template))]


def _select_key(keys: list[Any], missing_key_error: SealError) -> Any:
    if not keys:
        raise missing_key_error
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


def _get_nonce_size(mechanism: int) -> int:
    return {RSA_OAEP: 0, AES_GCM: 12}.get(mechanism, 16)


def _build_parameters(reference: KeyReference, nonce: bytes) -> dict[str, Any]:
    parameter: object = GCMParams(nonce) if reference.mechanism == AES_GCM else nonce
    if reference.mechanism == RSA_OAEP:
        name = reference.oaep_hash.upper()
        parameter = Mechanism["SHA_1" if name == "SHA1" else name], MGF[name], None
    return {"mechanism": Mechanism(reference.mechanism), "mechanism_param": parameter}
