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
from strongroom_node.engines.pki.x509.certificate import Certificate
from strongroom_node.engines.pki.x509.csr import ATTRIBUTES_TAG, EXTENSION_REQUEST
from strongroom_node.engines.pki.x509.keypair import HASHES, Private, family, public_der, wanted_hash_bits
from strongroom_node.engines.pki.x509.subjects import DistinguishedName
from strongroom_node.engines.pki.x509.template import Contents, Extensions

_VERSION_3: Final = bytes.fromhex("a003020102")
_EXTENSIONS: Final = 0xA3
_OWN_ID: Final = bytes.fromhex("301d0603551d0e04160414")
"""The encoded subjectKeyIdentifier extension, without its 20-byte value (RFC 5280, section 4.2.1.2)."""
_NOBODY: Final = x509.Name([])


class SigningWay(msgspec.Struct, frozen=True):
    """The signature options for an RSA key. Other key types have none."""

    hash_bits: int = 256
    use_pss: bool = False


class Issued(msgspec.Struct, frozen=True):
    """A certificate in DER, with its serial number and expiry."""

    der: bytes
    serial: int
    ends: int


def issued(certificate: Certificate) -> Issued:
    """Convert a parsed certificate to an `Issued`."""
    return Issued(certificate.der, certificate.serial_number, int(certificate.not_valid_after_utc.timestamp()))


class Signer:
    """A signing CA: its subject, private key and authority key identifier. Cached between requests."""

    def __init__(self, name: DistinguishedName, private: Private, key_id: x509.AuthorityKeyIdentifier) -> None:
        self.name = name
        self.private = private
        self.key_id = key_id
        self._ways: dict[SigningWay, tuple[bytes, tuple[Any, ...]]] = {}

    @cached_property
    def encoded(self) -> tuple[bytes, bytes]:
        """Return the DER of the issuer name and of the authorityKeyIdentifier extension."""
        return self.name.public_bytes(), der.extension(self.key_id)

    def certificate(self, contents: Contents, serial: int, key: bytes, way: SigningWay) -> Steps[Issued]:
        """Build and sign a certificate (RFC 5280, section 4.1) for a key given as a SubjectPublicKeyInfo."""
        algorithm, _ = self._resolve_algorithm(way)
        issuer, key_id = self.encoded
        own_id = b""
        if ExtensionOID.SUBJECT_KEY_IDENTIFIER not in contents.extensions:
            point = der.part(key, 1)
            own_id = _OWN_ID + hashlib.sha1(point[der.content_at(point) + 1 :], usedforsecurity=False).digest()
        extensions = b"".join((*contents.extensions.values(), own_id, key_id))
        fields = (
            _VERSION_3,
            der.integer(serial),
            algorithm,
            issuer,
            der.element(der.SEQUENCE, der.time(contents.begins) + der.time(contents.ends)),
            contents.subject,
            key,
            der.element(_EXTENSIONS, der.element(der.SEQUENCE, extensions)),
        )
        body = der.element(der.SEQUENCE, b"".join(fields))
        yield
        signature = self.sign(body, way)
        yield
        return Issued(der.element(der.SEQUENCE, body + algorithm + der.bits(signature)), serial, contents.ends)

    def sign_csr(self, extensions: Extensions, way: SigningWay) -> bytes:
        """Create a CSR (RFC 2986, section 4) for the signer's own name and key."""
        attributes = b""
        if extensions:
            value = der.element(der.SET, der.element(der.SEQUENCE, b"".join(extensions.values())))
            attributes = der.element(der.SEQUENCE, der.encode_oid(EXTENSION_REQUEST) + value)
        key = public_der(self.private.public_key())
        fields = (der.integer(0), self.name.public_bytes(), key, der.element(ATTRIBUTES_TAG, attributes))
        body = der.element(der.SEQUENCE, b"".join(fields))
        return der.element(der.SEQUENCE, body + self._resolve_algorithm(way)[0] + der.bits(self.sign(body, way)))

    def sign(self, body: bytes, way: SigningWay) -> bytes:
        """Sign the encoded body of a certificate, CSR or CRL."""
        return self.private.sign(body, *self._resolve_algorithm(way)[1])

    def _resolve_algorithm(self, way: SigningWay) -> tuple[bytes, tuple[Any, ...]]:
        """Return the DER algorithm identifier and the arguments for `sign`. The first call signs a dummy CSR."""
        found = self._ways.get(way)
        if found is None:
            options = signing_options(self.private, way)
            tried = x509.CertificateSigningRequestBuilder(_NOBODY).sign(self.private, **options)
            algorithm = der.part(tried.public_bytes(Encoding.DER), 1)
            found = self._ways[way] = algorithm, _build_sign_arguments(self.private, options)
        return found


def signing_options(key: Private, way: SigningWay) -> dict[str, Any]:
    """Return the signing arguments for the library's builders. Raise BadRequest for an unsupported hash."""
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return {"algorithm": None}
    if isinstance(key, ec.EllipticCurvePrivateKey):
        return {"algorithm": HASHES[min(max(key.key_size, 256), 512)]}
    chosen = HASHES[wanted_hash_bits("rsa", way.hash_bits)]
    if not way.use_pss:
        return {"algorithm": chosen}
    return {"algorithm": chosen, "rsa_padding": padding.PSS(padding.MGF1(chosen), padding.PSS.DIGEST_LENGTH)}


def _build_sign_arguments(key: Private, options: dict[str, Any]) -> tuple[Any, ...]:
    """Convert the result of `signing_options` to the arguments of the key's own `sign` method."""
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return ()
    if isinstance(key, ec.EllipticCurvePrivateKey):
        return (ec.ECDSA(options["algorithm"]),)
    return options.get("rsa_padding", padding.PKCS1v15()), options["algorithm"]


def moment(seconds: int) -> datetime:
    """Convert Unix seconds to a UTC datetime for the library."""
    return datetime.fromtimestamp(seconds, UTC)


def is_slow(key: object) -> bool:
    """Return whether the key is RSA, which is generated and used in a thread."""
    return family(key) == "rsa"
