"""Damage the files of a running node."""

import random

import lmdb
from drills.robustness.site import Site
from support.harness.clusters.cluster import Node
from support.harness.faults.corruption import PARTS, find_file, flip_after

_TAG_BYTES = 16


def damage_secret(site: Site, node: Node, lost_part: str, rng: random.Random) -> None:
    """Flip a bit in a secret's ciphertext, and delete the files of `lost_part`, if any.

    The record then fails to decrypt. A changed key would hide it, which a node may overlook until its next check.
    """
    site.pause(node)  # so that no page is reused between the search and the change
    file = find_file(site.get_storage_directory(node), "store")
    with lmdb.open(str(file.parent), readonly=True, lock=False) as environment, environment.begin() as reader:
        records = [record for key, record in reader.cursor() if b"/secret-" in key]
    flip_after(file, rng.choice(records)[-_TAG_BYTES:], 0)
    for path in node.data.glob(PARTS[lost_part]) if lost_part else ():
        path.unlink()
    site.resume(node)
