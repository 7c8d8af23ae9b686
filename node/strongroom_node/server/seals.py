"""Creates the seals of a configuration, at startup and at a reload."""

import hashlib
from collections.abc import Sequence
from contextlib import suppress

import structlog

from strongroom_client.common.paths import is_file
from strongroom_node.config.seal import SealConfig
from strongroom_node.core.ceremonies import SealManager
from strongroom_node.seals.deferred import DeferredSeal
from strongroom_node.seals.metered import MeteredSeal
from strongroom_node.seals.references import CREDENTIAL_SETTINGS, ReferenceInvalid, resolve_bytes
from strongroom_node.seals.registry import create_seal
from strongroom_node.seals.seal_set import NamedSeal, SealSet, list_members
from strongroom_node.telemetry.metrics import Metrics
from strongroom_storage.seal.errors import SealConfigInvalid
from strongroom_storage.seal.protocol import Seal

_log = structlog.get_logger("server")


def create_seals(
    stanzas: Sequence[SealConfig], metrics: Metrics, *, defer_errors: bool = False, is_offline: bool = False
) -> tuple[Seal, Seal | None]:
    """Create the enabled seals as one seal, which is Shamir by default, and the disabled seal if there is one.

    Raises SealConfigInvalid. With `defer_errors`, an enabled seal that cannot be initialized is unreachable instead,
    and with `is_offline` its errors say why.
    """
    members = [
        NamedSeal(
            stanza.effective_name,
            _create_enabled_seal(stanza, metrics, defer_errors=defer_errors, is_offline=is_offline),
        )
        for stanza in _select_enabled_stanzas(stanzas)
    ]
    disabled = [
        NamedSeal(stanza.effective_name, create_seal(stanza.type, stanza.settings))
        for stanza in stanzas
        if stanza.disabled
    ]
    return _combine_seals(members), _combine_seals(disabled) if disabled else None


def create_offline_seals(stanzas: Sequence[SealConfig]) -> tuple[Seal, Seal | None]:
    """Create the seals for a command that runs without a server; see `create_seals`."""
    return create_seals(stanzas, Metrics(), defer_errors=True, is_offline=True)


def log_deferred_seals(seal: Seal) -> None:
    """Log why each seal that counts as unreachable could not be initialized."""
    for member in list_members(seal):
        if isinstance(member.seal, DeferredSeal):
            _log.error("seal could not be initialized", name=member.name, reason=str(member.seal.error))


def _create_enabled_seal(stanza: SealConfig, metrics: Metrics, *, defer_errors: bool, is_offline: bool) -> Seal:
    def create() -> Seal:
        seal = create_seal(stanza.type, stanza.settings)
        return MeteredSeal(seal, metrics.record_seal_call) if seal.stores_keys else seal

    try:
        return create()
    except SealConfigInvalid as error:
        if not defer_errors:
            raise
        return DeferredSeal(stanza.type, create, error, reveals_error=is_offline)


def _combine_seals(members: Sequence[NamedSeal]) -> Seal:
    name, seal = members[0]
    return seal if len(members) == 1 and (name == seal.kind or not seal.stores_keys) else SealSet(members)


class SealReloader:
    """Stages the seal of a reloaded configuration, if it differs from the seal in use.

    A *staged* seal is not in use yet. It is the target of the next online seal change (`operator change-seal`).
    A disabled stanza matters only at startup, so it is not compared.
    """

    def __init__(self, stanzas: Sequence[SealConfig], seal_manager: SealManager, metrics: Metrics) -> None:
        self._seal_manager = seal_manager
        self._metrics = metrics
        self._seals_with_stanzas = [
            (seal_manager.key_store.seal, _select_enabled_stanzas(stanzas), _hash_credentials(stanzas))
        ]
        """The seal in use and the staged seal, if there is one, each with its stanzas and credential hashes."""

    def reload(self, stanzas: Sequence[SealConfig]) -> bool:
        """Stage the configured seal, replacing any staged seal. Log an invalid stanza, and return False for it."""
        seal_manager = self._seal_manager
        enabled = _select_enabled_stanzas(stanzas)
        self._seals_with_stanzas = [
            entry for entry in self._seals_with_stanzas if entry[0] is seal_manager.key_store.seal
        ]
        seal_manager.stage_seal(None)
        hashes = _hash_credentials(enabled)
        for _, known_stanzas, known_hashes in self._seals_with_stanzas:
            if enabled == known_stanzas and hashes <= known_hashes:
                return True
        try:
            seal, _ = create_seals(enabled, self._metrics)
        except SealConfigInvalid as error:
            _log.error("new seal was not staged", reason=str(error))
            return False
        self._seals_with_stanzas.append((seal, enabled, hashes))
        seal_manager.stage_seal(seal)
        _log.warning(
            "new seal staged; run operator change-seal unless it is adopted automatically",
            kind=seal.kind,
            seal=repr(seal),
        )
        return True


def _hash_credentials(stanzas: Sequence[SealConfig]) -> set[tuple[str, str, bytes]]:
    """Hash the files that credentials refer to, so that a reload detects a change. Missing files are skipped."""
    hashes = set()
    for stanza in _select_enabled_stanzas(stanzas):
        for name in CREDENTIAL_SETTINGS.get(stanza.type, ()):
            value = stanza.settings.get(name, "")
            with suppress(OSError, ReferenceInvalid):
                if value.startswith("file://") and is_file(value.removeprefix("file://")):  # never read a pipe
                    hashes.add((stanza.effective_name, name, hashlib.sha256(resolve_bytes(value)).digest()))
    return hashes


def _select_enabled_stanzas(stanzas: Sequence[SealConfig]) -> list[SealConfig]:
    """Return the enabled stanzas by priority, those without one last, or else the Shamir seal's."""
    enabled = [stanza for stanza in stanzas if not stanza.disabled]
    return sorted(enabled, key=lambda stanza: (not stanza.priority, stanza.priority)) or [SealConfig()]
