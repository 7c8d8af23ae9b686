"""Record what a kill would leave in a node's directory, at each step that changes its files."""

import os
import shutil
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from support.harness.faults.corruption import edit_marker

STEPS = ("rename", "replace", "unlink", "link", "mkdir", "rmdir", "fsync", "fdatasync")


@contextmanager
def record_kill_points(directory: Path) -> Iterator[list[Path]]:
    """Copy the directory before each step on any thread, and at the end. The copies have different lists of files."""
    images: list[Path] = []
    listings = [None]
    lock = threading.RLock()
    is_copying = False

    def take_image() -> None:
        nonlocal is_copying
        listing = {(path, path.stat().st_ino) for path in directory.rglob("*")}
        if listing != listings[-1]:
            listings.append(listing)
            is_copying = True
            try:
                images.append(shutil.copytree(directory, directory.with_name(f"{directory.name}-{len(images)}")))
            finally:
                is_copying = False

    def wrap(function):
        def run_step(*arguments, **options):
            with lock:
                if not is_copying:
                    take_image()
                return function(*arguments, **options)

        return run_step

    with pytest.MonkeyPatch.context() as patch:
        for name in STEPS:
            patch.setattr(os, name, wrap(getattr(os, name)))
        yield images
        with lock:
            take_image()


def restore_image(image: Path, directory: Path, *, is_power_cut: bool) -> None:
    """Replace a stopped node's directory. A power cut also tears the live store, which is never synced."""
    shutil.rmtree(directory)
    shutil.copytree(image, directory)
    if is_power_cut:
        with suppress(FileNotFoundError):
            edit_marker(directory, boot="another")
        (directory / "store" / "data.mdb").write_bytes(b"torn")
