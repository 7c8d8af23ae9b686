"""A restore leaves connections and static roles as they are, because only they have the current passwords.

A deleted one returns, unless it would rotate the password of a user that a later record manages.
"""

from contextlib import suppress
from typing import Final

from strongroom_node.engines.database import root
from strongroom_node.engines.database.address import parse_address
from strongroom_node.engines.database.records import (
    CONFIGS,
    DELETED_CONFIGS,
    ROLES,
    STATIC_ROLES,
    USERS_PREFIX,
    Config,
    StaticRole,
)
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.restore.merges import keep_current_records
from strongroom_node.sdk.restore.rules import RestoreRules, put_deleted_record
from strongroom_node.sdk.restore.states import Outcome, RestoreStates
from strongroom_storage.view import StorageView

type _Users = set[tuple[str, str]]
"""Pairs of a server and a username. The connection's name stands for a server whose address is unknown."""


def _list_users(connection: str, config: Config | None, *usernames: str) -> _Users:
    servers = [connection]
    if config is not None and not config.is_external:
        with suppress(BadRequest):  # its plugin is not installed
            servers = [f"{host}:{port}" for host, port in parse_address(config).address.hosts]
    return {(server, username) for server in servers for username in usernames if username}


def _list_role_users(view: StorageView, role: StaticRole) -> _Users:
    return _list_users(role.db_name, CONFIGS.get(view, role.db_name), role.username, role.second_username)


async def _list_managed_users(view: StorageView) -> set[tuple[str, tuple[str, str]]]:
    """Return the storage key of each connection and static role, paired with each of its users."""
    pairs: set[tuple[str, tuple[str, str]]] = set()
    async for name, config in iter_time_sliced((await CONFIGS.load_all(view)).items()):
        pairs.update((CONFIGS.prefix + name, user) for user in _list_users(name, config, config.username))
    async for name, role in iter_time_sliced((await STATIC_ROLES.load_all(view)).items()):
        pairs.update((STATIC_ROLES.prefix + name, user) for user in _list_role_users(view, role))
    return pairs


async def _merge_connections_and_static_roles(states: RestoreStates) -> None:
    view = states.restored
    has_deletions = await states.list_deleted(CONFIGS.prefix) or await states.list_deleted(STATIC_ROLES.prefix)
    earlier_pairs = await _list_managed_users(view) if has_deletions else set()
    configs = await keep_current_records(states, "config/", CONFIGS)
    roles = await keep_current_records(states, "static-roles/", STATIC_ROLES)

    async def list_later_users() -> _Users:
        return {user for _, user in await _list_managed_users(view) - earlier_pairs} if has_deletions else set()

    later_users = await list_later_users()
    async for name, snapshot_config in iter_time_sliced(configs.items()):
        config = DELETED_CONFIGS.get(view, name) or snapshot_config  # the retained one has the later password
        if any(config.rotation_times) and later_users & _list_users(name, config, config.username):
            states.report(Outcome.STILL_DELETED, f"config/{name}")
        else:
            put_deleted_record(states, "config/", CONFIGS, name, config)
    if configs:
        later_users = await list_later_users()  # the server of a later role may be known only now
    await _delete_namesakes_of_static_roles(states)
    async for name, role in iter_time_sliced(roles.items()):
        if ROLES.get(view, name) is not None or later_users & _list_role_users(view, role):
            states.report(Outcome.STILL_DELETED, f"static-roles/{name}")
        else:
            put_deleted_record(states, "static-roles/", STATIC_ROLES, name, role)


async def _delete_namesakes_of_static_roles(states: RestoreStates) -> None:
    """Leave a dynamic role deleted if a static role has its name now. Neither could be written otherwise."""
    async for name in iter_time_sliced(await states.list_deleted(ROLES.prefix)):
        if STATIC_ROLES.get(states.restored, name) is not None:
            await states.copy(ROLES.prefix + name)
            states.report(Outcome.STILL_DELETED, f"roles/{name}")


RESTORE_RULES: Final = RestoreRules(
    roles={"roles/": ROLES},
    leased=(USERS_PREFIX, DELETED_CONFIGS.prefix),
    cancelable_tasks={root.SCHEDULER.task: CONFIGS},
    merged=(CONFIGS.prefix, STATIC_ROLES.prefix),
    merge=_merge_connections_and_static_roles,
)
