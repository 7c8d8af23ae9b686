"""Read a bucket with versioning or object lock as the cluster wrote it.

Object lock protects versions, not names: the schedule's credentials can still hide an object behind a delete marker or
a later version. The cluster writes each name once, so the oldest version is its own.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from typing import Final

from strongroom_node.backup.object_stores.clients import BucketAccess
from strongroom_node.backup.object_stores.cloud import CloudObjectStore
from strongroom_node.backup.object_stores.listing import ObjectVersion
from strongroom_node.backup.object_stores.retries import Retrier
from strongroom_node.backup.object_stores.store import ObjectMissing, SourceReport, StoredObject, is_valid_name
from strongroom_node.sdk.errors import RequestError, SystemRejected

HIDDEN_OBJECTS_MAX: Final = 500_000
"""A month of segments at the default interval, which take about 400 MB here."""


class VersionedObjectStore(CloudObjectStore):
    """Also lists deleted and overwritten objects, reads their original versions, and reports each such read."""

    def __init__(self, access: BucketAccess, prefix: str, report: SourceReport) -> None:
        super().__init__(access, prefix, Retrier(access, report.on_retry))
        self._report = report
        self._warnings = report.warnings_by_topic
        self._version_ids: dict[str, str] = {}
        self._read_names: set[str] = set()
        self._listing_failure = ""

    async def list(
        self, prefix: str = "", *, start_after: str = "", is_recursive: bool = True
    ) -> AsyncGenerator[StoredObject]:
        """Merge the hidden objects into the ordinary listing, which needs no support for versions."""
        async with aclosing(super().list(prefix, start_after=start_after, is_recursive=is_recursive)) as objects:
            stored = await anext(objects, None)  # first, so that a wrong address or key fails as usual
            for name, version in sorted(
                (await self._find_hidden(prefix, start_after, is_recursive=is_recursive)).items()
            ):
                while stored is not None and stored.name <= name:
                    if stored.name != name:
                        yield stored
                    stored = await anext(objects, None)
                self._version_ids[name] = version.version_id
                yield StoredObject(name, version.size)
            while stored is not None:
                yield stored
                stored = await anext(objects, None)

    async def _find_hidden(self, prefix: str, start_after: str, *, is_recursive: bool) -> dict[str, ObjectVersion]:
        """Return the original of each hidden object. A failure becomes a warning, and never stops a recovery."""
        if self._listing_failure:
            return {}
        try:
            hidden = await _select_hidden(
                self._reader.iter_entries(prefix, start_after, is_recursive=is_recursive, has_versions=True)
            )
        except RequestError as error:
            self._listing_failure = str(error)
            self._report.version_error = str(error)
            self._report_listing_failure()
            return {}
        if hidden and not self._version_ids:
            name = max(hidden)
            try:
                with suppress(ObjectMissing):  # a lifecycle rule has just removed it
                    await self._reader.fetch_size(name, hidden[name].version_id)
            except RequestError as error:
                self._report.version_error = str(error)
                self._warnings["unreadable"] = (
                    "the bucket has deleted or overwritten objects, so the latest writes may be missing. Permit reading"
                    f" their versions (in S3, s3:GetObjectVersion): {error}"
                )
                return {}
        return hidden

    async def _download(self, name: str) -> AsyncGenerator[bytes]:
        version_id = self._version_ids.get(name, "")
        if version_id:
            self._read_names.add(name)
            self._warnings["read"] = (
                f"deleted or overwritten objects were read from their original versions: {len(self._read_names)}, such"
                f" as {self.url}/{name}. Unless retention deleted them, replace the schedule's credentials"
            )
        async with aclosing(self._reader.download(name, version_id)) as chunks:
            async for chunk in chunks:
                self._report_listing_failure()
                yield chunk

    def _report_listing_failure(self) -> None:
        if self._listing_failure and self._reader.has_seen_versions:
            self._warnings["unlisted"] = (
                "the bucket's versions were not searched for deleted objects, so the latest writes may be missing."
                f" In S3, that needs s3:ListBucketVersions: {self._listing_failure}"
            )


async def _select_hidden(entries: AsyncGenerator[tuple[str, ObjectVersion]]) -> dict[str, ObjectVersion]:
    """Return the oldest version of each object, unless the current one equals it. An object's versions are adjacent."""
    hidden: dict[str, ObjectVersion] = {}
    oldest: ObjectVersion | None = None
    current_digest = ""
    async with aclosing(entries):
        async for name, version in entries:
            if oldest is None or oldest.key != version.key:
                oldest = version
                current_digest = ""
            elif version.order <= oldest.order:
                oldest = version
            if version.is_current:
                current_digest = version.digest
            if oldest.is_current or (current_digest and oldest.digest == current_digest):
                hidden.pop(name, None)
            elif is_valid_name(name):
                hidden[name] = oldest
            if len(hidden) > HIDDEN_OBJECTS_MAX:
                raise SystemRejected(f"there are more than {HIDDEN_OBJECTS_MAX} deleted objects")
    return hidden
