"""A process notices that its file descriptors are about to run out."""

import os
import resource

import pytest

from strongroom_node.process.descriptors import (
    FREE_DESCRIPTORS_MIN,
    RECOVERY_POLLS,
    DescriptorMonitor,
    are_descriptors_short,
)


@pytest.mark.parametrize(("free_count", "is_short"), [(0, True), (FREE_DESCRIPTORS_MIN, True), (500, False)])
def test_descriptors_are_short_close_to_the_limit(free_count, is_short):
    lowest_free = os.open(os.devnull, os.O_RDONLY)
    os.close(lowest_free)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (lowest_free + free_count, limits[1]))
    try:
        result = are_descriptors_short()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert result is is_short


def test_condition_ends_only_after_several_good_polls():
    monitor = DescriptorMonitor()
    states = [monitor.is_exhausted]
    for is_short in (True, *[False] * RECOVERY_POLLS):
        monitor.record_poll(is_short=is_short)
        states.append(monitor.is_exhausted)
    assert states == [False, *[True] * RECOVERY_POLLS, False]
