"""Find the settings of a database under which it can lose acknowledged writes. No I/O."""

import re
from typing import Final

_STANDBY_COUNT_AND_NAMES: Final = re.compile(
    r"\s*(?:(?:FIRST|ANY)\s+)?([0-9]+)\s*\((.*)\)\s*", re.IGNORECASE | re.DOTALL
)
_STANDBY_NAME: Final = re.compile(r'"(?:""|[^"])*"|[^\s,"]+')
_FAILOVER_RISK: Final = (
    "after a failover the old primary can continue to acknowledge writes, and those are lost unless it is stopped"
    " before a standby is promoted"
)


def list_durability_risks(fsync: str, standby_names: str, host_count: int) -> list[str]:
    """Return a warning for each risk, given the server's `fsync` and `synchronous_standby_names`.

    A promoted standby stops confirming commits. That fences the old primary only if no other standby can confirm
    them in its place.
    """
    risks = []
    if fsync != "on":
        risks.append("the database runs with fsync = off: a power failure loses or corrupts acknowledged writes")
    match = _STANDBY_COUNT_AND_NAMES.fullmatch(standby_names)
    required = int(match[1]) if match else 1
    names = [name.strip('"') for name in _STANDBY_NAME.findall(match[2] if match else standby_names)]
    if "*" in names:
        risks.append(
            "synchronous_standby_names lets any standby confirm a commit (*): if there are several standbys,"
            f" {_FAILOVER_RISK}"
        )
    elif required < len(names):
        risks.append(
            f"only {required} of {len(names)} synchronous_standby_names must confirm a commit: {_FAILOVER_RISK}"
        )
    elif not names and host_count > 1:
        risks.append(f"connection_url has several hosts, but the database has no synchronous standby: {_FAILOVER_RISK}")
    return risks
