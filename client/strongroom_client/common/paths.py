"""Tests and listings of paths in which an error is never an absence.

`Path.exists`, `os.path.isfile`, `Path.glob` and their siblings report a denied permission or an I/O error as a missing
file, so the linters reject them. The functions here raise OSError, which names the path. A caller that must not fail
passes `on_error`, the result for a path that cannot be inspected. That suits an optional file under another user's
HOME, a value that may be no path, and a path whose next use reports the error.
"""

import os
import stat
from collections.abc import Callable, Iterator
lazy from fnmatch import fnmatch
lazy from pathlib import Path

type AnyPath = str | os.PathLike[str]

_ABSENT = (FileNotFoundError, NotADirectoryError)


def path_exists(path: AnyPath, *, follow_symlinks: bool = True, on_error: bool | None = None) -> bool:
    """Return whether a path exists. A dangling link exists only without `follow_symlinks`."""
    return _test_mode(path, lambda _mode: True, on_error, follow_symlinks=follow_symlinks)


def is_file(path: AnyPath, *, on_error: bool | None = None) -> bool:
    """Return whether a path is a regular file, or a link to one."""
    return _test_mode(path, stat.S_ISREG, on_error)


def is_directory(path: AnyPath, *, on_error: bool | None = None) -> bool:
    """Return whether a path is a directory, or a link to one."""
    return _test_mode(path, stat.S_ISDIR, on_error)


def is_symlink(path: AnyPath) -> bool:
    """Return whether a path is a symbolic link."""
    return _test_mode(path, stat.S_ISLNK, None, follow_symlinks=False)


def list_matching(directory: Path, pattern: str) -> list[Path]:
    """List the entries of a directory whose names match a shell pattern, sorted. An absent directory has none."""
    try:
        names = os.listdir(directory)  # noqa: PTH208 -- only the matches become paths
    except _ABSENT:
        return []
    return [directory / name for name in sorted(names) if fnmatch(name, pattern)]


def walk_files(directory: AnyPath) -> Iterator[str]:
    """Yield the path of each file at any depth, without following links to directories."""
    for parent, _, names in os.walk(directory, onerror=_raise_unless_absent):  # noqa: TID251 -- errors are raised
        yield from (os.path.join(parent, name) for name in sorted(names))  # noqa: PTH118 -- pathlib costs 5 ms


def _raise_unless_absent(error: OSError) -> None:
    if not isinstance(error, _ABSENT):
        raise error


def _test_mode(
    path: AnyPath, predicate: Callable[[int], bool], on_error: bool | None, *, follow_symlinks: bool = True
) -> bool:
    try:
        return predicate(os.stat(path, follow_symlinks=follow_symlinks).st_mode)  # noqa: PTH116 -- as above
    except (*_ABSENT, ValueError):  # no file can have a name with a NUL
        return False
    except OSError:
        if on_error is None:
            raise
        return on_error
