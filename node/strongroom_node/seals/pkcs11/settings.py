"""The settings of the `pkcs11` seal, and the reference to a key that is stored with each wrapped key."""

from dataclasses import dataclass, field
from typing import Final, Self

from strongroom_node.seals.stanza import SealStanza
from strongroom_storage.seal.errors import UnwrapFailed

AES_GCM: Final = 0x1087
AES_CBC_PAD: Final = 0x1085
AES_CBC: Final = 0x1082
RSA_OAEP: Final = 0x0009
MECHANISMS: Final = {"AES_GCM": AES_GCM, "AES_CBC_PAD": AES_CBC_PAD, "AES_CBC": AES_CBC, "RSA_PKCS_OAEP": RSA_OAEP}
"""The supported mechanisms. CBC needs no HMAC key, because AES-GCM decryption fails if the data key was modified."""
OAEP_HASHES: Final = ("sha1", "sha224", "sha256", "sha384", "sha512")

_HMAC_UNUSED_REASON: Final = "the envelope around the root key is already authenticated"
_DEFAULT_LABEL_UNUSED_REASON: Final = "each wrapped key records its label"
UNUSED_SETTINGS: Final = {
    **dict.fromkeys(("hmac_key_label", "hmac_key_id", "hmac_mechanism"), _HMAC_UNUSED_REASON),
    **dict.fromkeys(("default_key_label", "default_hmac_key_label"), _DEFAULT_LABEL_UNUSED_REASON),
    "max_parallel": "the seal sends one request at a time",
    "rsa_encrypt_local": "encryption always takes place in the HSM",
}


@dataclass(frozen=True, slots=True)
class KeyReference:
    """A key in the PKCS#11 token, and its mechanism. If `mechanism` is 0, the key's type determines the mechanism."""

    label: str
    id: bytes
    mechanism: int
    oaep_hash: str

    def encode(self) -> str:
        """Encode the reference as the key ID of a wrapped key. The format is persisted, so it must not change."""
        return f"{self.mechanism:x}:{self.oaep_hash}:{self.id.hex()}:{self.label}"

    @classmethod
    def decode(cls, text: str) -> Self:
        """Decode the key ID of a wrapped key. Raises UnwrapFailed."""
        try:
            mechanism, oaep_hash, key_id, label = text.split(":", 3)
            key = cls(label, bytes.fromhex(key_id), int(mechanism, 16), oaep_hash)
        except ValueError:
            key = None
        if key is None or key.mechanism not in MECHANISMS.values() or key.oaep_hash not in OAEP_HASHES:
            raise UnwrapFailed("the stored key was not wrapped by a pkcs11 seal")
        return key


@dataclass(frozen=True, slots=True)
class PKCS11Settings:
    """A validated seal stanza. The PKCS#11 token must match both `slot` and `token_label` if both are set."""

    library: str
    slot: int | None
    token_label: str
    pin: str = field(repr=False)
    key: KeyReference
    generates_key: bool
    needs_write_session: bool


def read_settings(stanza: SealStanza) -> PKCS11Settings:
    """Validate a stanza. Raises SealConfigInvalid."""
    slot = _read_number(stanza, "slot") if stanza.get_string("slot") else None
    if slot is None and not stanza.get_string("token_label"):
        raise stanza.build_error("slot or token_label is required")
    if stanza.get_string("rsa_oaep_label"):
        raise stanza.build_error("rsa_oaep_label is not supported")
    stanza.require_string("pin")
    stanza.get_boolean("disable_software_encryption")  # only validated: encryption always takes place in the HSM
    key = _read_key(stanza)
    generates_key = stanza.get_boolean("generate_key")
    if generates_key and key.mechanism == RSA_OAEP:
        raise stanza.build_error("generate_key creates only AES keys; create the RSA key with the HSM's own tools")
    return PKCS11Settings(
        library=stanza.require_string("lib"),
        slot=slot,
        token_label=stanza.get_string("token_label"),
        pin=stanza.get_string("pin"),
        key=key,
        generates_key=generates_key,
        needs_write_session=generates_key or stanza.get_boolean("force_rw_session"),
    )


def _read_key(stanza: SealStanza) -> KeyReference:
    label = stanza.get_string("key_label")
    id_text = stanza.get_string("key_id")
    if not (label or id_text):
        raise stanza.build_error("key_label or key_id is required")
    digits = id_text.lower().removeprefix("0x")
    try:
        key_id = bytes.fromhex(digits.zfill(len(digits) + len(digits) % 2))
    except ValueError:
        raise stanza.build_error("key_id must be hexadecimal") from None
    oaep_hash = stanza.get_string("rsa_oaep_hash", "sha256").lower()
    if oaep_hash not in OAEP_HASHES:
        raise stanza.build_error(f"rsa_oaep_hash must be one of {', '.join(OAEP_HASHES)}")
    return KeyReference(label, key_id, _read_mechanism(stanza), oaep_hash)


def _read_mechanism(stanza: SealStanza) -> int:
    text = stanza.get_string("mechanism").upper().removeprefix("CKM_")
    if not text:
        return 0
    mechanism = _read_number(stanza, "mechanism") if text[0].isdigit() else MECHANISMS.get(text, 0)
    if mechanism not in MECHANISMS.values():
        supported = ", ".join(f"CKM_{name} ({number:#06x})" for name, number in MECHANISMS.items())
        raise stanza.build_error(f"mechanism must be one of {supported}")
    return mechanism


def _read_number(stanza: SealStanza, name: str) -> int:
    text = stanza.get_string(name).lower()
    try:
        return int(text, 16 if text.startswith("0x") else 10)
    except ValueError:
        raise stanza.build_error(f"{name} must be a decimal or 0x-prefixed hexadecimal number") from None
