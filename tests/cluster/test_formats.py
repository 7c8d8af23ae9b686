"""A node exchanges messages with the previous release and the next one."""

from typing import get_args

import msgpack
import pytest

from strongroom_cluster import formats
from strongroom_cluster.forwarding import frames
from strongroom_cluster.raft import messages

# The message types of the previous release, which requires its fields: each tag with its number of fields.
PREVIOUS_MESSAGES = {
    0: 6, 1: 5, 2: 4, 3: 1, 4: 3, 5: 3, 6: 1, 7: 7, 8: 5, 9: 2, 10: 3, 11: 0, 12: 6, 13: 6, 14: 2, 15: 3, 16: 3,
}  # fmt: skip
PREVIOUS_FRAMES = {0: 1, 1: 4, 2: 3, 3: 2, 4: 2, 5: 1, 6: 1, 7: 1}


@pytest.mark.parametrize(
    ("union", "pinned"),
    [(messages.Message, PREVIOUS_MESSAGES), (frames.Frame, PREVIOUS_FRAMES)],
    ids=["raft", "forward"],
)
def test_messages_keep_the_codes_and_fields_of_the_previous_release(union, pinned: dict) -> None:
    counts = {kind.__struct_config__.tag: len(kind.__struct_fields__) for kind in get_args(union)}
    assert [tag for tag, count in pinned.items() if counts.get(tag, -1) < count] == []


def test_unknown_field_is_ignored_and_unknown_type_raises_a_distinct_error() -> None:
    assert messages.decode(msgpack.packb([3, 4, "later"])) == messages.Vote(4)
    assert frames.decode(msgpack.packb([5, 1, "later"])) == frames.CancelFrame(1)
    with pytest.raises(messages.MessageTypeUnknown):
        messages.decode(msgpack.packb([77, 4]))
    with pytest.raises(frames.FrameTypeUnknown):
        frames.decode(msgpack.packb([77, 4]))


def test_alpn_protocols_range_from_the_latest_format_to_that_of_the_previous_release(monkeypatch) -> None:
    monkeypatch.setattr(formats, "PREVIOUS_FORMAT", 8)
    monkeypatch.setattr(formats, "LATEST_FORMAT", 9)
    assert list(formats.build_alpn_protocols("x").items()) == [("x/9", 9), ("x/8", 8)]
