"""The problems of a PostgreSQL or MySQL storage."""

from typing import Final

from strongroom_node.problems.problem import Alert, ProblemType

DATABASE_DIVERGED: Final = ProblemType(
    "database_diverged",
    "critical",
    "The database lacks writes that a node has applied, so this node serves no requests",
    "To keep the database, stop the nodes that do not serve, and move their local copies aside. To keep a node's copy,"
    ' stop all nodes, and load it into new tables with "strongroom operator migrate".',
    Alert("StrongroomDatabaseDiverged", "the database lacks writes that a node has applied", duration="30s"),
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
    'Keep the directory of this node, which is writing a snapshot to repair it. "log compaction" in its log says why'
    " that fails.",
    DATABASE_FULL.alert,
)

DATABASE_LOGIN_REJECTED: Final = ProblemType(
    "database_login_rejected",
    "warning",
    "The database rejects this node's login, so the node works only until its connection closes",
    "Correct the credentials in the storage stanza of each node, and restart the nodes one at a time.",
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

DATABASE_ENTRIES_RESTORED: Final = ProblemType(
    "database_entries_restored",
    "warning",
    "The database lost entries, as in a failover to a lagging replica, and this node has appended them again",
    "Make sure that the former primary stays stopped. Synchronous replication prevents such a loss.",
    DATABASE_LOG_REPAIRED.alert,
)
