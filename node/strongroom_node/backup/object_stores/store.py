"""The interface of an object store, and its errors.

Every failure is a `RequestError` in one of the classes of `sdk/connections.py`, and its message has no credential:

| Exception | Cause |
|---|---|
| BadRequest | An invalid object name or address |
| ObjectMissing, ObjectExists | One object |
| SystemThrottled, SystemUnreachable | A rate limit; an outage or a timeout |
| SystemRejected | Wrong credentials, a missing bucket or permission, or a store that is full or read-only |
"""

import re
import sys
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, Protocol, runtime_checkable

from strongroom_node.sdk.errors import BadRequest, ObjectUnusable

NAME_BYTES_MAX: Final = 1024
"""The limit of S3 and Google Cloud Storage."""

PROBE_PREFIX: Final = "write-tests/"
"""The directory of the small objects that test a bucket."""

_SEGMENT: Final = r"[A-Za-z0-9_-][A-Za-z0-9_.-]{0,254}"
_NAME: Final = re.compile(rf"(?:{_SEGMENT}/)*{_SEGMENT}")


class ObjectMissing(ObjectUnusable):
    """No object has this name."""

    def __init__(self, url: str) -> None:
        super().__init__(f"{url} does not exist")


class ObjectExists(ObjectUnusable):
    """An object with this name exists, and was not changed."""

    def __init__(self, url: str) -> None:
        super().__init__(f"{url} already exists")


@dataclass(frozen=True, slots=True)
class StoredObject:
    """An object's name, which is relative to its store, and its size in bytes.

    An overwrite changes `etag`. `modified_at` is in Unix seconds by the store's clock, or 0 if it is unknown.
    """

    name: str
    size: int
    etag: str = field(default="", compare=False)
    modified_at: float = field(default=0.0, compare=False)


class ObjectStore(Protocol):
    """Immutable objects below one prefix. Names have slashes as separators; see `is_valid_name`."""

    @property
    def url(self) -> str:
        """Return the store's address without a trailing slash, such as `s3://bucket/prefix` or `file:///backup`."""
        ...

    async def create(self, name: str, content: bytes | AsyncIterable[bytes]) -> None:
        """Create an object atomically and durably. Raises ObjectExists, or the error that `content` raises.

        After an outage or a cancellation, the object may exist, but only whole. A cloud checks the name of a stream
        above `cloud.PART_BYTES` before the upload and not atomically, so give such an object a unique name.
        """
        ...

    def read(self, name: str) -> AsyncGenerator[bytes]:
        """Yield an object's content in chunks. Raises ObjectMissing. Use `aclosing` to stop early."""
        ...

    def list(
        self, prefix: str = "", *, start_after: str = "", is_recursive: bool = True
    ) -> AsyncGenerator[StoredObject]:
        """Yield the objects below `prefix`, which is empty or ends with a slash, whose names follow `start_after`.

        The objects of one directory are in the order of their names. Objects with invalid names are omitted.
        """
        ...

    async def list_directories(self, prefix: str) -> Sequence[str]:
        """Return the sorted names of the directories directly below `prefix`, without slashes. Some may be empty."""
        ...

    async def delete(self, name: str) -> None:
        """Delete an object if it exists."""
        ...

    def close(self) -> None:
        """Release the store's resources."""
        ...


@runtime_checkable
class AdaptiveStore(Protocol):
    """A store that works without the optional features that its service rejects."""

    def describe_missing_features(self) -> Sequence[str]:
        """Return a warning for each feature that a write had to omit."""
        ...


def print_notice(text: str) -> None:
    """Tell the operator of an offline command why it is waiting."""
    sys.stderr.write(f"{text}\n")


@dataclass(slots=True)
class SourceReport:
    """Receives what the operator of an offline command must know about the bucket that it reads."""

    on_retry: Callable[[str], None] = print_notice
    warnings_by_topic: dict[str, str] = field(default_factory=dict)
    version_error: str = ""
    """Why deleted objects could not be listed or read, even if nothing shows that the bucket keeps versions."""

    @property
    def warnings(self) -> list[str]:
        """Return the warnings about the objects that have been read so far."""
        return list(self.warnings_by_topic.values())

    def describe_failure(self, error: Exception) -> str:
        """Return the message of a failed command, and whether the missing objects may still exist as versions."""
        if not self.version_error:
            return str(error)
        return (
            f"{error}\nIf the bucket keeps versions, deleted objects may still be recoverable. In S3, that needs"
            f" s3:ListBucketVersions and s3:GetObjectVersion: {self.version_error}"
        )


def is_valid_name(name: str) -> bool:
    """Return whether each segment of a name has only letters, digits, `_`, `-` and `.`, and no leading dot."""
    return len(name) <= NAME_BYTES_MAX and _NAME.fullmatch(name) is not None


def require_valid_name(name: str) -> None:
    """Raise BadRequest for an invalid object name, such as one that leads out of the store."""
    if not is_valid_name(name):
        raise BadRequest(f"invalid object name {name[:200]!r}")


def require_valid_prefix(prefix: str) -> None:
    """Raise BadRequest unless a prefix is empty, or a valid name and a slash."""
    if prefix and not (prefix.endswith("/") and is_valid_name(prefix[:-1])):
        raise BadRequest(f"invalid object prefix {prefix[:200]!r}")


async def read_object(store: ObjectStore, name: str, bytes_max: int) -> bytes:
    """Return the content of a small object. Raises ObjectUnusable if it has more than `bytes_max` bytes."""
    content = bytearray()
    chunks = store.read(name)
    try:
        async for chunk in chunks:
            content += chunk
            if len(content) > bytes_max:
                raise ObjectUnusable(f"{store.url}/{name} exceeds the limit of {bytes_max} bytes")
    finally:
        await chunks.aclose()
    return bytes(content)


async def iter_chunks(content: bytes | AsyncIterable[bytes]) -> AsyncGenerator[bytes]:
    """Yield the chunks of either form of an object's content."""
    if isinstance(content, bytes):
        yield content
    else:
        async for chunk in content:
            yield chunk
