"""A KV mount of either version, and its storage layout."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.record import Config, SecretMetadata
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import PAGE_FIELDS, Field, Text
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.crypto.entropy import random_base62

CONFIG_STORAGE_KEY: Final = "config"
METADATA: Final = "metadata/"
VERSIONS: Final = "versions/"
UNVERSIONED_PREFIX: Final = "unversioned/"
"""Prefix of KV v1 secrets. It is at least as long as `METADATA`, so no key becomes too long in an upgrade to v2."""

_CONFIG_DEFAULT: Final = Config()
_ID_CHARACTERS: Final = 20  # 119 bits: two secrets never share a storage prefix.
_TRAILING_SLASH_ERROR: Final = "cannot write to a path ending in '/'"


def is_versioned(mount: Mount) -> bool:
    """Return whether the mount is KV v2. Raises BadRequest for an unknown version."""
    version = (mount.options or {}).get("version", "")
    if version not in {"", "1", "2"}:
        raise BadRequest(f"unknown version {version!r} of the kv engine")
    return version == "2"


@dataclass(slots=True)
class TrashIndex:
    """The latest entries of the trash that this process has read; see `trash.is_in_trash`."""

    window_seconds: float = 0.0
    last_name: str = ""
    names_by_path_hash: dict[int, str] = field(default_factory=dict)


class KVEngine(Engine):
    """A KV mount.

    A versioned secret has a record at `metadata/<path>` and data at `versions/<id>/<number>`. The ID is random, so a
    recreated secret never sees the data of its predecessor, and a path cannot become too long when its version number
    gains a digit.
    """

    def __init__(self, context: MountContext) -> None:
        """Initialize the mount. The first request checks whether an upgrade from v1 to v2 is pending."""
        super().__init__(context)
        self.is_upgraded = False
        self.upgrade_lock = asyncio.Lock()
        self.trash_index = TrashIndex()
        self.entry_bytes_max = self.system._get_entry_bytes_max()  # noqa: SLF001  -- not part of the plugin API

    def build_size_error(self, body: bytes) -> BadRequest:
        """Return the error for a secret that exceeds `entry_bytes_max`."""
        return BadRequest(f"the secret has {len(body)} bytes, but max_entry_size is {self.entry_bytes_max}")

    def now(self) -> int:
        """Return the current time in microseconds since the epoch."""
        return seconds_to_micros(self.system.now())

    def get_config(self) -> Config:
        """Return the mount's configuration."""
        return self.view.get_cached(CONFIG_STORAGE_KEY, record.decode_config) or _CONFIG_DEFAULT

    def get_secret(self, path: str) -> SecretMetadata | None:
        """Return a secret's record, or None."""
        return self.view.get_cached(METADATA + path, record.decode_secret)


def generate_secret_id() -> str:
    """Generate the ID under which a secret's data is stored."""
    return random_base62(_ID_CHARACTERS)


def new_secret(now: int) -> SecretMetadata:
    """Create a record with no versions and a new random ID."""
    return SecretMetadata(id=generate_secret_id(), created=now, updated=now)


def build_data_key(secret: SecretMetadata, version_number: int) -> str:
    """Return the storage key of a version's data."""
    return f"{VERSIONS}{secret.id}/{version_number}"


def require_read_path(request: Request) -> str:
    """Return the secret's path. Raises NotFound if it is empty or ends with a slash."""
    path: str = request.fields["path"]
    if not path or path.endswith("/"):
        raise NotFound
    return path


def require_write_path(request: Request) -> str:
    """Return the secret's path. Raises BadRequest if it is empty or ends with a slash."""
    path: str = request.fields["path"]
    if not path or path.endswith("/"):
        raise BadRequest(_TRAILING_SLASH_ERROR)
    return path


def secret_exists(engine: KVEngine, request: Request) -> bool:
    """Return whether the secret exists, in the v2 or v1 layout. If so, a write is an update instead of a create."""
    path: str = request.fields["path"]
    if not path or path.endswith("/"):
        return False
    return engine.get_secret(path) is not None or (
        not engine.is_upgraded and engine.view.get_modify_index(UNVERSIONED_PREFIX + path) > 0
    )


def list_written_keys(engine: KVEngine, request: Request) -> list[str]:
    """Return the mount-relative storage keys that the request wrote on another node; see `Path.rebuild_response`."""
    prefix = engine.view.prefix
    return [key.removeprefix(prefix) for key in request.written if key.startswith(prefix)]


async def rebuild_empty_response(engine: KVEngine, request: Request) -> Response | None:
    """Rebuild the empty response to a committed KV v2 write. Raises NotFound if the keys belong to another write."""
    keys, path = list_written_keys(engine, request), request.fields["path"]
    if METADATA + path not in keys or UNVERSIONED_PREFIX + path in keys:  # an upgrade writes both
        raise NotFound
    return None


def build_v2_record_key(_engine: KVEngine, captures: Mapping[str, str]) -> str | None:
    """Return the storage key of a KV v2 secret's record, which changes with every version."""
    return _build_record_key(METADATA, captures["path"])


def build_v1_record_key(_engine: KVEngine, captures: Mapping[str, str]) -> str | None:
    """Return the storage key of a KV v1 secret."""
    return _build_record_key(UNVERSIONED_PREFIX, captures["path"])


def _build_record_key(prefix: str, path: str) -> str | None:
    return prefix + path if path and not path.endswith("/") else None


LIST_FIELDS: Final[dict[str, Field]] = {
    "path": Text("Location of the secret, or of a folder to list."),
    **PAGE_FIELDS,
}

Handler = Callable[[KVEngine, Request], Awaitable[Response | None]]
