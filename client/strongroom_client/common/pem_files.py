"""Explains why a certificate or key file is unusable; OpenSSL reports only that loading failed."""

import os
import re
from typing import Final

CERTIFICATE: Final = "CERTIFICATE"
KEY: Final = "PRIVATE KEY"
_LABEL: Final = re.compile(rb"(?:^|\r)(?:\xef\xbb\xbf)?-----BEGIN ([A-Z0-9 ]+)-----", re.MULTILINE)
_PEM_TYPE_DESCRIPTIONS: Final = {CERTIFICATE: "certificate", KEY: "private key"}
_BYTES_MAX: Final = 1 << 20


def describe_path(path: str | os.PathLike[str]) -> str:
    """Return a path for an error message, unless a key or certificate was configured in its place."""
    return "PEM text in place of a file name" if "-----BEGIN" in str(path) else str(path)


def diagnose_pem_file(path: str | os.PathLike[str], pem_type: str) -> str:
    """Return an error message that starts with the path, or "" if the file holds PEM of this type."""
    try:
        with open(path, "rb") as file:  # noqa: PTH123  -- the CLI imports this module, and pathlib adds 5 ms
            data = file.read(_BYTES_MAX)
    except OSError as error:
        return f"{describe_path(path)}: {error.strerror}"
    return diagnose_pem(data, str(path), pem_type)


def diagnose_pem(data: bytes, name: str, pem_type: str) -> str:
    """Check bytes that were already read, like `diagnose_pem_file`. `name` identifies their source."""
    labels = [label.decode() for label in _LABEL.findall(data)]
    if any(label.endswith(pem_type) for label in labels):
        return ""
    if not data.strip():
        reason = "it is empty"
    elif labels:
        reason = f"it holds {labels[0]}"
    elif data.startswith(b"\x30"):
        reason = "it is DER; convert it to PEM with openssl"
    elif b"\0" in data:
        reason = "it has NUL bytes, like UTF-16 or binary data; save it as PEM in UTF-8"
    else:
        reason = f'no line begins with "-----BEGIN {pem_type}-----"'
    return f"{name}: no {_PEM_TYPE_DESCRIPTIONS[pem_type]} in PEM: {reason}"
