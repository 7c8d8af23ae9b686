"""Priorities for the lines that a process writes to systemd's journal. See systemd.exec(5) and sd-daemon(3)."""

import os
from typing import Final, TextIO

_PREFIX_BY_LEVEL: Final = {"trace": "<7>", "debug": "<7>", "info": "<6>", "warn": "<4>", "error": "<3>"}


def is_journal(stream: TextIO) -> bool:
    """Check whether a stream leads to the journal. A process whose output is redirected inherits the variable too."""
    if not (identity := os.environ.get("JOURNAL_STREAM")):
        return False
    try:
        status = os.fstat(stream.fileno())
    except OSError, ValueError:
        return False
    return identity == f"{status.st_dev}:{status.st_ino}"


def add_priority(text: str, level: str) -> str:
    """Prefix each line with the syslog priority of a log level. The journal removes the prefix."""
    return "".join(_PREFIX_BY_LEVEL[level] + line for line in text.splitlines(keepends=True))
