"""Log the deprecated SDK names that plugins use. Python hides a `DeprecationWarning` by default."""

import re
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, TextIO

import structlog

_ALIAS_MESSAGE: Final = re.compile(r"(.+) is deprecated: use (.+)")
"""The warning of the aliases in the SDK and in the storage layer."""

_log = structlog.get_logger("server")


@contextmanager
def log_deprecated_names() -> Iterator[None]:
    """Log each line of code that uses a deprecated name, once. Filters from `PYTHONWARNINGS` take precedence."""
    logged: set[tuple[str, str, int]] = set()  # bounded by the installed code
    show_other_warning = warnings.showwarning

    def show_warning(
        message: Warning | str,
        category: type[Warning],
        filename: str,
        lineno: int,
        file: TextIO | None = None,
        line: str | None = None,
    ) -> None:
        alias = _ALIAS_MESSAGE.fullmatch(str(message)) if category is DeprecationWarning else None
        if alias is None:
            show_other_warning(message, category, filename, lineno, file, line)
        elif (use := (alias[1], filename, lineno)) not in logged:
            logged.add(use)
            _log.warning(
                "a plugin uses a deprecated name", name=alias[1], successor=alias[2], at=f"{filename}:{lineno}"
            )

    with warnings.catch_warnings():
        if not sys.warnoptions:
            warnings.filterwarnings("default", _ALIAS_MESSAGE.pattern, DeprecationWarning)
        warnings.showwarning = show_warning
        yield
