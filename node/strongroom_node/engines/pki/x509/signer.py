"""CA signatures, and certificate assembly from encoded parts. Pure, but RSA and ML-DSA take milliseconds.

The `cryptography` library encodes names, extensions and keys. Its builders are not used, because they sign
synchronously, and would block a thread while an external key signs. They also need a parsed issuer, which the library
cannot provide for every imported CA.

The signing methods return `Steps`: a generator that yields wherever its scheduler may pause it.
"""

import hashlib
from datetime import UTC, datetime
from functools import cached_property
from typing import Final

import msgspec
from cryptography import x509
from cryptography.x509.oid import ExtensionOID

from strongroom_node.engines.pki.batch import SignatureRequest, Steps
from strongroom_node.engines.pki.x509 import der
from strongroom_node.engines.pki.x509.algorithms import (
    MLDSA_OIDS,
    RSASignatureOptions,
    SignatureAlgorithm,
    select_algorithm,
)
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.csr import ATTRIBUTES_TAG, EXTENSION_REQUEST
from strongroom_node.engines.pki.x509.keypair import (
    ExternalKey,
    SigningKey,
    encode_public_der,
    get_key_spec,
    get_key_type,
)
from strongroom_node.engines.pki.x509.subjects import DistinguishedName
from strongroom_node.engines.pki.x509.template import CertificateTemplate, Extensions, omit_encryption_usages

_VERSION_3: Final = bytes.fromhex("a003020102")
_EXTENSIONS_TAG: Final = 0xA3
_SUBJECT_KEY_ID_PREFIX: Final = bytes.fromhex("301d0603551d0e04160414")
"""The encoded subjectKeyIdentifier extension, without its 20-byte value (RFC 5280, section 4.2.1.2)."""
_MLDSA_KEY_BYTES_MIN: Final = 1312
"""The size of an ML-DSA-44 public key (FIPS 204, table 2). Smaller keys need not be parsed to rule out ML-DSA."""
_SLOW_KEY_TYPES: Final = frozenset({"rsa", "mldsa"})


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
    """A signing CA: its subject, key and authority key identifier. Cached between requests."""

    def __init__(self, name: DistinguishedName, key: SigningKey, key_id: x509.AuthorityKeyIdentifier) -> None:
        self.name = name
        self.key = key
        self.key_spec = get_key_spec(key.public_key())
        self.is_external = isinstance(key, ExternalKey)
        self.key_id = key_id
        self._algorithms: dict[RSASignatureOptions, SignatureAlgorithm] = {}

    @cached_property
    def encoded_issuer(self) -> tuple[bytes, bytes]:
        """Return the DER of the issuer name and of the authorityKeyIdentifier extension."""
        return self.name.public_bytes(), der.encode_extension(self.key_id)

    def sign_certificate(
        self, template: CertificateTemplate, serial: int, key: bytes, options: RSASignatureOptions
    ) -> Steps[IssuedCertificate]:
        """Build and sign a certificate (RFC 5280, section 4.1) for a key given as a SubjectPublicKeyInfo."""
        algorithm = self.get_algorithm(options)
        issuer, authority_key_id = self.encoded_issuer
        subject_key_id = b""
        if ExtensionOID.SUBJECT_KEY_IDENTIFIER not in template.extensions:
            key_bit_string = der.get_member(key, 1)
            subject_key_id = (
                _SUBJECT_KEY_ID_PREFIX
                + hashlib.sha1(
                    key_bit_string[der.find_content_offset(key_bit_string) + 1 :], usedforsecurity=False
                ).digest()
            )
        subject_extensions = omit_encryption_usages(template.extensions) if _is_mldsa_key(key) else template.extensions
        extensions = b"".join((*subject_extensions.values(), subject_key_id, authority_key_id))
        fields = (
            _VERSION_3,
            der.encode_integer(serial),
            algorithm.identifier,
            issuer,
            der.encode_element(
                der.SEQUENCE, der.encode_time(template.not_before) + der.encode_time(template.not_after)
            ),
            template.subject,
            key,
            der.encode_element(_EXTENSIONS_TAG, der.encode_element(der.SEQUENCE, extensions)),
        )
        body = der.encode_element(der.SEQUENCE, b"".join(fields))
        signature = yield from self.sign(body, algorithm)
        yield None
        return IssuedCertificate(der.encode_signed(body, algorithm.identifier, signature), serial, template.not_after)

    def sign_csr(self, extensions: Extensions, options: RSASignatureOptions) -> Steps[bytes]:
        """Create a CSR (RFC 2986, section 4) for the signer's own name and key."""
        if self.key_spec.type == "mldsa":
            extensions = omit_encryption_usages(extensions)
        attributes = b""
        if extensions:
            value = der.encode_element(der.SET, der.encode_element(der.SEQUENCE, b"".join(extensions.values())))
            attributes = der.encode_element(der.SEQUENCE, der.encode_oid(EXTENSION_REQUEST) + value)
        key = encode_public_der(self.key.public_key())
        fields = (der.encode_integer(0), self.name.public_bytes(), key, der.encode_element(ATTRIBUTES_TAG, attributes))
        return self.sign_structure(der.encode_element(der.SEQUENCE, b"".join(fields)), options)

    def sign_structure(self, body: bytes, options: RSASignatureOptions) -> Steps[bytes]:
        """Sign the body of a CSR or an OCSP response, and return the SEQUENCE of body, algorithm and signature."""
        algorithm = self.get_algorithm(options)
        return der.encode_signed(body, algorithm.identifier, (yield from self.sign(body, algorithm)))

    def sign(self, data: bytes, algorithm: SignatureAlgorithm) -> Steps[bytes]:
        """Sign `data`. A local key first yields to the batch scheduler; an external key yields a `SignatureRequest`."""
        key = self.key
        if isinstance(key, ExternalKey):
            signature: bytes = yield SignatureRequest(data, algorithm.scheme)
            return signature
        yield None
        return key.sign(data, *algorithm.arguments)

    def get_algorithm(self, options: RSASignatureOptions) -> SignatureAlgorithm:
        """Return the algorithm that the key signs messages with. Raise BadRequest for an unsupported hash."""
        algorithm = self._algorithms.get(options)
        if algorithm is None:
            algorithm = self._algorithms[options] = select_algorithm(self.key_spec, options)
        return algorithm


def to_datetime(seconds: int) -> datetime:
    """Convert Unix seconds to a UTC datetime for the `cryptography` library."""
    return datetime.fromtimestamp(seconds, UTC)


def _is_mldsa_key(key_info: bytes) -> bool:
    if len(key_info) < _MLDSA_KEY_BYTES_MIN:
        return False
    return der.get_member(der.get_member(key_info, 0), 0) in map(der.encode_oid, MLDSA_OIDS.values())


def is_slow_key(key: object) -> bool:
    """Return whether the key is RSA or ML-DSA, whose signatures take a millisecond or more and need a thread."""
    return get_key_type(key) in _SLOW_KEY_TYPES
