"""CRL assembly from pre-encoded entries (RFC 5280, section 5). No I/O.

The CRL builder of `cryptography` is not used, because it takes 1.3 s for 100,000 entries and signs synchronously.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes

from strongroom_node.engines.pki.batch import Steps
from strongroom_node.engines.pki.x509.algorithms import RSASignatureOptions, select_algorithm
from strongroom_node.engines.pki.x509.der import (
    SEQUENCE,
    encode_bit_string,
    encode_element,
    encode_explicit,
    encode_extension,
    encode_header,
    encode_integer,
    encode_time,
)
from strongroom_node.engines.pki.x509.signer import CASigner

_VERSION_2: Final = encode_integer(1)
_REASON_EXTENSION_PREFIX: Final = bytes.fromhex("300c300a0603551d1504030a01")
"""The encoded reasonCode entry extension, without the reason itself, which is the last byte."""


class CRLSkeleton(NamedTuple):
    """The parts of an empty CRL: the fields before and after the entries, and the signature algorithm."""

    before_entries: bytes
    after_entries: bytes
    algorithm: bytes


def encode_entry(serial: int, revoked_at: int, reason: int = 0) -> bytes:
    """Encode a CRL entry: the serial number, the revocation time, and the reason unless it is unspecified."""
    reason_extension = _REASON_EXTENSION_PREFIX + bytes((reason,)) if reason else b""
    return encode_element(SEQUENCE, encode_integer(serial) + encode_time(revoked_at) + reason_extension)


def build_crl_skeleton(
    signer: CASigner,
    signature_options: RSASignatureOptions,
    number: int,
    times: tuple[int, int],
    base: int | None = None,
) -> CRLSkeleton:
    """Build a CRL without entries. `times` is (thisUpdate, nextUpdate); `base` is a delta CRL's base CRL number."""
    issuer, key_id = signer.encoded_issuer
    algorithm = signer.get_algorithm(signature_options).identifier
    extensions = key_id + encode_extension(x509.CRLNumber(number))
    if base is not None:
        extensions += encode_extension(x509.DeltaCRLIndicator(base), critical=True)
    before = _VERSION_2 + algorithm + issuer + encode_time(times[0]) + encode_time(times[1])
    return CRLSkeleton(before, encode_explicit(0, encode_element(SEQUENCE, extensions)), algorithm)


def encode_tbs_prefix(skeleton: CRLSkeleton, entries_length: int) -> bytes:
    """Encode the TBSCertList up to its first entry."""
    header = skeleton.before_entries + (encode_header(SEQUENCE, entries_length) if entries_length else b"")
    return encode_header(SEQUENCE, len(header) + entries_length + len(skeleton.after_entries)) + header


def encode_crl_envelope(skeleton: CRLSkeleton, entries_length: int, signature: bytes) -> tuple[bytes, bytes]:
    """Return the bytes that precede and follow the entries of a signed CRL."""
    header = encode_tbs_prefix(skeleton, entries_length)
    trailer = skeleton.after_entries + skeleton.algorithm + encode_bit_string(signature)
    return encode_header(SEQUENCE, len(header) + entries_length + len(trailer)) + header, trailer


class IncrementalSigner:
    """An incremental signature over a CRL. Ed25519 and ML-DSA cannot sign a digest, so their input is buffered."""

    def __init__(self, signer: CASigner, options: RSASignatureOptions) -> None:
        """Start with empty input."""
        self._signer = signer
        self._algorithm = select_algorithm(signer.key_spec, options, is_prehashed=True)
        digest = self._algorithm.scheme.hash
        self._hash = None if digest is None else hashes.Hash(digest)
        self._chunks: list[bytes] = []

    def update(self, chunk: bytes) -> None:
        """Append bytes to the input."""
        if self._hash is None:
            self._chunks.append(chunk)
        else:
            self._hash.update(chunk)

    def sign(self) -> Steps[bytes]:
        """Return a generator (`Steps`) that signs the accumulated input and returns the signature."""
        data = b"".join(self._chunks) if self._hash is None else self._hash.finalize()
        return self._signer.sign(data, self._algorithm)


def build_crl(
    signer: CASigner, options: RSASignatureOptions, skeleton: CRLSkeleton, entries: Sequence[bytes]
) -> Steps[bytes]:
    """Build and sign a small CRL in memory."""
    body = b"".join(entries)
    incremental_signer = IncrementalSigner(signer, options)
    incremental_signer.update(encode_tbs_prefix(skeleton, len(body)) + body + skeleton.after_entries)
    header, trailer = encode_crl_envelope(skeleton, len(body), (yield from incremental_signer.sign()))
    return header + body + trailer
