"""Intent files: a durable record that a store is about to be replaced, so that the next start can finish the job."""

import json
from pathlib import Path

from strongroom_storage.errors import StoreFull
from strongroom_storage.files import is_full, replace_file, sync_folder


def declare(intent: Path, index: int) -> None:
    """Durably record the intent to install the state at `index`. Raises StoreFull without recording anything."""
    try:
        replace_file(intent, json.dumps({"index": index}).encode())
    except OSError as error:
        if not is_full(error):
            raise
        intent.unlink(missing_ok=True)
        sync_folder(intent.parent)
        raise StoreFull(f"no space for {intent}") from error


def declared(intent: Path) -> int:
    """Return the index in an intent file. Raises ValueError, KeyError, TypeError or OSError."""
    return int(json.loads(intent.read_bytes())["index"])
