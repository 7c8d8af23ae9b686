"""Reading of the PGP public keys that encrypt key shares, from armored, binary or base64 files."""

from base64 import b64decode, b64encode
from collections.abc import Sequence

from strongroom_client.decoding import decode_document
from strongroom_node.cli.errors import UsageFailed

KEY_BYTES_MAX = 1024 * 1024
ARMOR_HEADER = b"-----BEGIN PGP PUBLIC KEY BLOCK-----"


def read_keys(flag: str, flag_values: Sequence[str]) -> list[str]:
    """Return, as base64, every key named by a repeatable, comma-separated flag. Raises UsageFailed."""
    key_files = [key_file.strip() for value in flag_values for key_file in value.split(",")]
    return [read_key(flag, key_file) for key_file in key_files if key_file]


def read_key(flag: str, key_file: str) -> str:
    """Read one key file and return the key as base64. A leading "@" is allowed. Raises UsageFailed naming the flag."""
    if key_file.startswith("keybase:"):
        raise UsageFailed(f'invalid value "{key_file}" for flag -{flag}: keybase is not supported; specify a file')
    path = key_file.removeprefix("@")
    try:
        with open(path, "rb") as file:  # noqa: PTH123  -- pathlib costs 5 ms
            content = file.read(KEY_BYTES_MAX + 1)
    except OSError as error:
        reason = (error.strerror or "").lower()
        raise UsageFailed(f'invalid value "{key_file}" for flag -{flag}: open {path}: {reason}') from error
    if len(content) > KEY_BYTES_MAX:
        raise UsageFailed(f'invalid value "{key_file}" for flag -{flag}: the file is longer than {KEY_BYTES_MAX} bytes')
    if not b"\x80" <= content[:1] < b"\xef":  # a binary key starts with a packet tag (RFC 9580 §4.2)
        try:
            content = decode_document(content, path).encode()
        except ValueError as error:
            raise UsageFailed(f'invalid value "{key_file}" for flag -{flag}: {error}') from error
    if content.lstrip().startswith(ARMOR_HEADER):
        return b64encode(_decode_armor(flag, key_file, content)).decode()
    try:
        b64decode(b"".join(content.split()), validate=True)
    except ValueError:
        return b64encode(content).decode()
    return b"".join(content.split()).decode()


def _decode_armor(flag: str, key_file: str, content: bytes) -> bytes:
    """Decode the ASCII armor's body, between the blank line and the checksum (RFC 9580 §6.2)."""
    lines = [line.strip() for line in content.replace(b"\r\n", b"\n").strip().split(b"\n")]
    start = lines.index(b"") if b"" in lines else 0
    body = []
    for line in lines[start + 1 :]:
        if line.startswith((b"=", b"-----END")):
            break
        body.append(line)
    try:
        return b64decode(b"".join(body), validate=True)
    except ValueError as error:
        raise UsageFailed(f'invalid value "{key_file}" for flag -{flag}: the ASCII armor is corrupt') from error
