"""Matching a request to its declared path."""

import time

import pytest

from strongroom_node.sdk.path import Path, PathTable
from strongroom_node.sdk.request import Operation


async def handler(_engine, _request):
    return None


TABLE = PathTable(
    (
        Path("config", read=handler),
        Path("users/{name}/password", update=handler),
        Path("users/{name}", read=handler, update=handler),
        Path("users", list=handler),
        Path("data/{path+}", read=handler),
        Path("roles/{name}", read=handler),
        Path("roles/{path+}", list=handler),
    )
)


def match_path(relative, operation=Operation.READ):
    match = TABLE.match(relative, operation)
    return None if match is None else (match[0].pattern, match[1])


def test_path_parameter_captures_one_segment_or_all_remaining_segments():
    assert match_path("config") == ("config", {})
    assert match_path("users/ann") == ("users/{name}", {"name": "ann"})
    assert match_path("users/ann/password", Operation.UPDATE) == ("users/{name}/password", {"name": "ann"})
    assert match_path("data/a/b/") == ("data/{path+}", {"path": "a/b/"})
    assert match_path("data/") is None
    assert match_path("users/a/b") is None
    assert match_path("config/") is None


def test_list_operation_matches_without_the_trailing_slash():
    assert match_path("users/", Operation.LIST) == ("users", {})


def test_later_pattern_matches_if_only_it_supports_the_operation():
    assert match_path("roles/x/", Operation.LIST) == ("roles/{path+}", {"path": "x"})
    assert match_path("roles/x", Operation.DELETE) == ("roles/{name}", {"name": "x"})


def test_trailing_newline_is_not_ignored_when_matching_a_path():
    assert match_path("users/ann\n") == ("users/{name}", {"name": "ann\n"})
    assert match_path("config\n") is None


@pytest.mark.usefixtures("without_gc")
def test_matching_a_huge_path_is_linear():
    """Needs a clock: backtracking happens inside one native call."""

    def seconds(size):
        start = time.thread_time()
        for _ in range(20):
            match_path("users/" + "a/" * size)
        return time.thread_time() - start

    seconds(1000)
    assert seconds(40_000) < 400 * max(seconds(1_000), 1e-5)
