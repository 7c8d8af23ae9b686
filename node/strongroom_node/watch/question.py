"""A question about changes, and when it has an answer. Pure.

It has paths, each with the index that the caller knows of its record: 0 for one that did not exist, None to be sent the
present one. Whatever differs is a change, so a record that was deleted and made again is one, and so is an older one
that a snapshot brought back.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from strongroom_node.sdk.errors import BadRequest

PATHS_MAX: Final = 256
"""Paths of one question: a look at them takes about a millisecond."""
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
    """The place of a node in its cluster, as far as it matters to those who wait there."""

    era: int
    is_cut_off: bool


def read_paths(given: Mapping[str, Any]) -> Known:
    """The paths of a question. Raises BadRequest."""
    if not given:
        raise BadRequest("paths must name at least one path, with the index that is known of it, or null")
    if len(given) > PATHS_MAX:
        raise BadRequest(f"at most {PATHS_MAX} paths may be watched at once")
    for path, index in given.items():
        if index is not None and (type(index) is not int or index < 0):
            raise BadRequest(f"the index of {path!r} must be a number from an earlier answer, 0 or null")
    return given


def answer_of(known: Known, seen: Mapping[str, int | str]) -> Answer | None:
    """The answer, None while there is nothing to say. `seen` has an index for each path, or why it is refused."""
    changed = {path: now for path, now in seen.items() if isinstance(now, int) and now != known[path]}
    refused = {path: why for path, why in seen.items() if isinstance(why, str)}
    return {"changed": changed, "refused": refused} if changed or refused else None


def nothing(ended: str = "") -> Answer:
    """The answer of a question that ended without a change, with the reason if it ended early."""
    return {"changed": {}, "refused": {}, **({"ended": ended} if ended else {})}


def reason_to_end(before: Standing, now: Standing) -> str:
    """The reason why nobody should wait at this node any longer, empty while there is none."""
    if now.era != before.era:
        return RESTORED
    return _CUT_OFF if now.is_cut_off else ""
