"""Find the declared paths with a parameter that must be canonicalized, such as a case-insensitive username."""

import re
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from strongroom_node.sdk.fields import Field
from strongroom_node.sdk.names.canonical import PathCanonicalizer
from strongroom_node.sdk.path import Path

_PLACEHOLDER: Final = re.compile(r"\{(\w+)([+*]?)\}")


class NamedPath(NamedTuple):
    """A declared path with a name parameter that has equivalent forms, such as `Ann` and `ann`.

    `field` is the name of that parameter. `spelling` converts the parameter's part of a path to its canonical form.
    """

    path: Path
    field: str
    spelling: PathCanonicalizer

    def read(self, captured: dict[str, str]) -> dict[str, str]:
        """Return the values captured from the URL, with the name in canonical form."""
        return {**captured, self.field: self.path.fields[self.field].coerce(captured[self.field])}

    def build_path(self, captured: Mapping[str, str]) -> str:
        """Return the mount-relative path with these values filled in."""
        return _PLACEHOLDER.sub(lambda placeholder: captured[placeholder[1]], self.path.pattern)


def index_named_paths(paths: Iterable[Path]) -> dict[int, NamedPath]:
    """Return the paths with a parameter that must be canonicalized, keyed by `id(path)` for a fast lookup."""
    return {id(path): named_path for path in paths if (named_path := _build_named_path(path)) is not None}


def _build_named_path(path: Path) -> NamedPath | None:
    for match in _PLACEHOLDER.finditer(path.pattern):
        declaration = path.fields.get(match[1])
        if declaration is None or (declaration.fold is Field.fold and not declaration.has_slash):
            continue
        first_segment = path.pattern.count("/", 0, match.start())
        fold_case = None if declaration.fold is Field.fold else declaration.fold
        return NamedPath(
            path,
            match[1],
            PathCanonicalizer(first_segment, None if match[2] else first_segment + 1, fold_case, declaration.has_slash),
        )
    return None
