"""Intent files: a durable record that a store is about to be replaced, so that startup can complete the swap."""

import json
from pathlib import Path

from strongroom_storage.errors import StoreFull
from strongroom_storage.files import is_disk_full_error, replace_file, sync_directory


def write_intent(intent: Path, index: int) -> None:
    """Durably record the intent to install the state at `index`. Raises StoreFull without recording anything."""
    try:
        replace_file(intent, json.dumps({"index": index}).encode())
    except OSError as error:
        if not is_disk_full_error(error):
            raise
        intent.unlink(missing_ok=True)
        sync_directory(intent.parent)
        raise StoreFull(f"no space for {intent}") from error


def read_intent(intent: Path) -> int:
    """Return the index in an intent file. Raises ValueError, KeyError, TypeError or OSError."""
    return int(json.loads(intent.read_bytes())["index"])
