"""Revoke PostgreSQL users, even if they own objects or have open sessions.

The steps commit separately, so that a later failure restores no access:

1. Disable the login, and revoke attributes, memberships and privileges.
2. Terminate the sessions that could retain access and, if possible, all those of a user that is revoked early.
3. Drop the user. A user that owns objects is renamed instead, and remains their owner without privileges.

Objects keep their owner because functions, views, rules and index expressions run with the owner's privileges. Even a
shared owner without privileges would let one revoked user's functions access the tables of all other revoked users.
"""

import asyncio
from collections.abc import Sequence
from typing import Any, Final, Protocol

import structlog

from strongroom_node.engines.database.plugins import postgresql_catalog as catalog
from strongroom_node.engines.database.plugins.port import StatementRejected, UserRemoval
from strongroom_node.engines.database.plugins.postgresql_catalog import CatalogUser
from strongroom_node.engines.database.statements import quote_sql
from strongroom_node.sdk.errors import RequestError, SystemUnreachable, Unavailable

SESSION_EXIT_TIMEOUT_SECONDS: Final = 2.0
"""How long terminated sessions get to drop their temporary objects and exit."""
POLL_INTERVAL_SECONDS: Final = 0.01
LOCK_TIMEOUTS_MAX: Final = 2
"""After this many lock timeouts, a step skips its remaining statements, to free the connection for others."""
NAME_BYTES_MAX: Final = 63
MEMBERSHIP_OPTIONS_VERSION_MIN: Final = 16
"""The first PostgreSQL version in which each membership has its own grantor and INHERIT option."""

_log = structlog.get_logger("database")


class TransactionalSession(Protocol):
    """A session that always has an open transaction, with a safe search path and a short lock timeout."""

    version: int
    """The server's major version."""

    async def query(self, text: str, *arguments: Any) -> list[Any]:
        """Return the rows of a query."""

    async def finish_transaction(self, statements: Sequence[str], end_command: str = "COMMIT") -> None:
        """Run statements, end the transaction and begin the next. An error rolls the transaction back."""


class UserRevocation:
    """Revokes a batch of users. A failure for one user does not stop the revocation of the others."""

    def __init__(self, session: TransactionalSession, removals: Sequence[UserRemoval]) -> None:
        """Prepare to revoke the users of `removals`, ignoring any custom revocation statements."""
        self._session = session
        self._removals = {removal.change.username: removal for removal in removals}
        self._open_session_reasons: dict[str, str] = {}

    async def run(self) -> dict[str, str]:
        """Lock the users out, then drop them. Raises StatementRejected or Unavailable if a user remains.

        Returns the users that still have sessions although they are revoked early, each with the reason.
        """
        error = await self._revoke(terminate_all_sessions=False)
        if error is not None and await self._terminate_sessions(await self._load_users()):
            error = await self._revoke(terminate_all_sessions=True)  # an open transaction may have blocked the drop
        if error is not None:
            raise error
        return self._open_session_reasons

    async def disconnect(self) -> tuple[dict[str, str], dict[str, str]]:
        """Disable only the users' logins, and terminate their sessions if possible.

        Returns the result of `run`, and for each user whose login was disabled, the statement that enables it again.
        """
        login_statements = {}
        try:
            users = [user for user in await self._load_users() if not user.is_connection_user]
            login_oids = {user.oid for user in users if user.can_log_in}
            await self._apply_scripts([f"ALTER ROLE {_quote_name(user)} NOLOGIN" for user in users if user.can_log_in])
            login_statements = {
                user.name: f"ALTER ROLE {_quote_name(user)} LOGIN"
                for user in await self._load_users()
                if not user.can_log_in and user.oid in login_oids
            }
            await self._try_terminate_sessions(await self._find_connected(users))
        except StatementRejected as error:  # the operator's statements need no access to the catalogs
            await self._session.finish_transaction((), "ROLLBACK")
            return dict.fromkeys(self._removals, f"cannot list sessions: {'; '.join(error.messages)}"), login_statements
        return self._open_session_reasons, login_statements

    async def _revoke(self, *, terminate_all_sessions: bool) -> RequestError | None:
        users, lockout_error = await self.lock_out(terminate_all_sessions=terminate_all_sessions)
        scripts = [
            await self._plan_owner_removal(user) if user.owns_objects else self._plan_drop(user) for user in users
        ]
        error = await self._apply_scripts(scripts)
        if error is None or lockout_error is None:
            return error
        return type(error)("; ".join(dict.fromkeys([*error.messages, *lockout_error.messages])))

    async def lock_out(self, *, terminate_all_sessions: bool = True) -> tuple[list[CatalogUser], RequestError | None]:
        """Revoke access and terminate sessions (steps 1 and 2). Return the users' new state, and the first error."""
        before = await self._load_users()
        if any(user.is_connection_user for user in before):
            raise StatementRejected("the connection's own user cannot be revoked through that connection")
        error = await self._revoke_access(before, as_grantor=False)
        users = await self._load_users()
        if not all(user.has_no_login_or_privileges for user in users):
            if error is not None:
                await self._signal_sessions(users)  # their open transactions may hold locks that block REVOKE
            error = await self._revoke_access(users, as_grantor=True)
            users = await self._load_users()
        # A session keeps the role that it chose with SET ROLE, even after its user is dropped. Users that cannot log
        # in are included, because an earlier revocation attempt may already have removed their memberships.
        oids_to_terminate = {
            user.oid for user in before if user.has_memberships or user.attribute_reset_options or not user.can_log_in
        }
        oids_to_terminate |= {user.oid for user in users if user.has_dependents or not user.has_no_login_or_privileges}
        oids_to_terminate |= {
            user.oid for user in users if terminate_all_sessions or self._removals[user.name].ends_sessions
        }
        # An open transaction keeps its cursors, and its prepared statements read new rows with the cached privileges.
        if other_oids := [user.oid for user in users if user.oid not in oids_to_terminate]:
            oids_to_terminate |= {
                oid for (oid,) in await self._session.query(catalog.USERS_IN_TRANSACTION_QUERY, other_oids)
            }
        early_users = [user for user in users if self._removals[user.name].is_early]
        if oids_to_terminate or early_users:
            await self._terminate_sessions([user for user in users if user.oid in oids_to_terminate])
            await self._try_terminate_sessions(early_users)
            users = await self._load_users()  # DROP OWNED would destroy what a session created just before it exited
        return users, error

    async def _load_users(self) -> list[CatalogUser]:
        return [CatalogUser(*row) for row in await self._session.query(catalog.USERS_QUERY, list(self._removals))]

    async def _revoke_access(self, users: Sequence[CatalogUser], *, as_grantor: bool) -> RequestError | None:
        """Disable the users' logins, and revoke their attributes, memberships and privileges (step 1).

        REVOKE removes only the grants made by the role that runs it, and a superuser acts as the object's owner. With
        `as_grantor`, each privilege is therefore also revoked as the role that granted it.
        """
        session, oids = self._session, [user.oid for user in users]
        statements = [f"ALTER ROLE {_quote_name(user)} NOLOGIN PASSWORD NULL" for user in users if user.can_log_in]
        statements += [
            f"ALTER ROLE {_quote_name(user)} {user.attribute_reset_options}"
            for user in users
            if user.attribute_reset_options
        ]
        if any(user.has_memberships for user in users):
            rows = await session.query(
                catalog.MEMBERSHIP_REVOCATIONS_QUERY, oids, session.version >= MEMBERSHIP_OPTIONS_VERSION_MIN
            )
            statements += [statement for (statement,) in rows]
        if any(user.may_have_privileges for user in users):
            for statement, grantor in await session.query(catalog.build_privileges_query(session.version), oids):
                statements.append(statement)
                if as_grantor:
                    statements.append(f"SET LOCAL ROLE {grantor}; {statement}; RESET ROLE")
        return await self._apply_scripts(statements)

    async def _apply_scripts(self, scripts: Sequence[str]) -> RequestError | None:
        """Run scripts in one transaction or, if that fails, each in its own transaction. Return the first error."""
        error = await self._try_statements(scripts) if scripts else None
        if error is None or len(scripts) == 1:
            return error
        errors: list[RequestError] = []
        for script in scripts:
            if error := await self._try_statements([script]):
                errors.append(error)
                if sum(isinstance(failure, Unavailable) for failure in errors) == LOCK_TIMEOUTS_MAX:
                    break
        return errors[0] if errors else None

    async def _try_statements(self, statements: Sequence[str], end_command: str = "COMMIT") -> RequestError | None:
        try:
            await self._session.finish_transaction(statements, end_command)
        except SystemUnreachable:
            raise
        except (StatementRejected, Unavailable) as error:
            return error
        return None

    # --- sessions

    async def _terminate_sessions(self, users: Sequence[CatalogUser]) -> bool:
        """Terminate the users' sessions and wait until they are gone. Return whether there were any."""
        loop = asyncio.get_running_loop()
        deadline, had_sessions = loop.time() + SESSION_EXIT_TIMEOUT_SECONDS, False
        while users := await self._find_connected(users):
            if had_sessions and loop.time() > deadline:
                raise Unavailable(f"a session of {users[0].name} was terminated and has not exited yet")
            had_sessions = True
            if error := await self._signal_sessions(users):
                raise type(error)(
                    f"cannot terminate a revoked user's session: {'; '.join(error.messages)}; "
                    "grant pg_signal_backend to the connection's user"
                )
            await asyncio.sleep(POLL_INTERVAL_SECONDS)
        return had_sessions

    async def _try_terminate_sessions(self, users: Sequence[CatalogUser]) -> None:
        try:
            await self._terminate_sessions(users)
        except SystemUnreachable:
            raise
        except (StatementRejected, Unavailable) as error:
            names = [user.name for user in await self._find_connected(users)]
            self._open_session_reasons |= dict.fromkeys(names, "; ".join(error.messages))

    async def _find_connected(self, users: Sequence[CatalogUser]) -> list[CatalogUser]:
        rows = await self._session.query(catalog.CONNECTED_USERS_QUERY, [user.oid for user in users]) if users else []
        connected = {oid for (oid,) in rows}
        return [user for user in users if user.oid in connected]

    async def _signal_sessions(self, users: Sequence[CatalogUser]) -> RequestError | None:
        first_error = None
        for user in users:
            terminate = f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usesysid = {user.oid}"  # noqa: S608
            # The rollback undoes the membership that `_run_as` grants, but not the termination signal.
            error = await self._try_statements(
                [terminate if user.can_be_signalled else _run_as(user, terminate)], "ROLLBACK"
            )
            first_error = first_error or error
        return first_error

    # --- dropping or renaming (step 3)

    def _plan_drop(self, user: CatalogUser) -> str:
        """Return the script that drops a user without objects. DROP OWNED removes default privileges and the like."""
        drop_role, drop_owned = f"DROP ROLE {_quote_name(user)}", f"DROP OWNED BY {_quote_name(user)}"
        if not user.has_dependents:
            return drop_role
        return f"{drop_owned if user.is_inherited_by_connection_user else _run_as(user, drop_owned)}; {drop_role}"

    async def _plan_owner_removal(self, user: CatalogUser) -> str:
        """Return the script that reassigns a user's objects, or else renames the user."""
        if new_owner := self._removals[user.name].reassign_to:
            rows = await self._session.query(catalog.NEW_OWNER_QUERY, new_owner)
            # If the new owner does not exist, continue, so that the script fails with PostgreSQL's own error.
            is_administrator, is_inherited_by_connection_user = rows[0] if rows else (False, True)
            if not is_administrator:
                return self._plan_reassignment(
                    user, quote_sql(new_owner, '"'), is_inherited_by_connection_user=is_inherited_by_connection_user
                )
            _log.warning(
                "revoked user's objects not reassigned because the new owner is an administrator",
                user=user.name,
                reassign_to=new_owner,
            )
        prefix = f"revoked-{user.oid}-"
        if user.name.startswith(prefix) or not user.has_no_login_or_privileges:
            return f"DROP ROLE {_quote_name(user)}"  # fails with an error that lists the remaining dependencies
        new_name = (prefix + user.name).encode()[:NAME_BYTES_MAX].decode(errors="ignore")
        _log.warning("revoked user owns objects and is kept without privileges", user=user.name, new_name=new_name)
        return f"ALTER ROLE {_quote_name(user)} RENAME TO " + quote_sql(new_name, '"')

    def _plan_reassignment(self, user: CatalogUser, new_owner: str, *, is_inherited_by_connection_user: bool) -> str:
        """Return the script that reassigns a user's objects and drops the user.

        REASSIGN OWNED needs both owners' privileges, so a NOINHERIT administrator must run it as the new owner.
        """
        name = _quote_name(user)
        option = " WITH INHERIT TRUE" if self._session.version >= MEMBERSHIP_OPTIONS_VERSION_MIN else ""
        if not is_inherited_by_connection_user:
            setup_sql = f"GRANT {name} TO {new_owner}{option}; SET LOCAL ROLE {new_owner}; "
        else:
            setup_sql = "" if user.is_inherited_by_connection_user else f"GRANT {name} TO CURRENT_USER{option}; "
        reassign_sql = f"REASSIGN OWNED BY {name} TO {new_owner}; DROP OWNED BY {name}"
        return f"{setup_sql}{reassign_sql}; RESET ROLE; DROP ROLE {name}"


def _quote_name(user: CatalogUser) -> str:
    return quote_sql(user.name, '"')


def _run_as(user: CatalogUser, statement: str) -> str:
    """Wrap a statement so that it runs as a user. Unlike inheritance, this works for a NOINHERIT administrator."""
    return f"GRANT {_quote_name(user)} TO CURRENT_USER; SET LOCAL ROLE {_quote_name(user)}; {statement}; RESET ROLE"
