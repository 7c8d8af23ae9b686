"""Jobs on a whole store."""

import os
from itertools import repeat

from benchmarks.jobs.administration import HASH, create_role_tokens
from benchmarks.jobs.job import Job, Rounds
from benchmarks.jobs.workspace import Workspace

SECRETS_PER_MEBIBYTE = 100
VALUE_BYTES = 10_000
SAVE = "operator raft snapshot save store.snap"
RESTORE = "operator raft snapshot restore store.snap"


def fill_store(space: Workspace, mebibytes: int) -> None:
    numbers = range(mebibytes * SECRETS_PER_MEBIBYTE)
    value = os.urandom(VALUE_BYTES // 2).hex()
    space.prepare(("POST", f"kv/data/large/{number}", {"data": {"value": value}}) for number in numbers)


def save_snapshot(space: Workspace, size: int) -> Rounds:
    fill_store(space, size)
    while True:
        yield space.plan_command(SAVE)
        (space.directory / "store.snap").unlink()


def restore_snapshot(space: Workspace, size: int) -> Rounds:
    fill_store(space, size)
    return repeat_restore(space)


def restore_with_revocations(space: Workspace, size: int) -> Rounds:
    """Restore a snapshot with tokens of which half have been revoked since. OpenBao brings those back."""
    for role in ("kept", "revoked"):
        create_role_tokens(space, role, size // 2)
    rounds = repeat_restore(space)
    restore = next(rounds)
    while True:
        space.write("sys/leases/revoke-prefix/auth/token/create/revoked", sync=True)
        yield restore


def repeat_restore(space: Workspace) -> Rounds:
    """Save a snapshot now. Each round restores it, and waits until the node has the restored state and takes writes."""
    cluster = space.peer.cluster
    space.plan_command(SAVE)()
    run_command = space.plan_command(RESTORE)

    def is_restored() -> bool:
        body = {"data": {}, "options": {"cas": 0}}
        return cluster["n0"].request("POST", "kv/data/marker", body, cluster.token).status == 200

    def restore() -> None:
        run_command()
        cluster.wait(is_restored, "the restore is complete")

    space.write("kv/data/marker", data={})
    return repeat(restore)


def verify_snapshot(space: Workspace, size: int) -> Rounds:
    fill_store(space, size)
    space.plan_command(SAVE)()
    (space.directory / "seal.hcl").write_text(space.peer.cluster.seal)
    return repeat(space.plan_command("operator raft snapshot verify -config=seal.hcl store.snap"))


def join_node(space: Workspace, size: int) -> Rounds:
    """Start a node, and wait until it serves the latest write."""
    fill_store(space, size)
    cluster = space.peer.cluster
    while True:
        node = cluster.add()
        node.prefix = space.prefix
        node.environment = dict(cluster["n0"].environment)

        def join(node=node) -> None:
            cluster.start(node)
            cluster.wait(lambda: node.name in cluster.voters() and cluster.health(node) == 429, "the node votes")

        yield join
        space.write("sys/storage/raft/remove-peer", server_id=node.name)
        cluster.kill(node)
        del cluster.nodes[node.name]
        cluster.wipe(node)
        (node.folder / "data").rmdir()


JOBS = (
    Job("save", "Snapshot save", "MiB", 90, 9, save_snapshot),
    Job("restore", "Snapshot restore", "MiB", 90, 9, restore_snapshot),
    Job("restore-revoked", "Snapshot restore, after revocations", "tokens", 1000, 10_000, restore_with_revocations),
    Job("verify", "`snapshot verify`", "MiB", 90, 9, verify_snapshot, HASH),
    Job("join", "A node's start and join", "MiB", 90, 9, join_node),
)
