"""The project file, which names the paths of each environment.

The file comes with a clone, so it is untrusted: it can name paths and exclude variables, and nothing else.
"""

import os
import stat
import sys
from pathlib import Path
from typing import Final, NamedTuple

from strongroom_client.common.paths import path_exists
from strongroom_client.decoding import decode_document
from strongroom_node import hcl
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.launcher.variables import Source, parse_source

FILE_NAME: Final = ".strongroom.hcl"
FILE_BYTES_MAX: Final = 64 * 1024


class SecretSelection(NamedTuple):
    """The sources to read, and the variables that they must not set."""

    sources: list[Source]
    excluded_names: list[str]


class Project(NamedTuple):
    """What all environments share, what each one adds, and the default for `-env`."""

    shared: SecretSelection
    environments: dict[str, SecretSelection]
    default_environment: str

    def select_secrets(self, environment: str) -> SecretSelection:
        """Return the selection of an environment, or of the default one. Raises ValueError."""
        name = environment or self.default_environment
        if name not in self.environments and (name or self.environments):
            problem = f'there is no environment "{name}"' if name else "select an environment with -env"
            raise ValueError(f"{problem}; the file has: {', '.join(self.environments) or 'none'}")
        additions = self.environments.get(name, SecretSelection([], []))
        sources = self.shared.sources + additions.sources
        if not sources:
            raise ValueError("no path is listed")
        return SecretSelection(sources, self.shared.excluded_names + additions.excluded_names)


def load_selection(environment: str) -> SecretSelection:
    """Return an environment's selection from the nearest project file. Raises UsageFailed."""
    path = Path(FILE_NAME)
    try:
        path = _find_file()
        return parse_project(_read_file(path)).select_secrets(environment)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise UsageFailed(escape_controls(f"Error in {path}: {reason}")) from error


def list_project_directories() -> list[Path]:
    """List the working directory and its parents, up to the root of its repository."""
    directories = []
    for directory in (Path.cwd(), *Path.cwd().parents):
        directories.append(directory)
        if path_exists(directory / ".git", follow_symlinks=False, on_error=True):  # never search beyond a possible root
            break
    return directories


def _find_file() -> Path:
    for directory in list_project_directories():
        if path_exists(directory / FILE_NAME, follow_symlinks=False, on_error=True):  # reading it reports the error
            return directory / FILE_NAME
    raise UsageFailed(f"No {FILE_NAME} was found in this directory or its parents. Create one, or use only -path.")


def _read_file(path: Path) -> str:
    status = path.lstat()
    if not stat.S_ISREG(status.st_mode):  # an error could quote the names in any file that a link leads to
        raise ValueError("it must be a regular file, not a link")
    # Any user can create a file in a parent such as /tmp. One who owns the working directory controls it anyway.
    if sys.platform != "win32" and status.st_uid not in {0, os.geteuid(), Path.cwd().stat().st_uid}:
        raise ValueError("it belongs to another user")
    if status.st_size > FILE_BYTES_MAX:
        raise ValueError(f"it is longer than {FILE_BYTES_MAX} bytes")
    return decode_document(path.read_bytes(), "the file")


def parse_project(text: str) -> Project:
    """Parse a project file. An unknown or repeated setting is an error. Raises ValueError."""
    tree = hcl.parse(text, has_secrets=True)
    _check_settings(tree, ("paths", "exclude", "default_env", "env"))
    environments: dict[str, SecretSelection] = {}
    for item in tree.find_all("env"):
        if len(item.keys) != 2 or not isinstance(item.value, hcl.ObjectValue):
            raise hcl.HCLError(item.position, 'expected env "NAME" { paths = [...] }')
        name = item.keys[1].text
        if name in environments:
            raise hcl.HCLError(item.position, f'the environment "{name}" is defined twice')
        _check_settings(item.value, ("paths", "exclude"))
        environments[name] = _parse_selection(item.value)
    default = tree.find("default_env")
    return Project(_parse_selection(tree), environments, "" if default is None else _check_string(default).text)


def _check_settings(body: hcl.ObjectValue, names: tuple[str, ...]) -> None:
    for item in body.items:
        if item.name not in names:
            raise hcl.HCLError(
                item.position,
                f'"{item.name}" is not allowed here, only {", ".join(names)}. The server, its CA and exceptions such '
                "as -allow come from your own flags and settings, never from a project file",
            )
        if item.name != "env" and (len(item.keys) > 1 or len(body.find_all(item.name)) > 1):
            raise hcl.HCLError(item.position, f"{item.name} must be set once, without a label")


def _parse_selection(body: hcl.ObjectValue) -> SecretSelection:
    sources = []
    for literal in parse_strings(body.find("paths"), "paths"):
        try:
            sources.append(parse_source(literal.text))
        except ValueError as error:
            raise hcl.HCLError(literal.position, str(error)) from error
    return SecretSelection(sources, [literal.text for literal in parse_strings(body.find("exclude"), "exclude")])


def parse_strings(value: hcl.Value | None, name: str) -> list[hcl.Literal]:
    """Return the strings of the optional list setting `name`, with their positions. Raises ValueError."""
    if value is None:
        return []
    if not isinstance(value, hcl.ListValue):
        raise hcl.HCLError(value.position, f"{name} must be a list of strings")
    return [_check_string(item) for item in value.items]


def _check_string(value: hcl.Value) -> hcl.Literal:
    if not isinstance(value, hcl.Literal) or value.kind is not hcl.Kind.STRING:
        raise hcl.HCLError(value.position, "expected a string")
    return value
