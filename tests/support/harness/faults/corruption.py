"""Corrupt the files of a storage directory."""

import json
import random
from pathlib import Path

import lmdb

from strongroom_cluster.record import count_written_bytes

PARTS = {"store": "store/data.mdb", "checkpoint": "checkpoint-*/data.mdb", "journal": "journal/*.log"}


def find_file(directory: Path, part: str) -> Path:
    return max(directory.glob(PARTS[part]))


def overwrite(file: Path, offset: int, content: bytes) -> None:
    """Write in place, so that a running node sees the change."""
    with file.open("r+b") as stream:
        stream.seek(offset)
        stream.write(content)


def flip_after(file: Path, marker: bytes, distance: int = 20) -> None:
    """Flip a bit `distance` bytes after the last byte of each occurrence of `marker`, also in free pages."""
    content = file.read_bytes()
    start = content.index(marker)
    while start >= 0:
        offset = start + len(marker) - 1 + distance
        overwrite(file, offset, bytes([content[offset] ^ 1]))
        start = content.find(marker, start + 1)


def zero_leaf_pages(file: Path, key: bytes) -> None:
    """Zero each leaf page that has `key`, as a lost write would."""
    content = file.read_bytes()
    for offset in range(0, len(content), 4096):
        if content[offset + 10] == 2 and key in content[offset : offset + 4096]:
            overwrite(file, offset, bytes(4096))


def edit_record(file: Path, key: bytes, record: bytes | None) -> None:
    """Make a well-formed change through LMDB."""
    with lmdb.open(str(file.parent), map_size=1 << 30) as environment, environment.begin(write=True) as writer:
        assert writer.delete(key) if record is None else writer.put(key, record)


def edit_marker(directory: Path, **fields: object) -> None:
    marker = directory / "state"
    marker.write_text(json.dumps(json.loads(marker.read_text()) | fields))


def corrupt_randomly(file: Path, rng: random.Random) -> str:
    """Corrupt the written part of a file, and return the kind of corruption."""
    content = file.read_bytes()
    size = count_written_bytes(content)
    kind = rng.choice(("bit", "bit", "bytes", "page header", "zeroed sector", "misplaced page", "truncation"))
    for _ in range(rng.choice((1, 3, 10))):
        offset = int(rng.random() * size)
        page = offset - offset % 4096
        if kind == "bit":
            overwrite(file, offset, bytes([content[offset] ^ 1 << rng.randrange(8)]))
        elif kind == "bytes":
            overwrite(file, offset, rng.randbytes(rng.randint(1, 64)))
        elif kind == "page header":
            overwrite(file, page + rng.randrange(24), rng.randbytes(2))
        elif kind == "zeroed sector":
            overwrite(file, offset - offset % 512, bytes(512))
        elif kind == "misplaced page":
            source = int(rng.random() * size) // 4096 * 4096
            overwrite(file, page, content[source : source + 4096])
        else:
            file.write_bytes(content[:offset])
    return kind
