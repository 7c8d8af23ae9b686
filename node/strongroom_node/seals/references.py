"""Resolve `env://NAME`, `file://PATH` and `string://TEXT` in the credentials of a seal, as Vault does."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from strongroom_client.common.pem_files import describe_path
from strongroom_client.common.variable_names import describe_variable

CREDENTIAL_SETTINGS: Final[Mapping[str, tuple[str, ...]]] = {
    "awskms": ("access_key", "secret_key", "session_token"),
    "azurekeyvault": ("tenant_id", "client_id", "client_secret"),
    "gcpckms": ("credentials",),
    "pkcs11": ("pin",),
    "transit": ("token", "tls_client_key"),
}
"""The text settings that may be references, by seal type. The keys of `static` may be too, but are binary."""

FILE_BYTES_MAX: Final = 64 << 10
"""Bounds the read of a device or a log file that is named by mistake. Any credential is far smaller."""


class ReferenceInvalid(ValueError):
    """A reference cannot be resolved. The message never contains what it refers to."""


def resolve_bytes(value: str, environ: Mapping[str, str] = os.environ) -> bytes:
    """Return what a value refers to, or else the value. A long file is truncated to one byte above the limit."""
    target = value.partition("://")[2]
    if value.startswith("env://"):
        if not environ.get(target):
            raise ReferenceInvalid(f"refers to env://{describe_variable(target)}, which is empty or not set")
        return os.fsencode(environ[target])
    if value.startswith("file://"):
        try:
            with Path(target).open("rb") as file:
                return file.read(FILE_BYTES_MAX + 1)
        except (OSError, ValueError) as error:
            reason = getattr(error, "strerror", None) or "not a path"
            raise ReferenceInvalid(f"cannot read {describe_path(target)}: {reason}") from None
    return value.removeprefix("string://").encode()


def resolve_text(value: str) -> str:
    """Return the text that a value refers to, without surrounding whitespace, or else the value."""
    if not value.startswith(("env://", "file://")):
        return value.removeprefix("string://")
    content = resolve_bytes(value)
    if len(content) > FILE_BYTES_MAX:
        raise ReferenceInvalid(f"refers to {value}, which is larger than {FILE_BYTES_MAX} bytes")
    if b"\0" in content:
        raise ReferenceInvalid(f"refers to {value}, which is not UTF-8 text, but may be UTF-16; save it as UTF-8")
    try:
        text = content.decode("utf-8-sig").strip()
    except UnicodeDecodeError:
        raise ReferenceInvalid(f"refers to {value}, which is not UTF-8 text; save it as UTF-8") from None
    if not text:
        raise ReferenceInvalid(f"refers to {value}, which is empty")
    return text
