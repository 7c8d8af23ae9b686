"""Creates the seals of a configuration, at startup and at a reload."""

from collections.abc import Sequence

import structlog

from strongroom_node.config.seal import SealConfig
from strongroom_node.core.ceremonies import SealManager
from strongroom_node.seals.metered import MeteredSeal
from strongroom_node.seals.registry import create_seal
from strongroom_node.telemetry.metrics import Metrics
from strongroom_storage.seal.errors import SealConfigInvalid
from strongroom_storage.seal.protocol import Seal

_log = structlog.get_logger("server")


def create_seals(stanzas: Sequence[SealConfig], metrics: Metrics) -> tuple[Seal, Seal | None]:
    """Create the active seal, which is Shamir by default, and the disabled seal if there is one.

    Raises SealConfigInvalid.
    """
    active = _find_active_seal_stanza(stanzas)
    disabled = next((stanza for stanza in stanzas if stanza.disabled), None)
    seal = create_seal(active.type, active.settings)
    if seal.stores_keys:
        seal = MeteredSeal(seal, metrics.record_seal_call)
    return seal, None if disabled is None else create_seal(disabled.type, disabled.settings)


class SealReloader:
    """Stages the seal of a reloaded configuration, if it differs from the seal in use.

    A *staged* seal is not in use yet. It is the target of the next online seal change (`operator change-seal`).
    A disabled stanza matters only at startup, so it is not compared.
    """

    def __init__(self, stanzas: Sequence[SealConfig], seal_manager: SealManager, metrics: Metrics) -> None:
        self._seal_manager = seal_manager
        self._metrics = metrics
        self._seals_with_stanzas = [(seal_manager.key_store.seal, _find_active_seal_stanza(stanzas))]
        """The seal in use and the staged seal, if there is one, each with its stanza."""

    def reload(self, stanzas: Sequence[SealConfig]) -> bool:
        """Stage the configured seal, replacing any staged seal. Log an invalid stanza, and return False for it."""
        seal_manager = self._seal_manager
        stanza = _find_active_seal_stanza(stanzas)
        self._seals_with_stanzas = [
            entry for entry in self._seals_with_stanzas if entry[0] is seal_manager.key_store.seal
        ]
        seal_manager.stage_seal(None)
        if any(stanza == known_stanza for _, known_stanza in self._seals_with_stanzas):
            return True
        try:
            seal, _ = create_seals([stanza], self._metrics)
        except SealConfigInvalid as error:
            _log.error("new seal was not staged", reason=str(error))
            return False
        self._seals_with_stanzas.append((seal, stanza))
        seal_manager.stage_seal(seal)
        _log.warning(
            "new seal staged; run operator change-seal unless it is adopted automatically",
            kind=seal.kind,
            seal=repr(seal),
        )
        return True


def _find_active_seal_stanza(stanzas: Sequence[SealConfig]) -> SealConfig:
    return next((stanza for stanza in stanzas if not stanza.disabled), SealConfig())
