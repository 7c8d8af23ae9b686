"""`operator migrate`: copies everything from one storage to another, while no server runs."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

import structlog

from strongroom_node.config import values
from strongroom_node.config.decode import iter_stanzas
from strongroom_node.config.environment import apply_environment
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.notices import report_mysql_settings
from strongroom_node.config.report import ConfigInvalid, ConfigNotice, NoticeCollector
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.sources import read_sources
from strongroom_node.config.storage import DATABASE_LOGINS, StorageConfig, decode_storage, describe_missing_login
from strongroom_node.hcl import HCLError
from strongroom_node.storages.transfers import TRANSFERS
from strongroom_node.telemetry.log import LogSettings, ServerLog
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("strongroom.server")

_LISTENER: Final = ListenerConfig(address="127.0.0.1:8200", cluster_address="127.0.0.1:8201")
"""HA storage backends require a listener in the configuration; nothing binds it."""


class MigrationFailed(Exception):
    """Nothing was copied; the message says why."""


def migrate(paths: Sequence[str], environ: Mapping[str, str]) -> str:
    """Copy `storage_source` to `storage_destination`, and return a summary. Raises MigrationFailed.

    Warnings go to standard error.
    """
    log = ServerLog(LogSettings(level="warn"))
    log.install()
    try:
        source, destination = (
            read_storage_stanza(paths, environ, f"storage_{name}") for name in ("source", "destination")
        )
        return asyncio.run(_copy_storage(source, destination))
    except (ConfigInvalid, StorageError, OSError) as error:
        raise MigrationFailed(str(error)) from error
    finally:
        log.uninstall()


async def _copy_storage(source: tuple[str, ServerConfig], destination: tuple[str, ServerConfig]) -> str:
    async with TRANSFERS[source[0]].state(source[1]) as state:
        if next(state.records(), None) is None:  # the index of an empty database counts the start of our own term
            raise ConfigInvalid("the source is empty")
        await TRANSFERS[destination[0]].fill(destination[1], state)
        return f'Everything up to entry {state.at} of storage "{source[0]}" is in storage "{destination[0]}" now.'


def _decode_stanza(paths: Sequence[str], name: str) -> tuple[StorageConfig, str]:
    """Return the stanza called `name` and the `cluster_addr`, and log the stanza's notices. Raises ConfigInvalid."""
    found: StorageConfig | None = None
    cluster_addr = ""
    notices: list[ConfigNotice] = []
    for source in read_sources(paths, {}):
        report = NoticeCollector(source.name)
        try:
            for block in iter_stanzas(source.tree, name):
                found = decode_storage(name, block, report)
            if given := source.tree.find("cluster_addr"):
                cluster_addr = values.read_string("cluster_addr", given)
        except HCLError as error:
            raise report.build_error(error) from None
        notices += report.notices
    if found is None:
        raise ConfigInvalid(f"the configuration has no {name}")
    for notice in (*notices, *report_mysql_settings(found)):
        _log.warning(str(notice))
    return found, cluster_addr


def read_storage_stanza(paths: Sequence[str], environ: Mapping[str, str], name: str) -> tuple[str, ServerConfig]:
    """Return the storage type of the stanza called `name`, and a configuration that uses it. Raises ConfigInvalid."""
    found, cluster_addr = _decode_stanza(paths, name)
    if found.type not in TRANSFERS:
        raise ConfigInvalid(f'{name} "{found.type}" is not available; there are {", ".join(sorted(TRANSFERS))}')
    if found.type in {"file", "raft"} and not found.path:
        raise ConfigInvalid(f"{name} has no path")
    if found.type not in DATABASE_LOGINS or describe_missing_login(found):  # two databases need two logins
        found = apply_environment(ServerConfig(storage=found), environ).storage or found
    if missing := describe_missing_login(found):
        raise ConfigInvalid(f"{name}: {missing}")
    return found.type, ServerConfig(storage=found, listeners=(_LISTENER,), cluster_addr=cluster_addr)
