"""Verify the signed data format of AWS identity documents: PKCS #7 (RFC 2315) in BER encoding (X.690)."""

import hmac
from dataclasses import dataclass
from typing import Any, Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey

DEPTH_MAX: Final = 16
"""Maximum nesting depth of ASN.1 values. An identity document needs eight levels."""

_DSA_OID: Final = x509.ObjectIdentifier("1.2.840.10040.4.1")
_SIGNED_DATA_OID: Final = bytes.fromhex("2a864886f70d010702")
_MESSAGE_DIGEST_OID: Final = bytes.fromhex("2a864886f70d010904")
_HASHES_BY_OID: Final[dict[bytes, hashes.HashAlgorithm]] = {
    bytes.fromhex("2b0e03021a"): hashes.SHA1(),  # noqa: S303 - AWS's DSA signatures always use SHA-1
    bytes.fromhex("608648016503040201"): hashes.SHA256(),
}
_SEQUENCE, _SET, _OCTET_STRING, _CONTEXT_0 = 0x30, 0x31, 0x04, 0xA0


@dataclass(frozen=True, slots=True)
class _ASN1Node:
    """An ASN.1 value: its tag, its contents and its original encoding."""

    tag: int
    value: bytes
    children: tuple[_ASN1Node, ...]
    encoded: bytes

    def get_child(self, index: int, tag: int = _SEQUENCE) -> _ASN1Node:
        """Return the child at this index. Raise ValueError if it is missing or has a different tag."""
        if index >= len(self.children) or self.children[index].tag != tag:
            raise ValueError("unexpected ASN.1 structure")
        return self.children[index]

    def read_octets(self) -> bytes:
        """Return the bytes of an octet string, which BER may split into chunks."""
        return self.value + b"".join(child.read_octets() for child in self.children)


def verify_signed_data(data: bytes, certificates: list[x509.Certificate]) -> bytes:
    """Return the content if one of the certificates verifies its signature. Ignore embedded certificates.

    Raises ValueError if the data is malformed or none of the certificates verifies the signature.
    """
    content_info = _parse_value(data, 0, 0)[0]
    if not content_info.children or content_info.children[0].value != _SIGNED_DATA_OID:
        raise ValueError("the content type is not PKCS #7 SignedData")
    signed = content_info.get_child(1, _CONTEXT_0).get_child(0)
    content = signed.get_child(2).get_child(1, _CONTEXT_0).read_octets()
    signers = signed.children[-1]
    if signers.tag != _SET or len(signers.children) != 1:
        raise ValueError("expected exactly one signer")
    signer = signers.get_child(0)
    algorithm = _HASHES_BY_OID.get(signer.get_child(2).children[0].value if signer.get_child(2).children else b"")
    if algorithm is None:
        raise ValueError("unsupported digest algorithm")
    signed_bytes, signature = content, signer.children[-1]
    if signer.children[3].tag == _CONTEXT_0:
        signed_bytes = _verify_attributes(signer.children[3], content, algorithm)
    if signature.tag != _OCTET_STRING or not any(
        is_signed_by(certificate, signature.value, signed_bytes, algorithm) for certificate in certificates
    ):
        raise ValueError("failed to verify the signature")
    return content


def is_signed_by(certificate: x509.Certificate, signature: bytes, data: bytes, algorithm: hashes.HashAlgorithm) -> bool:
    """Return whether the signature verifies with the certificate's public key.

    `cryptography` has deprecated DSA. Its classes are not imported, so that RSA still works after their removal.
    """
    try:
        key: Any = certificate.public_key()
        if isinstance(key, RSAPublicKey):
            key.verify(signature, data, PKCS1v15(), algorithm)
        elif certificate.public_key_algorithm_oid == _DSA_OID:
            key.verify(signature, data, algorithm)
        else:
            return False
    except InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def _verify_attributes(attributes: _ASN1Node, content: bytes, algorithm: hashes.HashAlgorithm) -> bytes:
    """Check the content digest in the authenticated attributes, and return them encoded as the SET that is signed."""
    digest = hashes.Hash(algorithm)
    digest.update(content)
    digests = [
        child.get_child(1, _SET).read_octets()
        for child in attributes.children
        if child.children[0].value == _MESSAGE_DIGEST_OID
    ]
    if len(digests) != 1 or not hmac.compare_digest(digests[0], digest.finalize()):
        raise ValueError("the content does not match the signed digest")
    return bytes([_SET]) + attributes.encoded[1:]


def _parse_value(data: bytes, start: int, depth: int) -> tuple[_ASN1Node, int]:
    """Parse the value at `start`. Return it and the offset of the next value. Each byte is read once."""
    if depth > DEPTH_MAX or start + 2 > len(data):
        raise ValueError("the ASN.1 data is truncated or nested too deeply")
    tag, length, offset = data[start], data[start + 1], start + 2
    end = None
    if length != 0x80:  # 0x80 is the indefinite length form
        if length > 0x80:
            size = length & 0x7F
            length, offset = int.from_bytes(data[offset : offset + size]), offset + size
        end = offset + length
        if end > len(data):
            raise ValueError("an ASN.1 value is truncated")
        if not tag & 0x20:
            return _ASN1Node(tag, data[offset:end], (), data[start:end]), end
    children: list[_ASN1Node] = []
    while offset != end and (end is not None or data[offset : offset + 2] != b"\0\0"):
        child, offset = _parse_value(data, offset, depth + 1)
        children.append(child)
        if end is not None and offset > end:
            raise ValueError("an ASN.1 value extends beyond its parent")
    next_offset = offset + 2 if end is None else offset
    return _ASN1Node(tag, b"", tuple(children), data[start:next_offset]), next_offset
