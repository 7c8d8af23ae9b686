"""Suggestions for misspelled names. No I/O."""

from collections.abc import Iterable

from strongroom_node.hcl import Item


def suggest_name(item: Item, valid_keys: Iterable[str]) -> str:
    """Return a hint about the likely cause of an unknown key, or an empty string."""
    names = sorted(valid_keys)
    for key in item.keys[1:]:
        if key.text.lower() in names and key.position.line > item.position.line:
            return f"{key.text} on line {key.position.line} was parsed as part of this field; comments start with #"
    from difflib import get_close_matches  # noqa: PLC0415 -- a valid configuration does not need it

    close_matches = get_close_matches(item.name.lower(), names, 1, 0.75)
    return f"did you mean {close_matches[0]}?" if close_matches else ""
