import asyncio
from unittest.mock import patch

from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.database import log_size
from strongroom_cluster.database.log_size import find_compactable_index, measure_log_bytes

BATCH_ENTRIES = 8
FIRST_INDEXES = st.sampled_from([1, 2, 10**9])
SIZES = st.lists(st.integers(1, 20), max_size=40)


class FakeLog:
    """Has entries of the given sizes from index `first` on, except at the position of a restore."""

    def __init__(self, first, sizes, restore_position):
        self.sizes = {first + position: size for position, size in enumerate(sizes) if position != restore_position}
        self.last = first + len(sizes) - 1

    async def measure_entries(self, after, last):
        assert last - after <= BATCH_ENTRIES
        return self.sum_sizes(after, last)

    def sum_sizes(self, after, last):
        return sum(size for index, size in self.sizes.items() if after < index <= last)


def run_in_small_batches(coroutine):
    with patch.object(log_size, "SCAN_ENTRIES_MAX", BATCH_ENTRIES):
        return asyncio.run(coroutine)


@given(FIRST_INDEXES, SIZES, st.integers(0, 40), st.integers(0, 40))
def test_log_is_measured_in_batches(first, sizes, restore_position, offset):
    log = FakeLog(first, sizes, restore_position)
    after = first - 1 + offset
    assert run_in_small_batches(measure_log_bytes(log, after, log.last)) == log.sum_sizes(after, log.last)


@given(FIRST_INDEXES, SIZES, st.integers(0, 40), st.integers(0, 400))
def test_compactable_index_is_the_last_one_outside_the_retained_bytes(first, sizes, restore_position, keep_bytes):
    log = FakeLog(first, sizes, restore_position)
    expected = max((index for index in log.sizes if log.sum_sizes(index - 1, log.last) > keep_bytes), default=0)
    assert run_in_small_batches(find_compactable_index(log, log.last, keep_bytes)) == expected
