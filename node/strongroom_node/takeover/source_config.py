"""The old server's configuration: only its seal and its storage."""

from asyncio import Runner
from collections.abc import Mapping, Sequence
from functools import partial

from strongroom_node.config.decode import iter_stanzas
from strongroom_node.config.environment import apply_environment
from strongroom_node.config.report import NoticeCollector
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.seal import SealConfig, decode_seal
from strongroom_node.config.sources import read_sources
from strongroom_node.config.storage import decode_storage, describe_missing_login
from strongroom_node.hcl import HCLError
from strongroom_node.seals.kms import KMSSeal
from strongroom_node.seals.registry import create_seal
from strongroom_node.seals.static import StaticSeal
from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.formats.seal_blob import SealBlob
from strongroom_node.takeover.keys import SourceSeal
from strongroom_node.takeover.sources.storages import READERS, Records
from strongroom_storage.seal.wrapped import WrappedKey


def load_source_config(paths: Sequence[str], environ: Mapping[str, str], *, needs_storage: bool) -> ServerConfig:
    """Load the `seal` stanzas and, if needed, `storage`. All other settings may be unknown. Raises ConfigInvalid."""
    seals: list[SealConfig] = []
    storage = None
    for source in read_sources(paths, {}):
        notices = NoticeCollector(source.name)
        try:
            seals += [decode_seal(block, notices) for block in iter_stanzas(source.tree, "seal")]
            for name in ("backend", "storage") if needs_storage else ():
                for block in iter_stanzas(source.tree, name):
                    storage = decode_storage(name, block, notices)
        except HCLError as error:
            raise notices.build_error(error) from None
    return apply_environment(ServerConfig(seals=tuple(seals), storage=storage), environ, set())


def read_storage(config: ServerConfig, environ: Mapping[str, str], runner: Runner) -> Records:
    """Yield the records of the configured storage. Raises TakeoverFailed or ClusterError."""
    storage = config.storage
    if storage is None or storage.type not in READERS:
        raise TakeoverFailed(
            f"the old storage must be one of {', '.join(READERS)}. For raft, use -from-snapshot; copy any other "
            'storage to PostgreSQL with "vault operator migrate"'
        )
    if missing := describe_missing_login(storage):
        raise TakeoverFailed(f"the old storage: {missing}")
    return READERS[storage.type](storage.settings, environ, runner)


def create_source_seal(config: ServerConfig, runner: Runner) -> SourceSeal | None:
    """Create the old server's active seal; None for Shamir's. Raises TakeoverFailed or SealConfigInvalid."""
    stanza = next((seal for seal in config.seals if not seal.disabled), SealConfig())
    if stanza.type == "shamir":
        return None
    if stanza.type not in {"static", "transit"}:
        raise TakeoverFailed(f"a source with the seal {stanza.type} is not supported: migrate it to Shamir first")
    seal = create_seal(stanza.type, stanza.settings)
    if isinstance(seal, StaticSeal):
        return SourceSeal(stanza.type, partial(_decrypt_static, seal))
    assert isinstance(seal, KMSSeal)  # noqa: S101 -- narrows the type
    service = seal.service
    return SourceSeal(stanza.type, lambda blob: runner.run(service.decrypt(WrappedKey(blob.key_id, blob.ciphertext))))


def _decrypt_static(seal: StaticSeal, blob: SealBlob) -> bytes:
    if (key := seal.get_key(blob.key_id)) is None:
        raise FormatInvalid("its key ID is neither current_key_id nor previous_key_id")
    return blob.decrypt(key.reveal())
