"""Listing returns the same result as sorting all keys."""

from bisect import bisect_left
from collections.abc import Callable
from itertools import islice

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage import listing
from strongroom_storage.backend import KeyScanner, Seek
from strongroom_storage.errors import KeyTooLong

SEGMENTS = st.text("ab-0\x01é", min_size=1, max_size=2)
KEYS = st.sets(st.lists(SEGMENTS, min_size=1, max_size=3).map(lambda parts: "/".join(parts).encode()), max_size=20)
PREFIXES = st.sampled_from([b"", b"a/", b"b/a/"])
LIMITS = st.integers(-1, 5)


def create_seeker(keys: list[bytes]) -> Seek:
    return lambda key: keys[position] if (position := bisect_left(keys, key)) < len(keys) else None


def create_scanner(keys: list[bytes]) -> KeyScanner:
    def scan(key: bytes) -> Callable[[int], list[bytes]]:
        remaining = iter(keys[bisect_left(keys, key) :])
        return lambda count: list(islice(remaining, count))

    return scan


@pytest.mark.integration
@given(KEYS, PREFIXES, st.one_of(st.just(""), SEGMENTS, SEGMENTS.map("{}/".format)), LIMITS)
def test_list_page_matches_a_model(keys: set[bytes], prefix: bytes, after: str, limit: int) -> None:
    relative_keys = [key[len(prefix) :] for key in keys if key.startswith(prefix)]
    names = sorted({name[: name.index(b"/") + 1] if b"/" in name else name for name in relative_keys})
    expected = [name.decode() for name in names if name > after.encode()]
    sorted_keys = sorted(keys)
    for scan in (None, create_scanner(sorted_keys)):
        page = listing.list_page(create_seeker(sorted_keys), prefix, after.encode(), limit, scan)
        assert page == (expected if limit < 0 else expected[:limit])


@pytest.mark.integration
@given(
    KEYS, PREFIXES, st.one_of(st.just(""), SEGMENTS, SEGMENTS.map("{}/".format), SEGMENTS.map("a/{}".format)), LIMITS
)
def test_walk_matches_a_model(keys: set[bytes], prefix: bytes, after: str, limit: int) -> None:
    expected = sorted(
        key[len(prefix) :] for key in keys if key.startswith(prefix) and key[len(prefix) :] > after.encode()
    )
    unlimited = listing.walk(create_seeker(sorted(keys)), prefix, after.encode())
    assert listing.walk_all(create_scanner(sorted(keys)), prefix, after.encode()) == unlimited
    walked = [name.encode() for name in listing.walk(create_seeker(sorted(keys)), prefix, after.encode(), limit)]
    assert walked == (expected if limit < 0 else expected[:limit])


def test_list_page_skips_a_subdirectory_with_one_seek() -> None:
    keys = sorted([b"big/%06d" % n for n in range(100_000)] + [b"a", b"zoo"])
    seeks = []

    def seek(key: bytes) -> bytes | None:
        seeks.append(key)
        return create_seeker(keys)(key)

    assert listing.list_page(seek, b"") == ["a", "big/", "zoo"]
    assert len(seeks) == 4


def test_list_page_scans_keys_in_batches_between_subdirectories() -> None:
    keys = sorted([b"p/%04d" % n for n in range(2000)] + [b"p/1000/%04d" % n for n in range(900)] + [b"q/other"])
    batch_sizes = []

    def scan(key: bytes) -> Callable[[int], list[bytes]]:
        next_keys = create_scanner(keys)(key)

        def count_keys(count: int) -> list[bytes]:
            names = next_keys(count)
            batch_sizes.append(len(names))
            return names

        return count_keys

    names = listing.list_page(create_seeker(keys), b"p/", scan=scan)
    assert names == sorted([f"{n:04}" for n in range(2000)] + ["1000/"])
    assert len(batch_sizes) < 50
    assert sum(batch_sizes) < 2200  # one batch in the subdirectory and one past the end are wasted
    assert listing.list_page(create_seeker(keys), b"p/", limit=700, scan=scan) == names[:700]


def test_reserved_keys_are_never_listed() -> None:
    seek = create_seeker([b"\x00applied", b"\x00generation/policy", b"a"])
    assert listing.list_page(seek, b"") == ["a"]
    assert listing.walk(seek, b"") == ["a"]


def test_page_start_is_limited_to_the_maximum_key_length() -> None:
    assert listing.encode_page_start("p/", "a", "b") == (b"p/a/", b"b")
    assert listing.encode_page_start("", "", "") == (b"", b"")
    with pytest.raises(KeyTooLong):
        listing.encode_page_start("p/", "a" * 400, "b" * 200)
    listing.encode_page_start("p/", "a", "\ud800")  # `after` need not be a valid key
