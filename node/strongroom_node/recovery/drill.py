"""The offline part of `operator drill recovery`: recover the marker with one key, and check the retained period."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import NamedTuple

from strongroom_node.backup.log_archive.drill import RecoveryDrillStore
from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.backup.object_stores.store import SourceReport
from strongroom_node.backup.snapshots.verdict import GOOD
from strongroom_node.config.load import load_seal_stanzas
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.recovery.errors import RecoveryFailed, translate_errors
from strongroom_node.recovery.listing import find_default_backup
from strongroom_node.recovery.options import RecoveryOptions
from strongroom_node.recovery.period_check import PeriodChecker
from strongroom_node.recovery.run import open_recovered_state
from strongroom_node.recovery.unlock import RootKeyUnlocker
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.seals.seal_set import SealSet, list_members
from strongroom_node.seals.shamir import ShamirSeal
from strongroom_node.server.seals import create_offline_seals
from strongroom_storage.seal.errors import SealConfigInvalid
from strongroom_storage.seal.protocol import Seal

__all__ = ["RecoveryFailed", "RecoveryOptions", "check_period", "load_seals", "recover_marker"]


class PeriodResult(NamedTuple):
    """A checked backup. `oldest_time` is its oldest snapshot's, and `is_default` means that it needs no `-backup`."""

    periods: list[dict[str, str]]
    oldest_time: float
    problems: list[str]
    is_default: bool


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


def check_period(options: RecoveryOptions, seal: Seal | None) -> PeriodResult:
    """Check every retained object of `options.backup`, with `seal` or else with key shares. Raises RecoveryFailed."""
    unlocker = RootKeyUnlocker(seal or ShamirSeal(), None, options)
    with translate_errors(), asyncio.Runner() as runner:
        # Like the status, this ignores versions behind delete markers, which a lifecycle rule may remove at any time.
        with closing(open_object_store(options.source, SourceReport(), is_current_only=True)) as store:
            checker = PeriodChecker(store, unlocker.unwrap, options.on_progress)
            history, problems = runner.run(checker.check_backup(options.backup))
        with closing(open_object_store(options.source, SourceReport())) as store:  # as a recovery sees it
            default_name = runner.run(find_default_backup(store))
    periods = [
        {"from": format_rfc3339(period.start_time), "to": format_rfc3339(period.end_time)} for period in history.periods
    ]
    return PeriodResult(periods, history.snapshots[0].started_at, problems, is_default=default_name == options.backup)
