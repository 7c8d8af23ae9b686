"""The input of a recovery."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from strongroom_node.backup.log_archive.selection import RecoveryTarget
from strongroom_node.recovery.destination import ProgressCallback
from strongroom_node.recovery.verification.offline import ShareReader


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryOptions:
    """What to recover. `source` is the address of an object store or a snapshot file, and `backup` selects within it.

    `environ` has `TMPDIR` and the variables of the configuration. Cloud credentials come from the process.
    """

    source: str
    backup: str = ""
    target: RecoveryTarget = field(default_factory=RecoveryTarget)
    environ: Mapping[str, str] = field(default_factory=dict, repr=False)
    read_share: ShareReader = lambda _number, _threshold: ""
    use_recovery_keys: bool = False
    repeats_only_revocations: bool = False
    allows_renames: bool = False
    on_progress: ProgressCallback = lambda _phase, _count, _total: None
    now: Callable[[], float] = time.time
    is_drill: bool = False
