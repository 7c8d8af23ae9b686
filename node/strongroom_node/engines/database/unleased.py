"""Users that this mount created but that have no lease, after a snapshot restore or a forced revocation."""

from itertools import takewhile
from typing import Final

from strongroom_node.engines.database.credentials import report_open_sessions
from strongroom_node.engines.database.database import Database
from strongroom_node.engines.database.engine import DatabaseEngine
from strongroom_node.engines.database.plugins.port import UserChange, UserRemoval
from strongroom_node.engines.database.records import build_user_key, delete_user_entries
from strongroom_node.engines.database.usernames import generate_username
from strongroom_node.sdk.connections import OPERATION_REVOKE
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Text
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_warning_response, listing

USERS_MAX: Final = 10_000


async def _find_unleased_users(engine: DatabaseEngine, connection: str, database: Database) -> list[str]:
    """Return the names of users without a lease.

    An ownership mark is text, stored with a database user, that names the mount and the lease that created the user.
    In a database without marks, every user whose name has the template's fixed prefix is included. If the template
    has no fixed prefix, any name could match, so only users recorded in this mount count.
    """
    template, now = database.config.username_template, engine.system.now()
    sample_usernames = [generate_username(template, database.plugin, sample, sample, now).name for sample in "abcdefgh"]
    columns = zip(*sample_usernames, strict=False)
    name_prefix = "".join(column[0] for column in takewhile(lambda column: len(set(column)) == 1, columns))
    async with database.open_write_session() as execute:  # `execute` runs operations on one database session
        marks = await execute(
            "list", lambda session: session.list_marked_users(engine.mark_prefix, name_prefix, USERS_MAX)
        )
    lease_ids_by_user = {
        name: mark.removeprefix(engine.mark_prefix) or (recorded_lease_id or b"").decode()
        for name, mark in marks.items()
        if (recorded_lease_id := engine.view.get(build_user_key(connection, name))) is not None or mark or name_prefix
    }
    return [name for name, lease_id in lease_ids_by_user.items() if not engine.system.has_lease(lease_id)]


async def _list(engine: DatabaseEngine, request: Request) -> Response | None:
    connection = request.fields["connection"]
    after, limit = request.page
    names = sorted(
        await _find_unleased_users(engine, connection, engine.get_database(connection, include_deleted=True))
    )
    remaining_names = [name for name in names if name > after]
    return listing(remaining_names[:limit] if limit > 0 else remaining_names)


def _has_orphaned_entry(engine: DatabaseEngine, connection: str, name: str) -> bool:
    """Return whether a user has a `USERS_PREFIX` entry but no lease. The entry keeps the name reserved."""
    recorded_lease_id = engine.view.get(build_user_key(connection, name))
    return recorded_lease_id is not None and not engine.system.has_lease(recorded_lease_id.decode())


async def _remove_unleased_user(engine: DatabaseEngine, request: Request) -> Response | None:
    connection, name = request.fields["connection"], request.fields["name"]
    database = engine.get_database(connection, include_deleted=True)
    warnings = []
    if name in await _find_unleased_users(engine, connection, database):
        config = database.config
        removal = UserRemoval(
            UserChange(name),
            reassign_to=config.reassign_to,
            ends_sessions=config.end_sessions,
            mark_prefix=engine.mark_prefix,
            is_early=True,
        )
        async with database.open_write_session() as execute:
            reasons = await execute(OPERATION_REVOKE, lambda session: session.delete_users([removal]))
        warnings = report_open_sessions(engine, connection, reasons)
    elif not _has_orphaned_entry(engine, connection, name):
        raise BadRequest(f"{name} was not created by this mount, or still has a lease")
    with engine.view.transaction() as tx:
        delete_user_entries(tx, connection, [name])
    await tx.commit()
    return build_warning_response("; ".join(warnings)) if warnings else None


_CONNECTION = {"connection": Text("Name of the connection.")}

PATHS = (
    Path(
        "unleased/{connection}",
        fields={**_CONNECTION, **PAGE_FIELDS},
        list=_list,
        where=Where.ACTIVE,
        reaches=(Equivalent(Operation.READ, "config/{connection}", applies_to=Operation.LIST),),
        help="List database users that this mount created and that have no lease.",
        title="Users without a lease",
    ),
    Path(
        "unleased/{connection}/{name+}",
        fields={**_CONNECTION, "name": Text("Name of the database user.")},
        delete=_remove_unleased_user,
        reaches=(Equivalent(Operation.UPDATE, "config/{connection}", applies_to=Operation.DELETE),),
        help="Revoke a user that has no lease.",
        title="Revoke a user",
    ),
)
