"""The storages of a stopped Vault or OpenBao, as their `storage` stanza describes them."""

import os
from asyncio import Runner
from collections.abc import Callable, Generator, Mapping
from pathlib import Path
from typing import Any, Final

from strongroom_cluster.mysql import connection as mysql
from strongroom_cluster.postgresql import connection as postgresql
from strongroom_cluster.postgresql.address import parse_connection_url
from strongroom_node.storages.mysql import build_address
from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.fields import JSONFields

Records = Generator[tuple[bytes, bytes], None, None]
StorageReader = Callable[[Mapping[str, Any], Mapping[str, str], Runner], Records]
"""Takes the stanza's settings and the environment."""

_PAGE_ROWS: Final = 64
"""At 1 MiB for a large value, a page stays within the memory limit."""

_QUERY_TIMEOUT_SECONDS: Final = 300.0


def _read_file(settings: Mapping[str, Any], _environ: Mapping[str, str], _runner: Runner) -> Records:
    """Read the key `a/b` from the file `a/_b`."""
    if not settings.get("path"):
        raise TakeoverFailed('the old storage "file" has no path')
    pending = [(Path(settings["path"]), b"")]
    while pending:
        directory, prefix = pending.pop()
        children = []
        with os.scandir(directory) as entries:
            for entry in entries:
                name = os.fsencode(entry.name)
                if entry.is_dir() and (prefix or name != b"lost+found"):
                    children.append((Path(entry.path), prefix + name + b"/"))
                elif name.startswith(b"_"):
                    try:
                        yield prefix + name[1:], JSONFields.decode(Path(entry.path).read_bytes()).data("Value")
                    except FormatInvalid as error:
                        raise TakeoverFailed(f"the source is damaged: {entry.path}: {error}") from error
        pending += sorted(children, key=lambda child: child[1] == b"core/")


def _read_postgresql(settings: Mapping[str, Any], _environ: Mapping[str, str], runner: Runner) -> Records:
    address = parse_connection_url(settings.get("connection_url", ""))
    connection = runner.run(postgresql.connect(address, address.servers[0], "strongroom takeover"))

    def query(statement: str) -> Any:
        return runner.run(connection.query(statement, seconds=_QUERY_TIMEOUT_SECONDS))

    try:
        query("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
        query("SET LOCAL idle_in_transaction_session_timeout = 0")  # the key holders may take their time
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


def _read_mysql(settings: Mapping[str, Any], _environ: Mapping[str, str], runner: Runner) -> Records:
    names = (settings.get("database") or "vault", settings.get("table") or "vault")
    table = ".".join("`" + name.replace("`", "``") + "`" for name in names)
    connection = runner.run(mysql.connect(build_address(settings)))
    try:
        runner.run(connection.execute("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ"))
        runner.run(connection.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY"))
        after = b""
        while True:
            page = f"WHERE vault_key > X'{after.hex()}' ORDER BY vault_key LIMIT {_PAGE_ROWS}"
            select = f"SELECT vault_key, vault_value FROM {table} {page}"  # noqa: S608 -- quoted
            if not (rows := runner.run(connection.query(select, seconds=_QUERY_TIMEOUT_SECONDS))):
                return
            yield from ((key, value or b"") for key, value in rows)
            after = rows[-1][0]
    finally:
        connection.terminate()


READERS: Final[dict[str, StorageReader]] = {"file": _read_file, "mysql": _read_mysql, "postgresql": _read_postgresql}
