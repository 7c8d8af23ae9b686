"""The verdict of the drill `narrow-snapshot`."""

import pytest
from drills.links.slow_links import require_single_transfer

SNAPSHOT, WINDOW, HANDSHAKE = 10_200_000, 2_100_000, 3000


@pytest.mark.parametrize("sizes", [[SNAPSHOT, HANDSHAKE], [WINDOW, SNAPSHOT], [WINDOW, WINDOW, SNAPSHOT]])
def test_each_replaced_connection_may_lose_one_window(sizes):
    require_single_transfer(sum(sizes), sizes)


@pytest.mark.parametrize("sizes", [[SNAPSHOT + WINDOW, HANDSHAKE], [2 * WINDOW, SNAPSHOT], [SNAPSHOT] * 2, [WINDOW]])
def test_other_repetition_or_a_transfer_that_bypasses_the_relays_fails(sizes):
    with pytest.raises(AssertionError, match="the catch-up took"):
        require_single_transfer(sum(sizes), sizes)
