"""Read the records of a stopped Vault or OpenBao from the storage backend that its `storage` stanza configures.

The records are the input of a takeover, the offline migration of that server's data to Strongroom.
"""

import os
from asyncio import Runner
from collections.abc import Callable, Generator, Mapping
from pathlib import Path
from typing import Any, Final

from strongroom_client.common.paths import is_directory, is_file, is_symlink, path_exists
from strongroom_cluster.mysql import connection as mysql
from strongroom_cluster.postgresql import connection as postgresql
from strongroom_cluster.postgresql.address import parse_connection_url
from strongroom_node.backup.object_stores.address import require_cloud_support
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.storages.mysql import build_address
from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.sources.consul import read_consul
from strongroom_node.takeover.sources.snapshot import RECORD_BYTES_MAX

RecordStream = Generator[tuple[bytes, bytes]]
StorageReader = Callable[[Mapping[str, Any], Mapping[str, str], Runner], RecordStream]
"""Takes the stanza's settings and the environment."""

_PAGE_ROWS: Final = 64
"""Rows per query. Even with values of 1 MiB, a page stays within the memory limit."""

_QUERY_TIMEOUT_SECONDS: Final = 300.0
_DEPTH_MAX: Final = 256
"""Maximum directory depth, since each level holds a file descriptor. A deeper key exceeds our limit of 500 bytes."""


def _read_file_storage(settings: Mapping[str, Any], _environ: Mapping[str, str], _runner: Runner) -> RecordStream:
    """Yield the records of a `file` storage, which stores the key `a/b` in the file `a/_b`."""
    if not settings.get("path"):
        raise TakeoverFailed('the old storage "file" has no path')
    root = Path(settings["path"])
    for name in sorted(os.listdir(root), key=lambda name: name != "core"):  # noqa: PTH208 -- only names are needed
        if name != "lost+found":
            yield from _read_tree(root / name, b"")


def _read_tree(path: Path, prefix: bytes) -> RecordStream:
    """Yield the record in a file, or all records below a directory.

    Directory entries are not sorted, so that they need not be held in memory.
    """
    name = os.fsencode(path.name)
    if is_symlink(path) and not path_exists(path):
        raise TakeoverFailed(f"the source is incomplete: {path} is a link to {path.readlink()}, which does not exist")
    if is_directory(path):
        if prefix.count(b"/") >= _DEPTH_MAX:
            raise TakeoverFailed(f"the source has more than {_DEPTH_MAX} levels of directories: {path}")
        with os.scandir(path) as entries:
            for entry in entries:
                yield from _read_tree(path / entry.name, prefix + name + b"/")
    elif name.startswith(b"_"):
        if not is_file(path) or path.stat().st_size > RECORD_BYTES_MAX:
            raise TakeoverFailed(f"the source is corrupt: {path} is too large, or is not a regular file")
        try:
            # A crash leaves an empty file. It cannot be decrypted, so the takeover omits the record, which the
            # operator must accept with `-omit`.
            value = JSONFields.decode(path.read_bytes() or b"{}").data("Value")
        except FormatInvalid as error:
            raise TakeoverFailed(f"the source is corrupt: {path}: {error}") from error
        yield prefix + name[1:], value


def _read_postgresql(settings: Mapping[str, Any], _environ: Mapping[str, str], runner: Runner) -> RecordStream:
    address = parse_connection_url(settings.get("connection_url", ""))
    connection = runner.run(postgresql.connect(address, address.servers[0], "strongroom takeover"))

    def query(statement: str) -> Any:
        return runner.run(connection.query(statement, timeout_seconds=_QUERY_TIMEOUT_SECONDS))

    try:
        query("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
        query("SET LOCAL idle_in_transaction_session_timeout = 0")  # entering key shares can take long
        query("SET LOCAL search_path TO DEFAULT")  # find the table as the old server did
        table = settings.get("table")
        if not table:
            tables = [
                name for name in ("vault_kv_store", "openbao_kv_store") if query(f"SELECT to_regclass('{name}')")[0][0]
            ]
            if len(tables) != 1:
                raise TakeoverFailed("the database has both or neither of the default tables: set `table`")
            table = tables[0]
        identifier = '"' + table.replace('"', '""') + '"'
        for operator in ("LIKE", "NOT LIKE"):
            select = f"SELECT path || key, value FROM {identifier} WHERE path {operator} '/core/%'"  # noqa: S608 -- quoted
            query(f"DECLARE records NO SCROLL CURSOR FOR {select}")
            while rows := query(f"FETCH {_PAGE_ROWS} FROM records"):
                yield from ((key[1:].encode(), value or b"") for key, value in rows)
            query("CLOSE records")
    finally:
        connection.terminate()


def _read_mysql(settings: Mapping[str, Any], _environ: Mapping[str, str], runner: Runner) -> RecordStream:
    names = (settings.get("database") or "vault", settings.get("table") or "vault")
    table = ".".join("`" + name.replace("`", "``") + "`" for name in names)
    connection = runner.run(mysql.connect(build_address(settings)))
    try:
        runner.run(connection.execute("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ"))
        runner.run(connection.execute("SET SESSION wait_timeout = 28800"))  # entering key shares can take long
        runner.run(connection.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY"))
        last_key = b""
        while True:
            page_clause = f"WHERE vault_key > X'{last_key.hex()}' ORDER BY vault_key LIMIT {_PAGE_ROWS}"
            select = f"SELECT vault_key, vault_value FROM {table} {page_clause}"  # noqa: S608 -- quoted
            if not (rows := runner.run(connection.query(select, timeout_seconds=_QUERY_TIMEOUT_SECONDS))):
                return
            yield from ((key, value or b"") for key, value in rows)
            last_key = rows[-1][0]
    finally:
        connection.terminate()


def _read_s3(settings: Mapping[str, Any], environ: Mapping[str, str], runner: Runner) -> RecordStream:
    try:
        require_cloud_support()
    except BadRequest as error:
        raise TakeoverFailed(f"the old storage: {error}") from error
    from strongroom_node.takeover.sources.s3 import read_s3  # noqa: PLC0415 - optional dependency

    return read_s3(settings, environ, runner)


READERS: Final[dict[str, StorageReader]] = {
    "consul": read_consul,
    "file": _read_file_storage,
    "mysql": _read_mysql,
    "postgresql": _read_postgresql,
    "s3": _read_s3,
}
