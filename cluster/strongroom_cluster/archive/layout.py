"""The format of a snapshot archive and its authentication. No I/O.

`meta.json` describes the snapshot. `state.bin` is the state as `raft.snapshot` streams it, without the records specific
to one cluster's log. `SHA256SUMS` holds the checksums of both. `SHA256SUMS.sealed` is a MAC of the checksums under a
key derived from the root key: version (1) | salt (16) | HMAC-SHA-256 (32).
"""

import hmac
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from strongroom_cluster.archive.tar import ArchiveInvalid
from strongroom_cluster.formats import LATEST_FORMAT, OLDEST_FORMAT
from strongroom_cluster.membership import Members
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.entry import GENERATION_PREFIX, RESERVED_PREFIX

META_FILE: Final = "meta.json"
STATE_FILE: Final = "state.bin"
SUMS_FILE: Final = "SHA256SUMS"
SEALED_SUMS_FILE: Final = "SHA256SUMS.sealed"

META_BYTES_MAX: Final = 1 << 20
SUMS_BYTES_MAX: Final = 4 << 10

_MAC_FORMAT_VERSION: Final = b"\x01"
_SALT_BYTES: Final = 16
_MAC_BYTES: Final = 32
_HKDF_INFO: Final = b"strongroom snapshot sums 1"
_SUM_LINE: Final = re.compile(r"([0-9a-f]{64})  (\S+)")


@dataclass(frozen=True, slots=True)
class ArchiveOrigin:
    """The origin of an archive, as stated by its creator. None of it is secret."""

    product: str
    created: str  # RFC 3339
    created_seconds: int
    cluster_id: str
    cluster_name: str
    seal: Mapping[str, Any]
    key_term: int
    primary_position: tuple[str, int, int] | None = None
    """For a secondary site, the cluster ID of its primary, and the index and term of the last entry that it has."""


@dataclass(frozen=True, slots=True)
class RecordCount:
    """A number of records, and the total size of their keys and values in bytes."""

    records: int = 0
    size: int = 0


@dataclass(frozen=True, slots=True)
class ArchiveContents:
    """A fully read archive with valid checksums. It is not authenticated until `is_authenticated_by` accepts it."""

    meta: Mapping[str, Any] = field(repr=False)
    sums: bytes
    sealed_sums: bytes = field(repr=False)

    @property
    def format(self) -> int:
        """Return the format version that a node needs in order to read all records."""
        return int(self.meta["version"])

    @property
    def index(self) -> int:
        """Return the index of the last entry in the state."""
        return int(self.meta["index"])

    @property
    def term(self) -> int:
        """Return the term of the last entry in the state."""
        return int(self.meta["term"])


def is_archived(key: bytes) -> bool:
    """Return whether a record of the store is included in an archive.

    The log position and the membership are specific to one cluster, and are excluded. Generation counters are included,
    because a restore must set each counter above its archived value.
    """
    return not key.startswith(RESERVED_PREFIX) or key.startswith(GENERATION_PREFIX)


def encode_meta(
    origin: ArchiveOrigin, members: Members, position: tuple[int, int], size: int, counts: Mapping[str, RecordCount]
) -> bytes:
    """Encode `meta.json`. `position` is (index, term), and `size` is the size of the state."""
    index, term = position
    voters = members.voters
    servers = [
        {"node_id": name, "address": address, "voter": name in voters}
        for name, address in sorted(members.addresses.items())
    ]
    meta = {
        "version": members.format,
        "id": f"{term}-{index}-{origin.created_seconds}",
        "product": origin.product,
        "created": origin.created,
        "index": index,
        "term": term,
        "size": size,
        "records": sum(count.records for count in counts.values()),
        "keys": {name: {"records": count.records, "bytes": count.size} for name, count in sorted(counts.items())},
        "cluster_id": origin.cluster_id,
        "cluster_name": origin.cluster_name,
        "configuration": {"servers": servers},
        "seal": dict(origin.seal),
        "keyring": {"term": origin.key_term},
    }
    if origin.primary_position is not None:
        meta["primary_position"] = origin.primary_position
    return json.dumps(meta, indent=2).encode() + b"\n"


def decode_meta(data: bytes) -> Mapping[str, Any]:
    """Decode and validate `meta.json`. Raises ArchiveInvalid."""
    try:
        meta = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise ArchiveInvalid(f"{META_FILE} is not a valid JSON object") from error
    if not isinstance(meta, dict):
        raise ArchiveInvalid(f"{META_FILE} is not a valid JSON object")
    version = meta.get("version")
    if type(version) is not int or not OLDEST_FORMAT <= version <= LATEST_FORMAT:
        raise ArchiveInvalid(
            f"the snapshot's version is not in the range {OLDEST_FORMAT} to {LATEST_FORMAT}: "
            "it was created by another program or a newer version"
        )
    if not all(_is_count(meta.get(name)) for name in ("index", "term", "size")):
        raise ArchiveInvalid(f"{META_FILE} lacks a valid index, term or size")
    return meta


def _is_count(value: object) -> bool:
    return type(value) is int and 0 <= value < 1 << 63


def encode_sums(digests: Mapping[str, str]) -> bytes:
    """Encode `SHA256SUMS` in the format of sha256sum."""
    return "".join(f"{digest}  {name}\n" for name, digest in digests.items()).encode()


def verify_sums(sums: bytes, digests: Mapping[str, str]) -> None:
    """Raise ArchiveInvalid unless the checksums match the files' digests."""
    lines = sums.decode("ascii", "replace").splitlines()
    listed_sums = [(match[2], match[1]) for line in lines if (match := _SUM_LINE.fullmatch(line)) is not None]
    if len(listed_sums) != len(lines) or sorted(listed_sums) != sorted(digests.items()):
        raise ArchiveInvalid(f"the snapshot is corrupt: its content does not match {SUMS_FILE}")


class ChecksumAuthenticator:
    """Creates one `SHA256SUMS.sealed`, which proves possession of the root key. Holds only a derived key."""

    def __init__(self, root_key: bytes) -> None:
        self._salt = random_bytes(_SALT_BYTES)
        self._key = _derive_mac_key(root_key, self._salt)

    def sign(self, sums: bytes) -> bytes:
        """Return the content of `SHA256SUMS.sealed`."""
        return _MAC_FORMAT_VERSION + self._salt + hmac.digest(self._key, sums, "sha256")

    def __repr__(self) -> str:
        """Return a placeholder that hides the key."""
        return "<ChecksumAuthenticator>"


def is_authenticated_by(root_key: bytes, sums: bytes, sealed_sums: bytes) -> bool:
    """Return whether the checksums were authenticated with this root key."""
    salt = sealed_sums[1 : 1 + _SALT_BYTES]
    if sealed_sums[:1] != _MAC_FORMAT_VERSION or len(sealed_sums) != 1 + _SALT_BYTES + _MAC_BYTES:
        return False
    return hmac.compare_digest(
        hmac.digest(_derive_mac_key(root_key, salt), sums, "sha256"), sealed_sums[1 + _SALT_BYTES :]
    )


def _derive_mac_key(root_key: bytes, salt: bytes) -> bytes:
    """Derive the MAC key with HKDF (RFC 5869)."""
    return HKDF(hashes.SHA256(), _MAC_BYTES, salt, _HKDF_INFO).derive(root_key)
