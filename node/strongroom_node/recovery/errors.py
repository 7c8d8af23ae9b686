"""The error of a recovery."""

from collections.abc import Iterator
from contextlib import contextmanager

import lmdb

from strongroom_cluster.errors import ClusterError
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.object_stores.store import SourceReport
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.sdk.errors import RequestError
from strongroom_storage.errors import StorageError
from strongroom_storage.seal.errors import SealError


class RecoveryFailed(Exception):
    """The recovery cannot continue, and the target storage is unchanged. The message contains no stored value."""


@contextmanager
def translate_errors() -> Iterator[None]:
    """Raise RecoveryFailed for the errors of the source, the seals and the storage."""
    try:
        yield
    except (ArchiveError, ClusterError, ConfigInvalid, RequestError, SealError, StorageError, lmdb.Error) as error:
        raise RecoveryFailed(str(error)) from error
    except OSError as error:
        raise RecoveryFailed(f"{error.filename}: {error.strerror}" if error.filename else str(error)) from error


@contextmanager
def explain_missing_objects(report: SourceReport) -> Iterator[None]:
    """Add to a failure that the bucket's versions could not be used. An emptied bucket may still hold everything."""
    try:
        yield
    except (ArchiveError, RecoveryFailed) as error:
        raise RecoveryFailed(report.describe_failure(error)) from error
