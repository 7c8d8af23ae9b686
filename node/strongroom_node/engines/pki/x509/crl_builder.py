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
    bits,
    content_at,
    element,
    header,
    integer,
    part,
    replace_part,
    time,
)
from strongroom_node.engines.pki.x509.signer import Signer, SigningWay, moment, signing_options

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


class Frame(NamedTuple):
    """The parts of an empty CRL: the fields before and after the entries, and the signature algorithm."""

    before: bytes
    after: bytes
    algorithm: bytes


def entry(serial: int, revoked: int, reason: int = 0) -> bytes:
    """Encode a CRL entry: the serial number, the revocation time, and the reason unless it is unspecified."""
    why = _REASON + bytes((reason,)) if reason else b""
    return element(SEQUENCE, integer(serial) + time(revoked) + why)


def make_frame(signer: Signer, way: SigningWay, number: int, times: tuple[int, int], base: int | None = None) -> Frame:
    """Build the frame of a CRL. `times` is (thisUpdate, nextUpdate); `base` is a delta CRL's base CRL number."""
    builder = (
        x509.CertificateRevocationListBuilder(x509.Name([]), moment(times[0]), moment(times[1]))
        .add_extension(signer.key_id, critical=False)
        .add_extension(x509.CRLNumber(number), critical=False)
    )
    if base is not None:
        builder = builder.add_extension(x509.DeltaCRLIndicator(base), critical=True)
    options = signing_options(signer.private, way)
    template = builder.sign(signer.private, **options).tbs_certlist_bytes
    signed = replace_part(template, ISSUER_FIELD, signer.name.public_bytes())
    extensions = part(signed, 5)  # follows the version, algorithm, issuer and two times
    return Frame(signed[content_at(signed) : -len(extensions)], extensions, part(signed, 1))


def opening(frame: Frame, entries_bytes: int) -> bytes:
    """Encode the TBSCertList up to its first entry."""
    start = frame.before + (header(SEQUENCE, entries_bytes) if entries_bytes else b"")
    return header(SEQUENCE, len(start) + entries_bytes + len(frame.after)) + start


def whole_opening(frame: Frame, entries_bytes: int, signature: bytes) -> tuple[bytes, bytes]:
    """Return the bytes that precede and follow the entries of a signed CRL."""
    start = opening(frame, entries_bytes)
    end = frame.after + frame.algorithm + bits(signature)
    return header(SEQUENCE, len(start) + entries_bytes + len(end)) + start, end


class Signing:
    """An incremental signature over a CRL. Ed25519 cannot sign a digest, so its input is buffered."""

    def __init__(self, signer: Signer, way: SigningWay) -> None:
        """Start with empty input."""
        self._private = signer.private
        self._options = signing_options(signer.private, way)
        algorithm = self._options["algorithm"]
        self._hash = hashes.Hash(algorithm) if algorithm else None
        self._pieces: list[bytes] = []

    def update(self, piece: bytes) -> None:
        """Append bytes to the input."""
        if self._hash is None:
            self._pieces.append(piece)
        else:
            self._hash.update(piece)

    def sign(self) -> bytes:
        """Sign the accumulated input."""
        private = self._private
        if isinstance(private, ed25519.Ed25519PrivateKey) or self._hash is None:
            return private.sign(b"".join(self._pieces))  # type: ignore[call-arg]  # only Ed25519 has no hash
        digest, kind = self._hash.finalize(), utils.Prehashed(self._hash.algorithm)
        if isinstance(private, ec.EllipticCurvePrivateKey):
            return private.sign(digest, ec.ECDSA(kind))
        return private.sign(digest, self._options.get("rsa_padding", padding.PKCS1v15()), kind)


def whole_list(signer: Signer, way: SigningWay, frame: Frame, entries: Sequence[bytes]) -> bytes:
    """Build and sign a small CRL in memory."""
    body = b"".join(entries)
    signing = Signing(signer, way)
    signing.update(opening(frame, len(body)) + body + frame.after)
    start, end = whole_opening(frame, len(body), signing.sign())
    return start + body + end
