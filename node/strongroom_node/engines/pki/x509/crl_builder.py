"""CRL assembly from pre-encoded entries (RFC 5280, section 5). Pure.

Everything except the entries and lengths is copied from an empty CRL that the library signs, so the encoding is the
library's. The library alone would take 1.3 s for 100,000 entries.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, utils

from strongroom_node.engines.pki.x509.der import (
    SEQUENCE,
    encode_bit_string,
    encode_element,
    encode_header,
    encode_integer,
    encode_time,
    find_content_offset,
    get_member,
    replace_member,
)
from strongroom_node.engines.pki.x509.signer import CASigner, RSASignatureOptions, build_signing_options, to_datetime

ISSUER_FIELD: Final = 2
"""Position of the issuer in a TBSCertList. The name is put there afterwards, because the library would re-encode it."""
_REASON: Final = bytes.fromhex("300c300a0603551d1504030a01")
"""The encoded reasonCode entry extension, without the reason itself, which is the last byte."""


ALGORITHMS: Final = {
    "SHA256WithRSA": (256, False),
    "SHA384WithRSA": (384, False),
    "SHA512WithRSA": (512, False),
    "SHA256WithRSAPSS": (256, True),
    "SHA384WithRSAPSS": (384, True),
    "SHA512WithRSAPSS": (512, True),
    "ECDSAWithSHA256": (256, False),
    "ECDSAWithSHA384": (384, False),
    "ECDSAWithSHA512": (512, False),
    "Ed25519": (0, False),
}
"""Signature algorithms for CRLs and OCSP responses: the hash size in bits, and whether PSS is used."""


class CRLFrame(NamedTuple):
    """The parts of an empty CRL: the fields before and after the entries, and the signature algorithm."""

    before: bytes
    after: bytes
    algorithm: bytes


def encode_entry(serial: int, revoked: int, reason: int = 0) -> bytes:
    """Encode a CRL entry: the serial number, the revocation time, and the reason unless it is unspecified."""
    reason_extension = _REASON + bytes((reason,)) if reason else b""
    return encode_element(SEQUENCE, encode_integer(serial) + encode_time(revoked) + reason_extension)


def build_frame(
    signer: CASigner,
    signature_options: RSASignatureOptions,
    number: int,
    times: tuple[int, int],
    base: int | None = None,
) -> CRLFrame:
    """Build the frame of a CRL. `times` is (thisUpdate, nextUpdate); `base` is a delta CRL's base CRL number."""
    builder = (
        x509.CertificateRevocationListBuilder(x509.Name([]), to_datetime(times[0]), to_datetime(times[1]))
        .add_extension(signer.key_id, critical=False)
        .add_extension(x509.CRLNumber(number), critical=False)
    )
    if base is not None:
        builder = builder.add_extension(x509.DeltaCRLIndicator(base), critical=True)
    options = build_signing_options(signer.private, signature_options)
    template = builder.sign(signer.private, **options).tbs_certlist_bytes
    signed = replace_member(template, ISSUER_FIELD, signer.name.public_bytes())
    extensions = get_member(signed, 5)  # follows the version, algorithm, issuer and two times
    return CRLFrame(signed[find_content_offset(signed) : -len(extensions)], extensions, get_member(signed, 1))


def encode_tbs_prefix(frame: CRLFrame, entries_bytes: int) -> bytes:
    """Encode the TBSCertList up to its first entry."""
    header = frame.before + (encode_header(SEQUENCE, entries_bytes) if entries_bytes else b"")
    return encode_header(SEQUENCE, len(header) + entries_bytes + len(frame.after)) + header


def encode_crl_envelope(frame: CRLFrame, entries_bytes: int, signature: bytes) -> tuple[bytes, bytes]:
    """Return the bytes that precede and follow the entries of a signed CRL."""
    header = encode_tbs_prefix(frame, entries_bytes)
    trailer = frame.after + frame.algorithm + encode_bit_string(signature)
    return encode_header(SEQUENCE, len(header) + entries_bytes + len(trailer)) + header, trailer


class IncrementalSigner:
    """An incremental signature over a CRL. Ed25519 cannot sign a digest, so its input is buffered."""

    def __init__(self, signer: CASigner, options: RSASignatureOptions) -> None:
        """Start with empty input."""
        self._private = signer.private
        self._options = build_signing_options(signer.private, options)
        algorithm = self._options["algorithm"]
        self._hash = hashes.Hash(algorithm) if algorithm else None
        self._chunks: list[bytes] = []

    def update(self, chunk: bytes) -> None:
        """Append bytes to the input."""
        if self._hash is None:
            self._chunks.append(chunk)
        else:
            self._hash.update(chunk)

    def sign(self) -> bytes:
        """Sign the accumulated input."""
        private = self._private
        if isinstance(private, ed25519.Ed25519PrivateKey) or self._hash is None:
            return private.sign(b"".join(self._chunks))  # type: ignore[call-arg]  # only Ed25519 has no hash
        digest, kind = self._hash.finalize(), utils.Prehashed(self._hash.algorithm)
        if isinstance(private, ec.EllipticCurvePrivateKey):
            return private.sign(digest, ec.ECDSA(kind))
        return private.sign(digest, self._options.get("rsa_padding", padding.PKCS1v15()), kind)


def build_crl(signer: CASigner, options: RSASignatureOptions, frame: CRLFrame, entries: Sequence[bytes]) -> bytes:
    """Build and sign a small CRL in memory."""
    body = b"".join(entries)
    incremental_signer = IncrementalSigner(signer, options)
    incremental_signer.update(encode_tbs_prefix(frame, len(body)) + body + frame.after)
    header, trailer = encode_crl_envelope(frame, len(body), incremental_signer.sign())
    return header + body + trailer
