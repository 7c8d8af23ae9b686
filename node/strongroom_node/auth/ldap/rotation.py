"""Rotate the password of the bind account (`binddn`) to a random one."""

from typing import Final

import msgspec

from strongroom_node.auth.ldap.engine import CONFIG, Config, LDAPEngine
from strongroom_node.auth.ldap.lookup import bind_search_account
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, DirectoryFailed
from strongroom_node.sdk.ldap.directory import Directory
from strongroom_node.sdk.ldap.entries import find_domain_accounts
from strongroom_node.sdk.ldap.passwords import change_password
from strongroom_node.sdk.ldap.results import describe_result
from strongroom_node.sdk.password_policies import generate_policy_password
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.crypto.entropy import random_base62

PASSWORD_CHARACTERS: Final = 64


async def rotate_root(engine: LDAPEngine, _request: Request) -> Response | None:
    """Change the password of `binddn` in the directory.

    The new password is stored before it is sent to the directory, and the old one is kept until a bind with the new one
    succeeds. If the rotation is interrupted, one of the two is valid, and logins try both.
    """
    if engine.is_rotating:
        raise BadRequest("another rotation is in progress")
    engine.is_rotating = True
    config = engine.get_config()
    directory = Directory(msgspec.structs.replace(config.settings, url=config.rotation_url or config.settings.url))
    try:
        await _rotate_password(engine, config, directory)
    finally:
        directory.close()
        engine.is_rotating = False
    return None


async def _rotate_password(engine: LDAPEngine, config: Config, directory: Directory) -> None:
    account = config.settings.binddn
    if not account or not config.settings.bindpass:
        raise BadRequest("auth is not using authenticated search, no root to rotate")
    new_password = random_base62(PASSWORD_CHARACTERS)
    if config.password_policy:
        new_password = generate_policy_password(engine.system, config.password_policy)

    async def set_new_password(connection: Connection) -> None:
        await connection.bind(account, current_password)
        # After a failover, the new active node may start its own rotation and would not have this password.
        await engine.system.require_active()
        await change_password(connection, config.schema, dn, new_password)

    try:
        current_password, dn = await directory.run(lambda connection: _bind_and_find_account(connection, config))
        await _store_passwords(engine, config.settings.bindpass, current_password, new_password)
        try:
            await directory.run(set_new_password, is_write=True)
        except DirectoryErrorResult:
            await _store_passwords(engine, current_password, current_password, "")
            raise
        await directory.run(lambda connection: connection.bind(account, new_password))
    except DirectoryFailed as error:
        reason = describe_result(error, new_password) if isinstance(error, DirectoryErrorResult) else error
        raise BadRequest(
            f"failed to rotate the password (if the outcome is unknown, both passwords remain stored): {reason}"
        ) from None
    await _store_passwords(engine, current_password, new_password, "")


async def _bind_and_find_account(connection: Connection, config: Config) -> tuple[str, str]:
    """Return the bind account's current password and its DN.

    The new password of an interrupted rotation is tried first. Active Directory accepts the old password for an hour
    after a change, so a successful bind with the old password would not prove that it is current.
    """
    account = config.settings.binddn
    password = await bind_search_account(connection, config, try_pending_password_first=True)
    distinguished_names = None if "=" in account else await find_domain_accounts(connection, account)
    if distinguished_names is not None and len(distinguished_names) != 1:
        raise BadRequest(f'no unique entry in the domain matches "{account}"; set binddn to the account\'s DN')
    return password, distinguished_names[0] if distinguished_names else account


async def _store_passwords(engine: LDAPEngine, expected_bindpass: str, bindpass: str, next_bindpass: str) -> None:
    """Store the current and next password. Raise BadRequest if `bindpass` was reconfigured in the meantime."""
    with engine.view.transaction() as tx:
        config = CONFIG.get(tx) or Config()
        if config.settings.bindpass != expected_bindpass:
            raise BadRequest("bindpass was modified concurrently")
        settings = msgspec.structs.replace(config.settings, bindpass=bindpass)
        CONFIG.put(tx, "", config, msgspec.structs.replace(config, settings=settings, next_bindpass=next_bindpass))
    await tx.commit()


PATHS = (
    Path(
        "config/rotate-root",
        update=rotate_root,
        allowed_during_takeover_hold=False,
        help="Rotate the password of binddn to a random one.",
        title="Rotate the bind password",
    ),
)
