"""The recursive listing of a KV folder."""

from collections.abc import Callable

from strongroom_node.cli.bulk import BulkClient, Call
from strongroom_node.cli.errors import CommandFailed


def walk_folder(
    bulk: BulkClient, label: str, build_listing: Callable[[str], Call], entries_max: int
) -> tuple[list[str], list[str]]:
    """Return the sorted relative names of the secrets below a folder, and those of its folders. Raises CommandFailed.

    `build_listing` returns the request for a folder's relative name, which is empty for the folder itself.
    """
    names: list[str] = []
    prefixes = [""]
    listed_count = 0
    while level := prefixes[listed_count:]:
        listed_count = len(prefixes)
        responses = bulk.read_all(list(map(build_listing, level)), "folders")
        for prefix, response in zip(level, responses, strict=True):
            for key in response.data().get("keys") or []:
                (prefixes if key.endswith("/") else names).append(prefix + key)
            if len(names) + len(prefixes) - 1 > entries_max:
                raise CommandFailed(f"{label} has more than {entries_max:,} entries. Choose a subfolder.")
    return sorted(names), prefixes
