"""Parsing of a watch request, and the logic that decides its response. Does no I/O.

A watch maps each path to the last index that the caller saw for its record: 0 if the record did not exist, or None to
request the current index. Any difference counts as a change, including a record that was deleted and recreated, and an
older record that was restored from a snapshot.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from strongroom_node.sdk.errors import BadRequest

PATHS_MAX: Final = 256
"""Maximum paths of one watch. Checking that many takes about a millisecond."""
PATH_LENGTH_MAX: Final = 1024
"""In characters: a mount's path and a storage key, which has at most 500 bytes."""

Known = Mapping[str, int | None]
Answer = dict[str, Any]

SEALED: Final = "this node is sealed or stops; ask another one"
UNREADABLE: Final = "this node cannot read its state; ask another one"
RESTORED: Final = "a snapshot was restored; log in again if the token is refused, then ask again"
POLICIES_CHANGED: Final = "the policies of this token have changed; ask again"
DEPOSED: Final = "this node is active no more; ask again"
_CUT_OFF: Final = "this node cannot reach the others; ask another one"


class Standing(NamedTuple):
    """The parts of a node's cluster state that can end a watch early."""

    era: int
    is_cut_off: bool


def read_paths(given: Mapping[str, Any]) -> Known:
    """Validate and return the paths of a watch request. Raises BadRequest."""
    if not given:
        raise BadRequest("paths must name at least one path, with the index that is known of it, or null")
    if len(given) > PATHS_MAX:
        raise BadRequest(f"at most {PATHS_MAX} paths may be watched at once")
    for path, index in given.items():
        if index is not None and (type(index) is not int or index < 0):
            raise BadRequest(f"the index of {path!r} must be a number from an earlier answer, 0 or null")
    return given


def answer_of(known: Known, seen: Mapping[str, int | str]) -> Answer | None:
    """Return the response, or None if nothing changed. `seen` maps each path to its index or to an error message."""
    changed = {path: now for path, now in seen.items() if isinstance(now, int) and now != known[path]}
    refused = {path: why for path, why in seen.items() if isinstance(why, str)}
    return {"changed": changed, "refused": refused} if changed or refused else None


def nothing(ended: str = "") -> Answer:
    """Return the response of a watch that saw no change, with the reason if it ended early."""
    return {"changed": {}, "refused": {}, **({"ended": ended} if ended else {})}


def reason_to_end(before: Standing, now: Standing) -> str:
    """Return why watches at this node must end, or "" if they may continue."""
    if now.era != before.era:
        return RESTORED
    return _CUT_OFF if now.is_cut_off else ""
