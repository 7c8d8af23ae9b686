"""`operator migrate`: copy a cluster's data to another storage backend."""

import os
from functools import partial
from typing import Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.progress import ProgressLine
lazy from strongroom_node.server.migration import MigrationFailed, migrate


def _run_migrate(context: Context) -> int:
    flags = context.flags
    paths = flags.get_list("config")
    if not paths:
        raise CommandFailed("Must specify exactly one config path using -config", 1)
    if flags.get_string("start"):
        raise CommandFailed(
            "-start is not supported: a migration is atomic and cannot be resumed. Run the command without -start.", 1
        )
    if flags.get_bool("reset"):
        context.streams.print_line("There is no migration lock to reset.")
        return OK
    try:
        with ProgressLine(context.streams.stderr) as progress:
            summary = migrate(paths, os.environ, partial(_show_progress, progress))
    except MigrationFailed as error:
        raise CommandFailed(f"Error migrating: {error}", 2) from error
    context.streams.print_line(summary)
    return OK


def _show_progress(progress: ProgressLine, count: int, total: int) -> None:
    """Show the migration's current step. `total` is 0 while the source's records are still being counted."""
    if not total:
        progress.start_step(1, 3)
        progress.show_count("Reading the source", count, "records")
    elif count < total:
        progress.start_step(2, 3)
        progress.show_count("Copying", count, "records", total)
    else:
        progress.start_step(3, 3)
        progress.show_elapsed_time("Committing")


MIGRATE: Final = Command(
    "-config=PATH",
    """Copies all data between any two of the raft, file, postgresql and mysql storage backends.
Stop all servers first. The data stays encrypted, and the same unseal keys apply. The source is
not changed; the destination must be empty.

    $ cat migrate.hcl
    storage_source "raft" {
      path    = "/opt/vault/data"
      node_id = "node1"
    }
    storage_destination "postgresql" {
      connection_url = "postgres://vault@db/vault"
    }
    cluster_addr = "https://10.0.0.1:8201"
    $ vault operator migrate -config=migrate.hcl

When migrating from raft, use the data directory of the last active node. Migrating to raft creates
a single-node cluster, which other nodes join with empty data directories.

To recover a database from a node's local copy, use storage_source "file" with the subdirectory
postgresql or mysql of that node's path.""",
    _run_migrate,
    flags=(
        Flag("config", "The file with storage_source and storage_destination.", kind="strings", completion="files"),
        Flag("log-level", "The command prints only warnings and its result.", compatibility="ignored"),
        Flag("max-parallel", "Accepted for compatibility; the copy is sequential.", default="10"),
        Flag("reset", "Accepted for compatibility; there is no lock to reset.", kind="bool"),
        Flag("start", "Not supported: a migration is atomic and cannot be resumed."),
    ),
    uses_api_client=False,
)
