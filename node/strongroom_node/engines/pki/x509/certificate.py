"""Parse certificates (RFC 5280, section 4.1) as tolerantly as Go does. No I/O.

`cryptography` rejects certificates that Go and OpenSSL accept, such as one with an explicit `critical FALSE`, and a
company cannot simply replace its root CA.
`ParsedCertificate` keeps the original bytes and decodes each part on first use.
"""

import re
from datetime import UTC, datetime
from functools import cached_property
from typing import Final

from cryptography import x509

from strongroom_node.engines.pki.x509 import der
from strongroom_node.engines.pki.x509.extensions import (
    ParsedExtensions,
    check_extensions,
    decode_basic_constraints,
    parse_extensions,
)
from strongroom_node.engines.pki.x509.keypair import PublicKey
from strongroom_node.engines.pki.x509.subjects import EMPTY_NAME, DistinguishedName
from strongroom_node.engines.pki.x509.verification import (
    SignatureInvalid,
    decode_key_algorithm,
    load_public_key,
    parse_signed_data,
    verify_signature,
)

_VERSION_TAG: Final = 0xA0
_EXTENSIONS_TAG: Final = 0xA3
_REQUIRED_TAGS: Final = [der.INTEGER, *[der.SEQUENCE] * 5]
"""Tags of the required fields: serial number, signature algorithm, issuer, validity, subject and public key."""
_SERIAL_BYTES_MAX: Final = 128
"""Maximum size of a serial number, which is part of storage keys. RFC 5280 allows 20 bytes; some CAs use more."""
_PLACEHOLDER_ALGORITHM: Final = bytes.fromhex("300506032b6570")
"""The AlgorithmIdentifier of a stub certificate. It is that of Ed25519, which is the shortest."""
_TIME: Final = re.compile(rb"(\d{8})(\d{4})(\d\d)?(Z|[+-]\d{4})")


class ParsedCertificate:
    """A certificate in DER. Attributes follow `x509.Certificate`; reading a malformed one raises DERInvalid."""

    def __init__(self, data: bytes) -> None:
        """Split a stored certificate into its fields. Use `parse_certificate` for untrusted input."""
        self.der = data
        self._signed_data = parse_signed_data(data, "the certificate")
        fields = der.unpack_sequence(self._signed_data.body, "the certificate", None)
        if fields[0].tag == _VERSION_TAG:
            del fields[0]
        if [field.tag for field in fields[:6]] != _REQUIRED_TAGS:
            raise der.DERInvalid("the certificate is malformed")
        if not 0 < len(fields[0].content) <= _SERIAL_BYTES_MAX:
            raise der.DERInvalid(f"the serial number must have 1 to {_SERIAL_BYTES_MAX} bytes")
        self.serial_number = int.from_bytes(fields[0].content, signed=True)
        self.issuer = DistinguishedName(fields[2].der)
        self.subject = DistinguishedName(fields[4].der)
        self.key_info = fields[5]
        """The SubjectPublicKeyInfo."""
        self._algorithm = fields[1]
        self._validity = fields[3]
        self._optional_fields = fields[6:]

    def __eq__(self, other: object) -> bool:
        """Compare the encoded certificates."""
        return isinstance(other, ParsedCertificate) and self.der == other.der

    def __hash__(self) -> int:
        """Hash the encoded certificate."""
        return hash(self.der)

    @cached_property
    def not_valid_before_utc(self) -> datetime:
        """Return the start of the validity period."""
        return _decode_time(der.unpack_sequence(self._validity, "the validity period", None, None)[0])

    @cached_property
    def not_valid_after_utc(self) -> datetime:
        """Return the end of the validity period."""
        return _decode_time(der.unpack_sequence(self._validity, "the validity period", None, None)[1])

    @cached_property
    def extensions(self) -> ParsedExtensions:
        """Return the extensions by OID; `x509/extensions.py` decodes their values."""
        field = next((element for element in self._optional_fields if element.tag == _EXTENSIONS_TAG), None)
        return {} if field is None else parse_extensions(field.content)

    @property
    def is_ca(self) -> bool:
        """Return whether the basic constraints allow signing certificates."""
        constraints = decode_basic_constraints(self.extensions)
        return constraints is not None and constraints.is_ca

    @property
    def public_key_algorithm_oid(self) -> x509.ObjectIdentifier:
        """Return the algorithm of the subject's key."""
        return decode_key_algorithm(self.key_info)

    def public_key(self) -> PublicKey:
        """Load the subject's key, which must be RSA, EC, Ed25519 or ML-DSA."""
        return load_public_key(self.key_info)

    def build_ocsp_responder_stub(self) -> x509.Certificate:
        """Return a stub certificate with only the public key, which is all that the library's OCSP builder reads."""
        validity = der.encode_element(der.SEQUENCE, der.encode_time(0) * 2)
        fields = (
            der.encode_integer(1),
            _PLACEHOLDER_ALGORITHM,
            EMPTY_NAME.encoded,
            validity,
            EMPTY_NAME.encoded,
            self.key_info.der,
        )
        body = der.encode_element(der.SEQUENCE, b"".join(fields))
        return x509.load_der_x509_certificate(
            der.encode_element(der.SEQUENCE, body + _PLACEHOLDER_ALGORITHM + der.encode_bit_string(b""))
        )

    def is_signed_by(self, issuer: ParsedCertificate) -> bool:
        """Return whether `issuer`'s subject is this certificate's issuer name, and its key verifies the signature."""
        # The outer algorithm identifier is not signed, so it must equal the inner one (RFC 5280, section 4.1.1.2).
        if self.issuer != issuer.subject or self._algorithm != self._signed_data.algorithm:
            return False
        try:
            verify_signature(self._signed_data, issuer.public_key())
        except SignatureInvalid, der.DERInvalid:
            return False
        return True


def parse_certificate(data: bytes) -> ParsedCertificate:
    """Parse an untrusted certificate and check everything but its key and signature. Raises DERInvalid.

    The largest certificate within the limits takes tens of milliseconds, so call this in a thread.
    """
    certificate = ParsedCertificate(data)
    _ = certificate.subject.attributes, certificate.issuer.attributes
    _ = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    check_extensions(certificate.extensions)
    return certificate


def _decode_time(value: der.Element) -> datetime:
    """Decode a time. Like Go, accept a time zone offset and a time without seconds."""
    century = (b"19" if value.content >= b"50" else b"20") if value.tag == der.UTC_TIME else b""
    match = _TIME.fullmatch(century + value.content) if value.tag in {der.UTC_TIME, der.GENERALIZED_TIME} else None
    if match is not None:
        try:
            return datetime.fromisoformat((b"%sT%s%s%s" % match.groups(b"00")).decode()).astimezone(UTC)
        except ValueError, OverflowError:
            pass
    raise der.DERInvalid("the validity period has an invalid time")
