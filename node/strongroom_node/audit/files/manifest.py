"""The manifest of a rotated log: which files must exist, and how many files retention has deleted.

Whoever can delete a file can also edit the manifest, so the device signs it. The key is derived from the device's salt,
which is stored behind the barrier. The file has two lines: the manifest as JSON, and its Ed25519 signature in hex.
Reading it does not import `cryptography`, which the CLI lacks on an Intel Mac.
"""

import os
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from strongroom_node.audit.files.file_set import LogFileSet
from strongroom_node.audit.files.names import build_manifest_name
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

FILES_MAX: Final = 10_000
"""How many files a manifest lists: more than a year of hourly rotations."""

_MANIFEST_BYTES_MAX: Final = 2 * FILES_MAX * 400


class Manifest(msgspec.Struct, frozen=True):
    """The rotated files of one log. `retained` and `expired` map names to fingerprints, oldest first."""

    last_sequence: int = 0
    retained: dict[str, str] = {}
    expired: dict[str, str] = {}
    """The files that retention is about to delete, or has just deleted."""
    deleted_count: int = 0
    unexplained_before: float = 0.0
    """If records were already missing when the manifest was created, the Unix time of the oldest remaining one."""


class SignedManifest(NamedTuple):
    """A manifest as it was read, not verified."""

    manifest: Manifest
    content: bytes
    signature: bytes

    def verify(self, public_key: str) -> None:
        """Raise ValueError unless the device with this public key, in hex, signed the manifest."""
        from cryptography.exceptions import InvalidSignature  # noqa: PLC0415
        from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey  # noqa: PLC0415

        try:
            Ed25519PublicKey.from_public_bytes(bytes.fromhex(public_key)).verify(self.signature, self.content)
        except InvalidSignature:
            raise ValueError("the manifest was changed, or signed by another device") from None


def derive_public_key(salt: bytes) -> str:
    """Return the key that verifies a device's manifests, in hex."""
    return _derive_private_key(salt).public_key().public_bytes_raw().hex()


def _derive_private_key(salt: bytes) -> Ed25519PrivateKey:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey  # noqa: PLC0415
    from cryptography.hazmat.primitives.hashes import SHA256  # noqa: PLC0415
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF  # noqa: PLC0415

    # The device's salt is HKDF's key material, never an HMAC key: `sys/audit-hash` computes such HMACs for callers.
    return Ed25519PrivateKey.from_private_bytes(HKDF(SHA256(), 32, None, b"strongroom audit manifest").derive(salt))


def read_manifest(file_set: LogFileSet) -> SignedManifest | None:
    """Read a log's manifest, if it has one. Raises OSError, or ValueError if the manifest is corrupt."""
    try:
        with file_set.open_name(build_manifest_name(file_set.name)) as source:
            content, _, signature = source.read(_MANIFEST_BYTES_MAX).partition(b"\n")
        return SignedManifest(msgspec.json.decode(content, type=Manifest), content, bytes.fromhex(signature.decode()))
    except FileNotFoundError:
        return None
    except (*JSON_ERRORS, ValueError):
        raise ValueError("the manifest is corrupt") from None


def write_manifest(file_set: LogFileSet, manifest: Manifest, salt: bytes, mode: int) -> None:
    """Sign a manifest, and replace the previous one atomically and durably. Raises OSError."""
    content = msgspec.json.encode(manifest)
    directory = file_set.directory
    name = build_manifest_name(file_set.name)
    temporary_name = f"{name}.new"
    with suppress(FileNotFoundError):
        os.unlink(temporary_name, dir_fd=directory)
    descriptor = os.open(temporary_name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode, dir_fd=directory)
    with os.fdopen(descriptor, "wb") as file:
        os.fchmod(descriptor, mode)
        file.write(b"%b\n%b\n" % (content, _derive_private_key(salt).sign(content).hex().encode()))
        file.flush()
        os.fsync(descriptor)
    os.rename(temporary_name, name, src_dir_fd=directory, dst_dir_fd=directory)
    os.fsync(directory)
