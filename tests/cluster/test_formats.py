"""A node sends only messages and fields that a peer of the first release can read."""

import msgpack
import pytest

from strongroom_cluster import formats
from strongroom_cluster.forwarding import frames
from strongroom_cluster.raft import messages

# The message types of the first release: each tag with its number of fields.
FIRST_MESSAGES = {0: 6, 1: 5, 2: 4, 3: 1, 4: 3, 5: 3, 6: 1, 7: 7, 8: 5, 9: 2, 10: 3, 11: 0, 12: 6, 13: 6, 14: 2}
FIRST_FRAMES = {0: 1, 1: 4, 2: 3, 3: 2, 4: 2, 5: 1, 6: 1}


class ExtendedMessage(formats.WireMessage, frozen=True, tag=3):
    """A message that has gained a field since the first release."""

    term: int
    mark: int = 7


class NewMessage(formats.WireMessage, frozen=True, tag=77):
    """A message type that was added after the first release."""

    term: int


@pytest.mark.parametrize(
    ("declared", "pinned"),
    [(messages._FIRST_RELEASE_FIELD_COUNTS, FIRST_MESSAGES), (frames._FIRST_RELEASE_FIELD_COUNTS, FIRST_FRAMES)],
    ids=["raft", "forward"],
)
def test_field_counts_of_the_first_release_never_change(declared: dict, pinned: dict) -> None:
    assert {kind.__struct_config__.tag: count for kind, count in declared.items()} == pinned


def test_oldest_format_omits_newer_fields_and_messages() -> None:
    assert formats.encode_for_oldest_format(ExtendedMessage(4), {ExtendedMessage: 1}) == msgpack.packb([3, 4])
    assert formats.encode_for_oldest_format(NewMessage(4), {ExtendedMessage: 1}) is None


def test_unknown_field_is_ignored_and_unknown_type_raises_a_distinct_error() -> None:
    assert messages.decode(msgpack.packb([3, 4, "later"])) == messages.Vote(4)
    assert frames.decode(msgpack.packb([5, 1, "later"])) == frames.CancelFrame(1)
    with pytest.raises(messages.MessageTypeUnknown):
        messages.decode(msgpack.packb([77, 4]))
    with pytest.raises(frames.FrameTypeUnknown):
        frames.decode(msgpack.packb([77, 4]))


def test_alpn_protocols_list_the_latest_format_first() -> None:
    offered = formats.build_alpn_protocols("x")
    assert list(offered.values()) == sorted(offered.values(), reverse=True)
    assert offered["x/1"] == formats.OLDEST_FORMAT
    assert max(offered.values()) == formats.LATEST_FORMAT
