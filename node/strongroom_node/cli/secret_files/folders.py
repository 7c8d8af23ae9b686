"""The recursive listing of a KV folder."""

from collections.abc import Callable

from strongroom_client.response import Response
from strongroom_node.cli.errors import CommandFailed


def walk_folder(label: str, list_entries: Callable[[str], Response], entries_max: int) -> list[str]:
    """List the secrets in a folder and its subfolders, by their sorted relative names. Raises CommandFailed.

    `list_entries` lists the subfolder with a relative name, which is empty for the folder itself.
    """
    names: list[str] = []
    prefixes = [""]
    for prefix in prefixes:
        for key in list_entries(prefix).data().get("keys") or []:
            (prefixes if key.endswith("/") else names).append(prefix + key)
        if len(names) + len(prefixes) - 1 > entries_max:
            raise CommandFailed(f"{label} has more than {entries_max:,} entries. Choose a subfolder.")
    return sorted(names)
