"""`operator migrate`: copies everything from one storage to another, while no server runs."""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

import structlog

from strongroom_cluster.snapshots.stream import ReadView
from strongroom_node.backup.snapshots.layout import SERIES_KEY
from strongroom_node.config import availability, values
from strongroom_node.config.decode import iter_stanzas
from strongroom_node.config.environment import apply_environment
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.notices import report_storage_settings
from strongroom_node.config.report import ConfigInvalid, ConfigNotice, NoticeCollector
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.sources import read_sources
from strongroom_node.config.storage import (
    DATABASE_CREDENTIAL_VARIABLES,
    StorageConfig,
    decode_storage,
    describe_missing_credentials,
)
from strongroom_node.hcl import HCLError
from strongroom_node.storages.transfers import TRANSFERS
from strongroom_node.telemetry.log import LogSettings, ServerLog
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("strongroom.server")

_PLACEHOLDER_LISTENER: Final = ListenerConfig(address="127.0.0.1:8200", cluster_address="127.0.0.1:8201")
"""A listener that is never bound. HA storage backends require one in the configuration."""

ReportProgress = Callable[[int, int], None]
"""Receives the number of records read so far, and their total, which is 0 while they are still being counted."""

_PROGRESS_INTERVAL_RECORDS: Final = 1000

_SERIES_KEY: Final = SERIES_KEY.encode()
"""Not copied: the source may run again, and two clusters with one series would delete each other's backups."""


class MigrationFailed(Exception):
    """Nothing was copied; the message says why."""


class _CountingView:
    """The records to copy. Each pass over them reports its progress, and the first complete one finds their total."""

    def __init__(self, view: ReadView, on_progress: ReportProgress) -> None:
        self._view = view
        self._on_progress = on_progress
        self._total = 0

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        count = 0
        for item in self._view.items():
            if count % _PROGRESS_INTERVAL_RECORDS == 0:
                self._on_progress(count, self._total)
            count += 1
            if item[0] != _SERIES_KEY:
                yield item
        self._on_progress(count, self._total)
        self._total = count

    def close(self) -> None:
        self._view.close()


def migrate(
    paths: Sequence[str], environ: Mapping[str, str], on_progress: ReportProgress = lambda _count, _total: None
) -> str:
    """Copy `storage_source` to `storage_destination`, and return a summary. Raises MigrationFailed.

    Warnings go to standard error.
    """
    log = ServerLog(LogSettings(level="warn"))
    log.install()
    try:
        source, destination = (
            read_storage_stanza(paths, environ, f"storage_{name}") for name in ("source", "destination")
        )
        return asyncio.run(_copy_storage(source, destination, on_progress))
    except (ConfigInvalid, StorageError, OSError) as error:
        raise MigrationFailed(str(error)) from error
    finally:
        log.uninstall()


async def _copy_storage(
    source: tuple[str, ServerConfig], destination: tuple[str, ServerConfig], on_progress: ReportProgress
) -> str:
    source_type, source_config = source
    destination_type, destination_config = destination
    on_progress(0, 0)
    async with TRANSFERS[source_type].open_state(source_config) as exported:
        state = exported._replace(view=_CountingView(exported.view, on_progress))
        if not sum(1 for _ in state.records()):  # count records: even an empty database has a nonzero log index
            raise ConfigInvalid("the source is empty")
        await TRANSFERS[destination_type].import_state(destination_config, state)
        return f'Migrated storage "{source_type}" to storage "{destination_type}", up to log index {state.log_index}.'


def _decode_stanza(paths: Sequence[str], name: str) -> tuple[StorageConfig, str]:
    """Return the stanza called `name` and the `cluster_addr`, and log the stanza's warnings. Raises ConfigInvalid."""
    storage: StorageConfig | None = None
    cluster_addr = ""
    notices: list[ConfigNotice] = []
    for source in read_sources(paths, {}):
        collector = NoticeCollector(source.name)
        try:
            for block in iter_stanzas(source.tree, name):
                storage = decode_storage(name, block, collector)
            if (attribute := source.tree.find("cluster_addr")) and not values.is_null(attribute):
                cluster_addr = values.read_string("cluster_addr", attribute)
        except HCLError as error:
            raise collector.build_error(error) from None
        notices += collector.notices
    if storage is None:
        raise ConfigInvalid(f"the configuration has no {name}")
    for notice in (*notices, *report_storage_settings(storage)):
        _log.warning(str(notice))
    return storage, cluster_addr


def read_storage_stanza(paths: Sequence[str], environ: Mapping[str, str], name: str) -> tuple[str, ServerConfig]:
    """Return the storage type of the stanza called `name`, and a configuration that uses it. Raises ConfigInvalid."""
    storage, cluster_addr = _decode_stanza(paths, name)
    if storage.type not in TRANSFERS:
        reason = f'{name} "{storage.type}" is not available; use one of {", ".join(sorted(TRANSFERS))}'
        if name == "storage_source" and storage.type in availability.KNOWN_STORAGE_TYPES - {"inmem"}:
            reason += f". {availability.explain_storage_move(storage.type)}"
        raise ConfigInvalid(reason)
    if storage.type in {"file", "raft"} and not storage.path:
        raise ConfigInvalid(f"{name} has no path")
    # Database credentials in the stanza override the environment, because source and destination each need their own.
    if storage.type not in DATABASE_CREDENTIAL_VARIABLES or describe_missing_credentials(storage):
        storage = apply_environment(ServerConfig(storage=storage), environ).storage or storage
    if missing := describe_missing_credentials(storage):
        raise ConfigInvalid(f"{name}: {missing}")
    return storage.type, ServerConfig(storage=storage, listeners=(_PLACEHOLDER_LISTENER,), cluster_addr=cluster_addr)
