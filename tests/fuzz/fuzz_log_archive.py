"""Fuzz target of the log archive's reader: a changed object or name gives the exact state, or an error that names it.

Under atheris: `PYTHONPATH=tests python tests/fuzz/fuzz_log_archive.py [corpus]`. The suite runs it with hypothesis.
"""

import asyncio
import sys
import tempfile
from contextlib import suppress
from functools import cache
from pathlib import Path

from support.harness.clusters.log_archive import Sample, build_sample, check_damaged_copy

from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.object_stores.store import is_valid_name

OVERWRITE, INSERT, TRUNCATE, COPY = OPERATIONS = range(4)


@cache
def get_sample() -> Sample:
    with tempfile.TemporaryDirectory() as folder:
        return asyncio.run(build_sample(Path(folder)))


async def check_copy(sample: Sample, name: str, offset: int, patch: bytes) -> None:
    """Add a copy of an object under a changed name. The latest state must result, or an error."""
    directory, _, base_name = name.rpartition("/")
    offset %= len(base_name)
    new_name = f"{directory}/{base_name[:offset]}{patch.decode('latin-1')}{base_name[offset + len(patch) :]}"
    if is_valid_name(new_name) and new_name not in sample.objects:
        with suppress(ArchiveError):
            recovery = await sample.recover(sample.objects | {new_name: sample.objects[name]})
            assert recovery.state == sample.states[max(sample.states)]


def one_input(data: bytes) -> None:
    """Change one object. The first four bytes select the object, the operation and the offset of the others."""
    sample = get_sample()
    number, operation, *_ = data.ljust(2, b"\0")
    name = sorted(sample.objects)[number % len(sample.objects)]
    content, offset, patch = sample.objects[name], int.from_bytes(data[2:4]), data[4:]
    operation %= len(OPERATIONS)
    if operation == COPY:
        asyncio.run(check_copy(sample, name, offset, patch))
        return
    offset %= len(content)
    rest = {OVERWRITE: content[offset + len(patch) :], INSERT: content[offset:], TRUNCATE: b""}[operation]
    asyncio.run(check_damaged_copy(sample, sample.objects | {name: content[:offset] + patch + rest}))


def main() -> None:
    import atheris

    atheris.instrument_all()
    atheris.Setup(sys.argv, one_input)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
