"""The sources of a configuration: files, directories and `VAULT_LOCAL_CONFIG`."""

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import is_directory, is_file, path_exists
from strongroom_client.decoding import decode_document
from strongroom_node.config.report import ConfigInvalid, NoticeCollector
from strongroom_node.hcl import HCLError, Limits, ObjectValue, parse

FILE_BYTES_MAX: Final = 4 << 20
_SUFFIXES: Final = (".hcl", ".json")
_LOCAL_CONFIG_FILE: Final = Path("/vault/config/local.json")
"""Vault's image overwrites this file with `VAULT_LOCAL_CONFIG` at each start."""


@dataclass(frozen=True, slots=True)
class ConfigSource:
    """One parsed configuration document."""

    name: str
    """Path of the file, or name of the variable."""
    tree: ObjectValue

    def __str__(self) -> str:
        """Return the source's name for error details, with a note if the source is empty."""
        return self.name if self.tree.items else f"{self.name} (empty)"


def read_variable(environ: Mapping[str, str], name: str) -> tuple[str, str] | None:
    """Return the name and value of `BAO_<name>`, else of `VAULT_<name>`. An empty variable counts as unset."""
    for variable_name in (f"BAO_{name}", f"VAULT_{name}"):
        if environ.get(variable_name):
            return variable_name, environ[variable_name]
    return None


def read_sources(paths: Sequence[str | Path], environ: Mapping[str, str]) -> list[ConfigSource]:
    """Read all sources in order of increasing precedence. Raises ConfigInvalid.

    `VAULT_LOCAL_CONFIG` comes first, whether or not a path includes it. Each path follows. Without paths,
    `VAULT_CONFIG_PATH` is used.
    """
    local_sources = _read_local_config(environ)
    local_names = {source.name for source in local_sources}
    requested_paths = list(paths)
    config_path = read_variable(environ, "CONFIG_PATH")
    if not requested_paths and config_path is not None:
        requested_paths = [config_path[1]]
    sources = [source for path in requested_paths for source in read_path(path, environ)]
    return local_sources + drop_repeated_sources([source for source in sources if source.name not in local_names])


def drop_repeated_sources(sources: Sequence[ConfigSource]) -> list[ConfigSource]:
    """Keep only the last occurrence of each file, which is the one that takes precedence.

    The image's entry point names a directory, and its command often names a file in it. The texts are compared too,
    because a pipe is empty the second time.
    """
    unique_sources: dict[tuple[str, str], ConfigSource] = {}
    for source in reversed(sources):
        unique_sources.setdefault((os.path.realpath(source.name), source.tree.source.text), source)
    return list(reversed(unique_sources.values()))


def read_path(path: str | Path, environ: Mapping[str, str]) -> list[ConfigSource]:
    """Read a file, or a directory's files sorted by name. Raises ConfigInvalid.

    If the path includes `/vault/config/local.json`, `VAULT_LOCAL_CONFIG` replaces that file, and comes first.
    """
    try:
        files = list(_list_config_files(Path(path)))
        absolute_path = Path(os.path.abspath(path))  # noqa: PTH100 -- `resolve` would follow the links of a ConfigMap
    except OSError as error:
        raise ConfigInvalid(f"{error.filename or path}: {error.strerror}") from None
    sources = _read_local_config(environ) if absolute_path in (_LOCAL_CONFIG_FILE, _LOCAL_CONFIG_FILE.parent) else []
    if sources:
        files = [file for file in files if file.name != _LOCAL_CONFIG_FILE.name]
    sources += [ConfigSource(str(file), parse_source(str(file), _read_config_file(file))) for file in files]
    return sources or [ConfigSource(f"{path}, a directory without {' or '.join(_SUFFIXES)} files", parse(""))]


def parse_source(name: str, text: str) -> ObjectValue:
    """Parse one source. Raises ConfigInvalid with the location of the error."""
    try:
        return parse(text, Limits(size_max=FILE_BYTES_MAX), has_secrets=True)
    except HCLError as error:
        raise NoticeCollector(name).build_error(error) from None


def _read_local_config(environ: Mapping[str, str]) -> list[ConfigSource]:
    variable = read_variable(environ, "LOCAL_CONFIG")
    return [] if variable is None else [ConfigSource(variable[0], parse_source(*variable))]


def _list_config_files(path: Path) -> Iterator[Path]:
    """Yield the file itself, or a directory's configuration files without hidden files and editor backups."""
    if not is_directory(path):
        yield path
        return
    for file in sorted(path.iterdir()):
        is_hidden_or_backup = file.name.startswith((".", "#")) or file.name.endswith(("~", "#"))
        if file.suffix in _SUFFIXES and not is_hidden_or_backup and (is_file(file) or not path_exists(file)):
            yield file  # reading it reports a dangling link, such as one into a volume that is not mounted


def _read_config_file(file: Path) -> str:
    try:
        with file.open("rb") as stream:
            raw = stream.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise ConfigInvalid(f"{file}: {error.strerror or 'cannot be read'}") from None
    if len(raw) > FILE_BYTES_MAX:
        raise ConfigInvalid(f"{file}: larger than {FILE_BYTES_MAX} bytes")
    try:
        return decode_document(raw, str(file))
    except ValueError as error:
        raise ConfigInvalid(str(error)) from None
