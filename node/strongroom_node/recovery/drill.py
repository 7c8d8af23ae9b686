"""The offline part of `operator drill recovery`: recover with one key, boot the result, and find the marker."""

from collections.abc import Mapping, Sequence

from strongroom_node.backup.log_archive.drill import RecoveryDrillStore
from strongroom_node.backup.snapshots.verdict import GOOD
from strongroom_node.config.load import load_seal_stanzas
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.recovery.errors import RecoveryFailed
from strongroom_node.recovery.options import RecoveryOptions
from strongroom_node.recovery.run import open_recovered_state
from strongroom_node.seals.seal_set import SealSet, list_members
from strongroom_node.seals.shamir import ShamirSeal
from strongroom_node.server.seals import create_offline_seals
from strongroom_storage.seal.errors import SealConfigInvalid
from strongroom_storage.seal.protocol import Seal

__all__ = ["RecoveryFailed", "RecoveryOptions", "load_seals", "recover_marker"]


def load_seals(config_paths: Sequence[str], environ: Mapping[str, str]) -> dict[str, Seal]:
    """Return each enabled auto-unseal seal of a configuration on its own, by name. Raises RecoveryFailed."""
    try:
        seal, _ = create_offline_seals(load_seal_stanzas(config_paths, environ))
    except (ConfigInvalid, SealConfigInvalid) as error:
        raise RecoveryFailed(str(error)) from error
    return {member.name: SealSet([member]) for member in list_members(seal) if member.seal.stores_keys}


def recover_marker(options: RecoveryOptions, seal: Seal | None, marker_id: str) -> list[str]:
    """Recover the latest state with `seal`, or else with key shares, and return warnings. Raises RecoveryFailed."""
    with open_recovered_state(options, seal or ShamirSeal()) as state:
        if state.verdict.result != GOOD:
            raise RecoveryFailed(f"the recovered state fails verification: {state.verdict.error}")
        if not RecoveryDrillStore(state.store.barrier).has_marker(marker_id):
            raise RecoveryFailed(
                f"the state as of {state.report['recovered']['time']} lacks the marker, so {options.source} is not"
                " current, or this key opens only an earlier part of it"
            )
        return list(state.report["warnings"])
