"""A store's digest and page structure reveal every corruption that matters, and no intact store fails them."""

import os
import random
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from strongroom_storage.backends.lmdb import DATA_FILE, LMDBBackend
from strongroom_storage.backends.lmdb_verify import open_pages, verify_file, verify_pages, write_compact_copy
from strongroom_storage.digest import DIGEST_KEY, compute_digest
from strongroom_storage.entry import APPLIED_KEY
from strongroom_storage.errors import DigestMismatch, StoreCorrupt


def write_randomly(backend: LMDBBackend, model: dict[bytes, bytes], rng: random.Random, keys: int = 150) -> None:
    deleted_share = rng.choice((0.1, 0.3, 0.9))
    changes: list[tuple[bytes, bytes | None]] = []
    for _ in range(rng.choice((1, 10, keys))):
        number = rng.randrange(keys)
        key = b"key/%04d" % number + b"x" * (number % 5 * 90)
        if rng.random() < deleted_share:
            model.pop(key, None)
        else:
            model[key] = rng.randbytes(rng.choice((1, 20, 21, 90, 300, 700, 2100, 9000)))
        changes.append((key, model.get(key)))
    backend.apply(changes)


@pytest.mark.parametrize("rounds", [40, pytest.param(300, marks=pytest.mark.slow)])
def test_intact_store_passes_after_any_writes(tmp_path: Path, rounds: int) -> None:
    rng = random.Random(rounds)
    model: dict[bytes, bytes] = {}
    with closing(LMDBBackend(tmp_path, has_digest=True)) as backend:
        for _ in range(rounds // 2):
            expected = compute_digest(model.items())
            snapshot = backend.snapshot()
            for _ in range(rng.randrange(5)):
                write_randomly(backend, model, rng, keys=300)
            assert verify_pages(snapshot.open_pages()).digest == expected
            snapshot.release()
        assert dict(backend.open_read_view().items()) == model
        assert backend.count_records() == len(model)


@pytest.mark.parametrize("flips", [100, pytest.param(3000, marks=pytest.mark.slow)])
def test_flipped_bit_is_detected_or_harmless(tmp_path: Path, flips: int) -> None:
    rng = random.Random(flips)
    original: dict[bytes, bytes] = {}
    with closing(LMDBBackend(tmp_path, has_digest=True)) as backend:
        for _ in range(12):
            write_randomly(backend, original, rng, keys=60)
        backend.apply([])  # a flip may select the previous transaction, which the journal would then replay
    file = tmp_path / DATA_FILE
    content = file.read_bytes()
    detected = 0
    for _ in range(flips):
        corrupt = bytearray(content)
        page = rng.choice((rng.randrange(2), *rng.choices(range(len(content) // 4096), k=5)))
        offset = rng.choice((rng.randrange(24), rng.randrange(152), 4095 - rng.randrange(200), rng.randrange(4096)))
        corrupt[page * 4096 + offset] ^= 1 << rng.randrange(8)
        file.unlink()
        file.write_bytes(corrupt)
        try:
            verify_file(file)
        except StoreCorrupt:
            detected += 1
            continue
        model = dict(original)
        with closing(LMDBBackend(tmp_path, has_digest=True)) as backend:
            for _ in range(3):
                assert {key: backend.get(key) for key in model} == model
                write_randomly(backend, model, rng, keys=60)
        assert verify_file(file).digest == compute_digest(model.items())
    assert detected > flips // 10


def test_branch_key_that_hides_a_record_from_lookups_is_detected(tmp_path: Path) -> None:
    records = [(b"key/%02d/a" % number, bytes(900)) for number in range(20)]
    with closing(LMDBBackend(tmp_path, has_digest=True)) as backend:
        backend.append(records)
    content = bytearray((tmp_path / DATA_FILE).read_bytes())
    branch = next(offset for offset in range(0, len(content), 4096) if content[offset + 10] == 1)
    content[content.rindex(b"/a", branch, branch + 4096) + 1] ^= 2
    (tmp_path / DATA_FILE).write_bytes(content)
    with closing(LMDBBackend(tmp_path, has_digest=True)) as backend:
        assert backend.scan_records(b"")(len(records) + 1) == records
        assert None in [backend.get(key) for key, _ in records]
    with pytest.raises(StoreCorrupt, match="out of order"):
        verify_file(tmp_path / DATA_FILE)


@pytest.mark.parametrize("edit", [[(b"a", b"9")], [(b"a", None)], [(b"c", b"3")], [(b"a", b"2"), (b"b", b"1")]])
def test_edit_is_not_laundered_by_a_write_or_a_copy(tmp_path: Path, edit) -> None:
    with closing(LMDBBackend(tmp_path, has_digest=True)) as backend:
        backend.apply([(b"a", b"1"), (b"b", b"2")])
    with closing(LMDBBackend(tmp_path)) as backend:
        backend.apply(edit)
    with closing(LMDBBackend(tmp_path, has_digest=True)) as backend:
        backend.apply([(b"a", b"new")])
        with pytest.raises(DigestMismatch):
            list(backend.open_read_view().items())
    with pytest.raises(DigestMismatch):
        verify_file(tmp_path / DATA_FILE, needs_digest=False)
    with open_pages(tmp_path / DATA_FILE) as pages, pytest.raises(DigestMismatch):
        write_compact_copy(pages, tmp_path / "copy")


@pytest.mark.parametrize("edit", [(DIGEST_KEY, None), (APPLIED_KEY, bytes(16))])
def test_missing_or_stale_digest_is_accepted_only_from_an_earlier_release(tmp_path: Path, edit) -> None:
    with closing(LMDBBackend(tmp_path, has_digest=True)) as backend:
        backend.apply([(b"a", b"1")])
    with closing(LMDBBackend(tmp_path)) as backend:
        backend.apply([edit])
    assert not verify_file(tmp_path / DATA_FILE, needs_digest=False).has_digest
    with pytest.raises(DigestMismatch):
        verify_file(tmp_path / DATA_FILE)


@pytest.mark.integration
def test_new_store_is_verifiable_whatever_the_default_format_of_lmdb(tmp_path) -> None:
    script = (
        "import pathlib; from strongroom_storage.backends.lmdb import LMDBBackend;"
        "LMDBBackend(pathlib.Path.cwd(), has_digest=True).apply([(b'key', b'record')])"
    )
    environment = os.environ | {"LMDB_DEFAULT_LIB_VERSION": "1"}
    subprocess.run([sys.executable, "-c", script], cwd=tmp_path, env=environment, check=True)
    assert verify_file(tmp_path / "data.mdb").has_digest
