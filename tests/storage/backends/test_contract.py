"""Contract tests that every local storage backend must pass."""

import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_storage.backend import Backend
from strongroom_storage.backends.inmem import InmemBackend
from strongroom_storage.backends.lmdb import LMDBBackend

BUILTIN: dict[str, Callable[[str], Backend]] = {
    "inmem": lambda _directory: InmemBackend(),
    "lmdb": lambda directory: LMDBBackend(Path(directory)),
}
KEYS = st.text("ab/0-\x01é", min_size=1, max_size=6).map(str.encode)
CHANGES = st.lists(st.tuples(KEYS, st.none() | st.binary(max_size=40)), max_size=12)


def open_backend(name: str, directory: str) -> Backend:
    return BUILTIN[name](directory)


@pytest.fixture(params=sorted(BUILTIN))
def backend(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Backend]:
    backend = open_backend(request.param, str(tmp_path))
    yield backend
    backend.close()


def list_keys(backend: Backend) -> list[bytes]:
    seek, keys, position = backend.create_seeker(), [], b"\x00"
    while (key := seek(position)) is not None:
        keys.append(key)
        position = key + b"\x00"
    return keys


def test_empty_backend_has_no_keys(backend: Backend) -> None:
    assert backend.get(b"a") is None
    assert backend.create_seeker()(b"\x00") is None
    backend.apply([(b"absent", None)])
    assert list_keys(backend) == []


def test_range_scans_return_the_same_keys_as_seeks(backend: Backend) -> None:
    backend.apply([(b"%03d" % n, b"") for n in range(0, 20, 2)])
    keys = list_keys(backend)
    next_keys, next_records = backend.scan_keys(b"003"), backend.scan_records(b"003")
    assert [next_keys(3), next_keys(100), next_keys(1)] == [keys[2:5], keys[5:], []]
    assert [next_records(3), next_records(100)] == [[(key, b"") for key in part] for part in (keys[2:5], keys[5:])]
    assert backend.scan_keys(b"004")(100) == keys[2:]
    assert backend.scan_keys(b"zoo")(3) == []


def test_changes_are_applied_in_order(backend: Backend) -> None:
    backend.apply([(b"k", b"1"), (b"k", None), (b"k", b"2"), (b"gone", b"x"), (b"gone", None)])
    assert backend.get(b"k") == b"2"
    assert list_keys(backend) == [b"k"]


def test_backend_epoch_counter_changes_on_write_but_not_on_read(backend: Backend) -> None:
    before = backend.epoch
    backend.apply([(b"k", b"1")])
    after_write = backend.epoch
    assert after_write != before
    backend.get(b"k")
    assert backend.epoch == after_write


def test_long_key_and_large_value_are_stored(backend: Backend) -> None:
    backend.apply([(b"k" * 511, b"v" * 2_000_000)])
    assert backend.get(b"k" * 511) == b"v" * 2_000_000
    assert backend.size_bytes() > 2_000_000


def test_returned_value_is_unaffected_by_later_writes(backend: Backend) -> None:
    """The value must be a copy, because later writes reuse the mapped memory."""
    backend.apply([(b"k", b"old" * 100)])
    value = backend.get(b"k")
    backend.apply([(b"k", b"new" * 100)])
    backend.apply([(b"k", None)])
    assert value == b"old" * 100


@pytest.mark.integration
@pytest.mark.parametrize("name", sorted(BUILTIN))
@settings(max_examples=25)
@given(batches=st.lists(CHANGES, max_size=5), positions=st.lists(KEYS, max_size=5))
def test_backend_matches_a_dictionary_model(
    name: str, batches: list[list[tuple[bytes, bytes | None]]], positions: list[bytes]
) -> None:
    with tempfile.TemporaryDirectory() as directory:
        backend = open_backend(name, directory)
        model: dict[bytes, bytes] = {}
        for changes in batches:
            backend.apply(changes)
            for key, record in changes:
                model.pop(key, None)
                if record is not None:
                    model[key] = record
            assert list_keys(backend) == sorted(model)
            assert all(backend.get(key) == record for key, record in model.items())
            seek = backend.create_seeker()
            for position in positions:
                assert seek(position) == min((key for key in model if key >= position), default=None)
        backend.close()
