"""The tables and named locks, and the quoting of names and values.

The driver has no bound parameters, so every value in a statement is an integer or passes through a function here.
"""

# ruff: noqa: S608 -- names and values are quoted

import hashlib
from base64 import b64encode
from dataclasses import dataclass
from typing import Final

from pymysql.converters import escape_string

from strongroom_cluster.database.port import TablePrefixInvalid
from strongroom_cluster.mysql.address import MySQLSettingInvalid

NAME_LENGTH_MAX: Final = 64
PREFIX_LENGTH_MAX: Final = NAME_LENGTH_MAX - len("_states")

_LEADER_TABLE_SUFFIX: Final = "lead"
"""The name suffix of the table whose single row identifies the leader."""

# By table name suffix. `states` has one row for each snapshot, and `state` holds the parts of the snapshots' data.
_COLUMNS: Final = {
    "log": "log_index bigint PRIMARY KEY, term bigint NOT NULL, size int NOT NULL, data longblob NOT NULL",
    "states": "id bigint PRIMARY KEY, log_index bigint NOT NULL, term bigint NOT NULL, parts int NOT NULL",
    "state": "id bigint, part int, data longblob NOT NULL, PRIMARY KEY (id, part)",
    "nodes": "node char(32) PRIMARY KEY, format int NOT NULL, host varchar(255) NOT NULL, commits bigint NOT NULL",
    _LEADER_TABLE_SUFFIX: (
        "id tinyint PRIMARY KEY, term bigint NOT NULL, holder varchar(512) NOT NULL, address varchar(512) NOT NULL,"
        " renewed datetime(6) NOT NULL, history char(32) NOT NULL, format int NOT NULL"
    ),
}


def quote_identifier(name: str) -> str:
    """Quote an SQL identifier."""
    return "`" + name.replace("`", "``") + "`"


def quote_text(text: str) -> str:
    """Quote a string literal, for a session whose `sql_mode` allows backslash escapes."""
    return f"'{escape_string(text)}'"


def encode_blob(data: bytes) -> bytes:
    """Return an expression for binary data. Base64 is shorter than hexadecimal, and faster than escaping."""
    return b"FROM_BASE64('%b')" % b64encode(data)


class Tables:
    """The quoted names of one cluster's tables."""

    def __init__(self, database: str, prefix: str) -> None:
        """Name the tables in `database` that begin with `prefix`. Raises MySQLSettingInvalid or TablePrefixInvalid."""
        if not _is_valid_name(database, NAME_LENGTH_MAX) or database.endswith(" "):
            raise MySQLSettingInvalid(f"database must be a valid MySQL name of 1 to {NAME_LENGTH_MAX} characters")
        if not _is_valid_name(prefix, PREFIX_LENGTH_MAX):
            raise TablePrefixInvalid(f"table must be a valid MySQL name of 1 to {PREFIX_LENGTH_MAX} characters")
        self._database = database
        self._prefix = prefix
        self.leader = self._qualify(_LEADER_TABLE_SUFFIX)
        self.log = self._qualify("log")
        self.nodes = self._qualify("nodes")
        self.snapshots = self._qualify("states")
        self.snapshot_parts = self._qualify("state")
        self.last_index_sql = (
            f"GREATEST(COALESCE((SELECT MAX(log_index) FROM {self.log}), 0),"
            f" COALESCE((SELECT MAX(log_index) FROM {self.snapshots}), 0))"
        )

    def _qualify(self, suffix: str) -> str:
        return self.qualify(f"{self._prefix}_{suffix}")

    def qualify(self, table: str) -> str:
        """Return the quoted name of any table in the cluster's database."""
        return f"{quote_identifier(self._database)}.{quote_identifier(table)}"

    def build_create_statements(self, history_id: str, initial_format: int) -> list[str]:
        """Build the statements that create whatever is missing. `history_id` is a random ID for a new log.

        DDL is not transactional, so the leader row comes last and shows that the schema is complete. A missing leader
        row is not recreated if the log has entries or snapshots, because terms would restart from 0.
        """
        options = "ENGINE = InnoDB DEFAULT CHARSET = utf8mb4"
        return [
            f"CREATE DATABASE IF NOT EXISTS {quote_identifier(self._database)}",
            *(f"CREATE TABLE IF NOT EXISTS {self._qualify(name)} ({sql}) {options}" for name, sql in _COLUMNS.items()),
            (
                f"INSERT IGNORE INTO {self.leader} SELECT 1, 0, '', '', UTC_TIMESTAMP(6), {quote_text(history_id)},"
                f" {initial_format} FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM {self.log})"
                f" AND NOT EXISTS (SELECT 1 FROM {self.snapshots})"
            ),
        ]

    def build_engine_query(self) -> str:
        """Build the query for the names and engines of the tables that do not use InnoDB."""
        names = ", ".join(quote_text(f"{self._prefix}_{name}") for name in _COLUMNS)
        return (
            "SELECT table_name, engine FROM information_schema.tables"
            f" WHERE table_schema = {quote_text(self._database)} AND table_name IN ({names}) AND engine <> 'InnoDB'"
        )

    def build_term_sql(self, index: int | str) -> str:
        """Build the expression for the term at an index, which is a number or an expression."""
        return (
            f"COALESCE((SELECT term FROM {self.log} WHERE log_index = {index}),"
            f" (SELECT MAX(term) FROM {self.snapshots} WHERE log_index = {index}))"
        )

    def build_recreation_query(self) -> str:
        """Build a query that returns a row if the log's table was created after the last renewal of the lease.

        The time of creation has whole seconds, so the same second counts too.
        """
        return (
            f"SELECT 1 FROM information_schema.tables WHERE table_schema = {quote_text(self._database)}"
            f" AND table_name = {quote_text(f'{self._prefix}_log')}"
            f" AND create_time + INTERVAL 1 SECOND > (SELECT renewed FROM {self.leader})"
        )

    def derive_lock_names(self, history_id: str) -> LockNames:
        """Derive the cluster's lock names.

        Named locks are global to the server. The random history ID keeps other database users from guessing the
        names, and the database name and table prefix give a copy of the tables its own locks.
        """
        return LockNames(_hash_name(repr((history_id, self._database, self._prefix)))[:24])


@dataclass(frozen=True, slots=True)
class LockNames:
    """Builds SQL expressions for the names of locks, which are limited to 64 characters."""

    prefix: str

    def build_term_lock_name(self, term: int | str) -> str:
        """Build the lock name for the session that owns a term. `term` is a number or a column name."""
        return f"CONCAT('{self.prefix}:term:', {term})"

    def build_node_lock_name(self, node: str) -> str:
        """Build the lock name for a running node. `node` is the result of `quote_node_id_hash` or a column name."""
        return f"CONCAT('{self.prefix}:node:', {node})"


def quote_node_id_hash(node_id: str) -> str:
    """Return a node ID's hash as an SQL literal. IDs are hashed because they may be long or differ only in case."""
    return f"'{_hash_name(node_id)}'"


def _hash_name(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:32]


def _is_valid_name(name: str, length_max: int) -> bool:
    return 0 < len(name) <= length_max and name.isprintable() and max(name) <= "\uffff"
