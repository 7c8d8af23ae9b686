"""The old server's configuration: only its seal and its storage."""

from asyncio import Runner
from collections.abc import Collection, Mapping, Sequence

from strongroom_node.config.decode import iter_stanzas
from strongroom_node.config.environment import apply_environment
from strongroom_node.config.report import NoticeCollector
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.seal import SealConfig, decode_seal
from strongroom_node.config.sources import read_sources
from strongroom_node.config.storage import decode_storage, describe_missing_credentials
from strongroom_node.hcl import HCLError, Item
from strongroom_node.takeover.errors import TakeoverFailed
from strongroom_node.takeover.sources.storages import READERS, RecordStream


class _SourceNotices(NoticeCollector):
    def report_unknown_key(self, item: Item, valid_keys: Collection[str]) -> None:
        """Ignore even a misspelled key, as the old server did."""


def load_source_config(paths: Sequence[str], environ: Mapping[str, str], *, needs_storage: bool) -> ServerConfig:
    """Load the `seal` stanzas and, if needed, `storage`. All other settings are ignored. Raises ConfigInvalid."""
    seals: list[SealConfig] = []
    storage = None
    for source in read_sources(paths, {}):
        notices = _SourceNotices(source.name)
        try:
            seals += [decode_seal(block, notices) for block in iter_stanzas(source.tree, "seal")]
            for name in ("backend", "storage") if needs_storage else ():
                for block in iter_stanzas(source.tree, name):
                    storage = decode_storage(name, block, notices)
        except HCLError as error:
            raise notices.build_error(error) from None
    return apply_environment(ServerConfig(seals=tuple(seals), storage=storage), environ, set())


def read_storage(config: ServerConfig, environ: Mapping[str, str], runner: Runner) -> RecordStream:
    """Yield the records of the configured storage. Raises TakeoverFailed or ClusterError."""
    storage = config.storage
    if storage is None or storage.type not in READERS:
        raise TakeoverFailed(
            f"the old storage must be one of {', '.join(READERS)} or raft: copy any other storage to raft with "
            '"vault operator migrate"'
        )
    if missing := describe_missing_credentials(storage):
        raise TakeoverFailed(f"the old storage: {missing}")
    return READERS[storage.type](storage.settings, environ, runner)
