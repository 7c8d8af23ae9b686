"""What a node sends to one of the first release is what that release can read, whatever has been added since."""

import msgpack
import pytest

from strongroom_cluster import formats
from strongroom_cluster.forwarding import frames
from strongroom_cluster.raft import messages

# As the first release knew them: kinds by their code, and the number of their fields.
FIRST_MESSAGES = {0: 6, 1: 5, 2: 4, 3: 1, 4: 3, 5: 3, 6: 1, 7: 7, 8: 5, 9: 2, 10: 3, 11: 0, 12: 6, 13: 6, 14: 2}
FIRST_FRAMES = {0: 1, 1: 4, 2: 3, 3: 2, 4: 2, 5: 1, 6: 1}


class Longer(formats.WireMessage, frozen=True, tag=3):
    """A message that has got a field since."""

    term: int
    mark: int = 7


class Later(formats.WireMessage, frozen=True, tag=77):
    """A message that came later."""

    term: int


@pytest.mark.parametrize(
    ("known", "first"), [(messages._OLDEST, FIRST_MESSAGES), (frames._OLDEST, FIRST_FRAMES)], ids=["raft", "forward"]
)
def test_the_first_release_is_remembered_as_it_was(known: dict, first: dict) -> None:
    assert {kind.__struct_config__.tag: count for kind, count in known.items()} == first


def test_the_first_release_gets_no_field_and_no_message_that_it_refuses() -> None:
    assert formats.encode_for_oldest_format(Longer(4), {Longer: 1}) == msgpack.packb([3, 4])
    assert formats.encode_for_oldest_format(Later(4), {Longer: 1}) is None


def test_a_field_that_came_later_is_left_out_and_a_message_is_as_good_as_lost() -> None:
    assert messages.decode(msgpack.packb([3, 4, "later"])) == messages.Vote(4)
    assert frames.decode(msgpack.packb([5, 1, "later"])) == frames.CancelFrame(1)
    with pytest.raises(messages.MessageTypeUnknown):
        messages.decode(msgpack.packb([77, 4]))
    with pytest.raises(frames.FrameTypeUnknown):
        frames.decode(msgpack.packb([77, 4]))


def test_what_is_offered_begins_with_the_newest() -> None:
    offered = formats.build_alpn_protocols("x")
    assert list(offered.values()) == sorted(offered.values(), reverse=True)
    assert offered["x/1"] == formats.OLDEST_FORMAT
    assert max(offered.values()) == formats.LATEST_FORMAT
