"""Explain why Sequoia cannot encrypt to a PGP key. Its own error is the same for every cause."""

from collections.abc import Iterator
from datetime import datetime
from typing import Any, Final

from pysequoia.packet import HashAlgorithm, PacketPile, PublicKeyAlgorithm, Tag

_KEY_BITS_MIN: Final = 2048
_KEY_MATERIAL_OFFSET: Final = 6
"""A version 4 key packet starts with its version, creation time and algorithm (RFC 9580, section 5.5.2.2)."""
_UNSUPPORTED_CURVES: Final = {
    bytes.fromhex("092b24030302080101"): "a Brainpool curve",
    bytes.fromhex("052b8104000a"): "the curve secp256k1",
}
"""Curves by the length and prefix of their OID, which starts the key material."""
_ADD_SUBKEY: Final = "add a subkey with `gpg --quick-add-key FINGERPRINT cv25519 encr`, and export the key again"
_CREATE_KEY: Final = "create a new key with `gpg --quick-generate-key`"


def explain_unusable_key(encoded_key: bytes, now: datetime) -> str:
    """Return the causes and remedies for a key that parses, but has no subkey that can be used for encryption."""
    try:
        causes = dict.fromkeys(_iter_causes(list(PacketPile.from_bytes(encoded_key)), now))
    except RuntimeError, ValueError:
        causes = {}
    return "; ".join(causes) or f"it has no valid subkey for encryption: {_ADD_SUBKEY}"


def _iter_causes(packets: list[Any], now: datetime) -> Iterator[str]:
    primary_key_id = next((packet.key_id for packet in packets if packet.tag == Tag.PublicKey), None)
    for packet in packets:
        is_primary = packet.tag == Tag.PublicKey
        if is_primary or packet.tag == Tag.PublicSubkey:
            if algorithm := _name_unsupported_algorithm(packet):
                subject, remedy = ("its primary key", _CREATE_KEY) if is_primary else ("a subkey", _ADD_SUBKEY)
                yield f"{subject} uses {algorithm}, which is not supported: {remedy}"
            if packet.key_created > now:
                yield "it was created in the future: check the clocks of the server and of the key's holder"
        elif packet.hash_algorithm == HashAlgorithm.SHA1 and packet.issuer_key_id == primary_key_id:
            yield "it has a self-signature with SHA-1: renew the key and its subkeys with `gpg --quick-set-expire`"


def _name_unsupported_algorithm(key: Any) -> str:
    if key.key_algorithm in (PublicKeyAlgorithm.ElGamalEncrypt, PublicKeyAlgorithm.ElGamalEncryptSign):
        return "ElGamal"
    body = bytes(key.body)
    if not body.startswith(b"\x04"):
        return ""
    material = body[_KEY_MATERIAL_OFFSET:]
    for algorithm, name in ((PublicKeyAlgorithm.RSAEncryptSign, "RSA"), (PublicKeyAlgorithm.DSA, "DSA")):
        if key.key_algorithm == algorithm and int.from_bytes(material[:2]) < _KEY_BITS_MIN:
            return f"{name} with fewer than {_KEY_BITS_MIN} bits"
    return next((name for prefix, name in _UNSUPPORTED_CURVES.items() if material.startswith(prefix)), "")
