"""The mapping between secrets' names and file names that are safe on Linux, macOS and Windows."""

import re
from collections.abc import Sequence
from typing import Final
from urllib.parse import unquote

_EXTENSIONS: Final = "env|json|ya?ml"
_FILE_NAME: Final = re.compile(rf"(.+)\.(?:{_EXTENSIONS})", re.IGNORECASE | re.DOTALL)
_UNSAFE: Final = re.compile(
    r'[\x00-\x1f\x7f-\x9f\\:*?"<>|%]'  # separators, drives and what Windows forbids
    r"|\A\.|[. ]\Z"  # "..", hidden names such as .git, and endings that Windows drops
    r"|~(?=\d)"  # on Windows, GIT~1 is a short name of .git
    rf"|\.(?=(?:{_EXTENSIONS})\Z)"  # the folder a.json/ must not collide with the file of the secret a
    r"|\A(?=(?:con|prn|aux|nul|conin\$|conout\$|(?:com|lpt)[\d¹²³]) *(?:\.|\Z)).",  # devices of Windows
    re.IGNORECASE,
)


def encode_file_path(name: str, extension: str) -> list[str]:
    """Return the segments of a secret's file, with unsafe characters percent-encoded. Raises ValueError."""
    segments = [_UNSAFE.sub(_encode_character, segment) for segment in name.split("/")]
    if not all(segments):
        raise ValueError("Its name has an empty segment, which no file can have.")
    return [*segments[:-1], f"{segments[-1]}.{extension}"]


def _encode_character(match: re.Match[str]) -> str:
    return "".join(f"%{byte:02X}" for byte in match[0].encode())


def decode_file_path(segments: Sequence[str]) -> str | None:
    """Return the name of a file's secret, or None for a file without a known extension. Raises ValueError."""
    match = _FILE_NAME.fullmatch(segments[-1])
    if match is None:
        return None
    names = [unquote(segment, errors="strict") for segment in (*segments[:-1], match[1])]
    if any(name in {".", ".."} or "/" in name for name in names):
        raise ValueError("Its name leads out of its folder.")
    return "/".join(names)
