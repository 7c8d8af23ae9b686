"""The problems of a PostgreSQL or MySQL storage."""

from typing import Final

from strongroom_node.problems import commands
from strongroom_node.problems.problem import Alert, ProblemType

OUTAGE_REMEDY: Final = (
    f"{commands.format_log_search('database unavailable')} on this node's host shows the server and its error. The"
    " nodes resume by themselves once they reach a primary that accepts their writes."
)
"""Replaces the remedy of `no_active_node` while the node's statements fail."""

REJECTED_WRITES_REMEDY: Final = (
    "Correct this error in the database, for example by granting the storage account its privileges again. Writes then"
    f" resume; do not restart or remove a node. {commands.READ_WARNINGS} on its host shows when the errors began."
)
"""Replaces the remedy of `storage_unwritable` for a database."""

DATABASE_DIVERGED: Final = ProblemType(
    "database_diverged",
    "critical",
    "The database lacks writes that a node has applied, so this node serves no requests",
    "First stop any former primary, and check that every node reaches the current one. To keep the database, then stop"
    f" the nodes that do not serve with {commands.STOP}, move the local copies that have those writes aside, and start"
    ' the nodes again. To keep such a copy, stop all nodes, and load it into new tables with "strongroom operator'
    ' migrate -config=FILE" (needs no token).',
    Alert("StrongroomDatabaseDiverged", "the database lacks writes that a node has applied", duration="30s"),
    causes=("database_split", "database_former_primary"),
)

DATABASE_SPLIT: Final = ProblemType(
    "database_split",
    "critical",
    "Several database servers accept writes, so this node waits, or uses another one than the active node",
    "Stop the server that is not this cluster's primary. If it must keep running, remove it from the storage stanza,"
    " and restart the nodes. Keep their directories. A waiting node's log names the servers.",
    Alert("StrongroomDatabaseSplit", "a database server other than the primary accepts writes", duration="30s"),
)

DATABASE_FORMER_PRIMARY: Final = ProblemType(
    "database_former_primary",
    "critical",
    "The only database server that accepts writes is a former primary, so this node serves no requests",
    "Start the current primary, or restore this node's route to it, and stop the former one. Do not restart the nodes."
    " If the current primary is lost, the runbook shows how to return to the former one.",
    DATABASE_SPLIT.alert,
)

DATABASE_SECOND_SERVER: Final = ProblemType(
    "database_second_server",
    "warning",
    "Several database servers accept writes, so this node may not serve after its own or the primary's next restart",
    "If the other server is a former primary, stop it, and rejoin it as a replica. If it is a copy or belongs to"
    ' another cluster, remove it from connection_url, and restart the nodes one at a time with "systemctl restart'
    ' strongroom" as root.',
    DATABASE_SPLIT.alert,
    blocks_restart=True,
)

DATABASE_FULL: Final = ProblemType(
    "database_full",
    "critical",
    "The database has no space left",
    "Free space or enlarge the database's disk; no restart is needed.",
    Alert("StrongroomDatabaseFailing", "the database fails on {{ $labels.instance }}: {{ $labels.code }}"),
)

DATABASE_LOG_INCOMPLETE: Final = ProblemType(
    "database_log_incomplete",
    "critical",
    "Rows of the database's log are missing, so its dumps are unusable and no empty node can start",
    f"Keep the directory of this node, and run {commands.SAVE_SNAPSHOT}. The node is writing a snapshot to repair the"
    ' log; "log compaction" in its own log says why that fails.',
    DATABASE_FULL.alert,
)

DATABASE_LOGIN_REJECTED: Final = ProblemType(
    "database_login_rejected",
    "warning",
    "The database rejects this node's login, so the node works only until its connection closes",
    "Correct the cause of this error. If the credentials have changed, update the storage stanza of each node, and"
    f" restart the nodes one at a time with {commands.RESTART}.",
    DATABASE_FULL.alert,
    blocks_restart=True,
)

DATABASE_LOG_REPAIRED: Final = ProblemType(
    "database_log_repaired",
    "warning",
    "Rows of the database's log were missing, and this node has replaced them with a snapshot",
    "Back up the database now. Its dumps from between a restore under running nodes and this repair are unusable.",
    Alert("StrongroomDatabaseRepaired", "{{ $labels.instance }} has repaired the database: {{ $labels.code }}"),
)

DATABASE_WRITES_UNCONFIRMED: Final = ProblemType(
    "database_writes_unconfirmed",
    "warning",
    "The former active node did not respond after a failover or restart of the database, so its last writes may be"
    " missing",
    f"Keep that node's directory, and start it with {commands.START}. If it has writes that the database lacks, it"
    " exits and says so. If its directory is lost, check its last seconds in the audit log. Synchronous replication"
    " prevents such a loss.",
    DATABASE_LOG_REPAIRED.alert,
)

DATABASE_ENTRIES_RESTORED: Final = ProblemType(
    "database_entries_restored",
    "warning",
    "The database lost entries, as in a failover to a lagging replica, and this node has appended them again",
    "Make sure that the former primary stays stopped. Synchronous replication prevents such a loss.",
    DATABASE_LOG_REPAIRED.alert,
)
