"""The user's own file of allowed variable names, which no clone can change."""

from collections.abc import Sequence
from pathlib import Path

from strongroom_client.decoding import decode_document
from strongroom_node import hcl
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.launcher.project import list_project_directories, parse_strings


def load_allowed_names(path: str) -> list[str]:
    """Return the names that the file allows in the working directory. Raises UsageFailed."""
    try:
        tree = hcl.parse(decode_document(Path(path).read_bytes(), "the file"), has_secrets=True)
        return _select_names(tree, list_project_directories())
    except (OSError, ValueError, RuntimeError) as error:  # RuntimeError: an unknown ~user
        reason = error.strerror if isinstance(error, OSError) else error
        raise UsageFailed(escape_controls(f"Error in {path}: {reason}")) from error


def _select_names(body: hcl.ObjectValue, directories: Sequence[Path]) -> list[str]:
    names = []
    for item in body.items:
        if item.name == "allow" and len(item.keys) == 1:
            names += [literal.text for literal in parse_strings(item.value, "allow")]
        elif item.name == "project" and len(item.keys) == 2 and isinstance(item.value, hcl.ObjectValue):
            directory = Path(item.keys[1].text).expanduser()
            if not directory.is_absolute():  # it would match in every clone
                raise hcl.HCLError(item.position, "the directory must be absolute, or start with ~")
            project_names = _select_names(item.value, directories)
            if directory.resolve() in directories:
                names += project_names
        else:
            raise hcl.HCLError(item.position, 'expected allow = [...] or project "DIRECTORY" { allow = [...] }')
    return names
