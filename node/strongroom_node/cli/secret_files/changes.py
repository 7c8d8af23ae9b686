"""Comparison and merging of secrets' data, key by key."""

from typing import Any, Literal

from strongroom_client.json_text import write_json
from strongroom_client.response import sort_keys

Change = Literal["added", "changed", "removed"]


def compare_keys(old: dict[str, Any], new: dict[str, Any]) -> dict[str, Change]:
    """Return the change of each key that differs, sorted by key."""
    changes: dict[str, Change] = {}
    for key in sorted(old.keys() | new.keys()):
        if key not in old:
            changes[key] = "added"
        elif key not in new:
            changes[key] = "removed"
        elif write_json(sort_keys(old[key])) != write_json(sort_keys(new[key])):  # in Python, true equals 1
            changes[key] = "changed"
    return changes


def describe_changes(changes: dict[str, Change]) -> str:
    """Name the keys by their change, as in `added A, B; removed C`."""
    return "; ".join(
        f"{kind} {', '.join(key for key, change in changes.items() if change == kind)}"
        for kind in sorted(set(changes.values()))
    )


def rebase_edit(original: dict[str, Any], edited: dict[str, Any], latest: dict[str, Any]) -> dict[str, Any]:
    """Apply the changes from `original` to `edited` to `latest`. Where both changed a key, the edit wins."""
    changes = compare_keys(original, edited)
    retained = {key: value for key, value in latest.items() if changes.get(key) != "removed"}
    return retained | {key: edited[key] for key, change in changes.items() if change != "removed"}
