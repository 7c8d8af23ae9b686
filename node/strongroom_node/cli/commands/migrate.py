"""`operator migrate`: copy a cluster's data to another storage backend."""

import os
from importlib import import_module
from typing import Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed
from strongroom_node.cli.flags import Flag


def _run_migrate(context: Context) -> int:
    flags = context.flags
    paths = flags.get_list("config")
    if not paths:
        raise CommandFailed("Must specify exactly one config path using -config", 1)
    if flags.get_string("start"):
        raise CommandFailed("-start is not available: a copy is whole, or there is none. Run it without -start.", 1)
    if flags.get_bool("reset"):
        context.streams.print_line("There is no migration lock to reset.")
        return OK
    try:
        module = import_module("strongroom_node.server.migration")
    except ImportError as error:
        raise CommandFailed(f"The server's parts are not installed here: {error.name} is missing.", 2) from error
    try:
        context.streams.print_line(module.migrate(paths, os.environ))
    except module.MigrationFailed as error:
        raise CommandFailed(f"Error migrating: {error}", 2) from error
    return OK


MIGRATE: Final = Command(
    "-config=PATH",
    """Copies everything from one storage to another: raft, file and postgresql, in every direction. Stop all
servers first. What is stored stays encrypted, so the same unseal keys open it. The source is not
changed; the destination must be empty.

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

Of a raft cluster take the folder of the node that was active last. To raft it makes a cluster of one,
which other nodes join with empty folders.""",
    _run_migrate,
    flags=(
        Flag("config", "The file with storage_source and storage_destination.", kind="strings"),
        Flag("log-level", "The command prints only its result.", placeholder="ignored"),
        Flag("max-parallel", "Kept for old scripts: one copy runs.", default="10"),
        Flag("reset", "Kept for old scripts: there is no lock to reset.", kind="bool"),
        Flag("start", "Not available: a copy is whole, or there is none."),
    ),
    has_client=False,
)
