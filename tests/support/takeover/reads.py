"""Compare what the successor returns with what the old server returned."""

import re


def assert_same_reads(server, reads, *, ignored=()):
    """Assert that each field that was set, at any depth, has the same value. Times are compared to the second."""
    for path, before in reads.items():
        _assert_same(server.get(path), before, ignored, path)


def record_reads(api, mount, paths):
    return {f"{mount}/{path}": api.get(f"{mount}/{path}") for path in paths}


def assert_identical_reads(server, reads, *, ignored=()):
    """Assert like `assert_same_reads`, and also that no field that was false or empty is set now."""
    assert_same_reads(server, reads, ignored=ignored)
    for path, before in reads.items():
        after = server.get(path)
        assert not [name for name, value in before.items() if not value and after.get(name)], path


def _assert_same(after, before, ignored, location):
    if not isinstance(before, dict):
        assert _truncate_time(after) == _truncate_time(before), f"{location}: {after!r} was {before!r}"
        return
    assert isinstance(after, dict), location
    for name, value in before.items():
        if value and name not in ignored:
            _assert_same(after.get(name), value, ignored, f"{location} {name}")


def _truncate_time(value):
    return re.sub(r"(T\d\d:\d\d:\d\d)\.\d+Z$", r"\1Z", value) if isinstance(value, str) else value
