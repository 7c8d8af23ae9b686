"""Find the stored records that a write would reject. They keep working, and `operator health` lists them.

Such a record was stored by an earlier release, or came from Vault with a takeover.
"""

from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import Generic, TypeVar

from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.records import Records
from strongroom_storage.view import StorageView

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class RecordCheck(Generic[T]):
    """A validation that every write of a record type passes.

    `path` is the API path within the mount, up to the record's name. `validate` is the function that the write calls.
    It raises BadRequest with a message that contains no secret.
    """

    path: str
    records: Records[T]
    validate: Callable[[T, Mount], None]

    async def iter_rejections(self, view: StorageView, mount: Mount) -> AsyncIterator[tuple[str, str]]:
        """Yield the API path and the error of each record in the mount's view that fails the validation."""
        prefix = self.records.prefix
        async for key in iter_time_sliced(view.list_page(prefix) if prefix.endswith("/") else ("",)):
            if (packed := view.get(prefix + key)) is None:  # `Records.get` would fill the cache
                continue
            try:
                self.validate(self.records.decode(packed), mount)
            except BadRequest as error:
                yield self.path + self.records.decode_name(key), str(error)
