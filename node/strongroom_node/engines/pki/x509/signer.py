"""CA signatures, and certificate assembly from encoded parts. Pure, but RSA signatures take milliseconds.

The library encodes names, extensions, keys and algorithms. Its certificate builder is not used, because it would parse
each of them again, which costs more than the signature.
"""

import hashlib
from datetime import UTC, datetime
from functools import cached_property
from typing import Any, Final

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtensionOID

from strongroom_node.engines.pki.batch import Steps
from strongroom_node.engines.pki.x509 import der
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.csr import ATTRIBUTES_TAG, EXTENSION_REQUEST
from strongroom_node.engines.pki.x509.keypair import (
    HASHES,
    PrivateKey,
    encode_public_der,
    get_key_type,
    validate_hash_bits,
)
from strongroom_node.engines.pki.x509.subjects import DistinguishedName
from strongroom_node.engines.pki.x509.template import CertificateTemplate, Extensions

_VERSION_3: Final = bytes.fromhex("a003020102")
_EXTENSIONS: Final = 0xA3
_SUBJECT_KEY_ID_PREFIX: Final = bytes.fromhex("301d0603551d0e04160414")
"""The encoded subjectKeyIdentifier extension, without its 20-byte value (RFC 5280, section 4.2.1.2)."""
_EMPTY_NAME: Final = x509.Name([])


class RSASignatureOptions(msgspec.Struct, frozen=True):
    """The signature options for an RSA key. Other key types have none."""

    hash_bits: int = 256
    use_pss: bool = False


class IssuedCertificate(msgspec.Struct, frozen=True):
    """A certificate in DER, with its serial number and expiry."""

    der: bytes
    serial: int
    not_after: int = msgspec.field(name="ends")


def to_issued_certificate(certificate: ParsedCertificate) -> IssuedCertificate:
    """Convert a parsed certificate to an `IssuedCertificate`."""
    return IssuedCertificate(
        certificate.der, certificate.serial_number, int(certificate.not_valid_after_utc.timestamp())
    )


class CASigner:
    """A signing CA: its subject, private key and authority key identifier. Cached between requests."""

    def __init__(self, name: DistinguishedName, private: PrivateKey, key_id: x509.AuthorityKeyIdentifier) -> None:
        self.name = name
        self.private = private
        self.key_id = key_id
        self._algorithms: dict[RSASignatureOptions, tuple[bytes, tuple[Any, ...]]] = {}

    @cached_property
    def encoded_issuer(self) -> tuple[bytes, bytes]:
        """Return the DER of the issuer name and of the authorityKeyIdentifier extension."""
        return self.name.public_bytes(), der.encode_extension(self.key_id)

    def sign_certificate(
        self, contents: CertificateTemplate, serial: int, key: bytes, options: RSASignatureOptions
    ) -> Steps[IssuedCertificate]:
        """Build and sign a certificate (RFC 5280, section 4.1) for a key given as a SubjectPublicKeyInfo."""
        algorithm, _ = self._resolve_algorithm(options)
        issuer, key_id = self.encoded_issuer
        subject_key_id = b""
        if ExtensionOID.SUBJECT_KEY_IDENTIFIER not in contents.extensions:
            point = der.get_member(key, 1)
            subject_key_id = (
                _SUBJECT_KEY_ID_PREFIX
                + hashlib.sha1(point[der.find_content_offset(point) + 1 :], usedforsecurity=False).digest()
            )
        extensions = b"".join((*contents.extensions.values(), subject_key_id, key_id))
        fields = (
            _VERSION_3,
            der.encode_integer(serial),
            algorithm,
            issuer,
            der.encode_element(
                der.SEQUENCE, der.encode_time(contents.not_before) + der.encode_time(contents.not_after)
            ),
            contents.subject,
            key,
            der.encode_element(_EXTENSIONS, der.encode_element(der.SEQUENCE, extensions)),
        )
        body = der.encode_element(der.SEQUENCE, b"".join(fields))
        yield
        signature = self.sign(body, options)
        yield
        return IssuedCertificate(
            der.encode_element(der.SEQUENCE, body + algorithm + der.encode_bit_string(signature)),
            serial,
            contents.not_after,
        )

    def sign_csr(self, extensions: Extensions, options: RSASignatureOptions) -> bytes:
        """Create a CSR (RFC 2986, section 4) for the signer's own name and key."""
        attributes = b""
        if extensions:
            value = der.encode_element(der.SET, der.encode_element(der.SEQUENCE, b"".join(extensions.values())))
            attributes = der.encode_element(der.SEQUENCE, der.encode_oid(EXTENSION_REQUEST) + value)
        key = encode_public_der(self.private.public_key())
        fields = (der.encode_integer(0), self.name.public_bytes(), key, der.encode_element(ATTRIBUTES_TAG, attributes))
        body = der.encode_element(der.SEQUENCE, b"".join(fields))
        return der.encode_element(
            der.SEQUENCE, body + self._resolve_algorithm(options)[0] + der.encode_bit_string(self.sign(body, options))
        )

    def sign(self, body: bytes, options: RSASignatureOptions) -> bytes:
        """Sign the encoded body of a certificate, CSR or CRL."""
        return self.private.sign(body, *self._resolve_algorithm(options)[1])

    def _resolve_algorithm(self, signature_options: RSASignatureOptions) -> tuple[bytes, tuple[Any, ...]]:
        """Return the DER algorithm identifier and the arguments for `sign`. The first call signs a dummy CSR."""
        cached = self._algorithms.get(signature_options)
        if cached is None:
            options = build_signing_options(self.private, signature_options)
            dummy_csr = x509.CertificateSigningRequestBuilder(_EMPTY_NAME).sign(self.private, **options)
            algorithm = der.get_member(dummy_csr.public_bytes(Encoding.DER), 1)
            cached = self._algorithms[signature_options] = algorithm, _build_sign_arguments(self.private, options)
        return cached


def build_signing_options(key: PrivateKey, options: RSASignatureOptions) -> dict[str, Any]:
    """Return the signing arguments for the library's builders. Raise BadRequest for an unsupported hash."""
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return {"algorithm": None}
    if isinstance(key, ec.EllipticCurvePrivateKey):
        return {"algorithm": HASHES[min(max(key.key_size, 256), 512)]}
    hash_algorithm = HASHES[validate_hash_bits("rsa", options.hash_bits)]
    if not options.use_pss:
        return {"algorithm": hash_algorithm}
    return {
        "algorithm": hash_algorithm,
        "rsa_padding": padding.PSS(padding.MGF1(hash_algorithm), padding.PSS.DIGEST_LENGTH),
    }


def _build_sign_arguments(key: PrivateKey, options: dict[str, Any]) -> tuple[Any, ...]:
    """Convert the result of `build_signing_options` to the arguments of the key's own `sign` method."""
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return ()
    if isinstance(key, ec.EllipticCurvePrivateKey):
        return (ec.ECDSA(options["algorithm"]),)
    return options.get("rsa_padding", padding.PKCS1v15()), options["algorithm"]


def to_datetime(seconds: int) -> datetime:
    """Convert Unix seconds to a UTC datetime for the library."""
    return datetime.fromtimestamp(seconds, UTC)


def is_slow_key(key: object) -> bool:
    """Return whether the key is RSA, which is generated and used in a thread."""
    return get_key_type(key) == "rsa"
