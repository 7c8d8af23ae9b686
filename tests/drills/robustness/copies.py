"""Copies of a running cluster's machines, as from volume snapshots."""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from drills.robustness.site import Site
from support.harness.clusters.cluster import Cluster


@contextmanager
def copied_machines(site: Site) -> Iterator[Cluster]:
    """Yield a stopped copy of each member. They have new addresses, and their `retry_join` lists only each other."""
    folder = Path(tempfile.mkdtemp(prefix="copies-", dir=site.folder))
    copies = Cluster(folder, len(site.nodes), extra=site.extra, environment=site.environment, storage=site.storage)
    copies.seal = site.seal
    for copy, original in zip(copies, site, strict=True):
        copy.name = original.name
        site.pause(original)
        # The copies would deliver the spooled records to the original's audit file.
        shutil.copytree(original.data, copy.data, ignore=shutil.ignore_patterns("audit"), dirs_exist_ok=True)
        site.resume(original)
    try:
        yield copies
    finally:
        copies.close(is_graceful=False)
        for copy in copies:
            shutil.rmtree(copy.data)
