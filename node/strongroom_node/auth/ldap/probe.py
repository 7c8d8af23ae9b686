"""Check that the directory is reachable, and accepts the search account."""

from contextlib import closing
from functools import partial

from strongroom_node.auth.ldap.engine import Config, LDAPEngine
from strongroom_node.auth.ldap.lookup import bind_search_account
from strongroom_node.sdk.connections import Probe
from strongroom_node.sdk.errors import LoginSystemFailed, SystemRejected
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, DirectoryFailed
from strongroom_node.sdk.ldap.directory import Directory
from strongroom_node.sdk.ldap.failures import is_transient, translate_transient_error


def create_probe(engine: LDAPEngine) -> Probe | None:
    """Return the probe of the configured directory, or None without a configuration."""
    config = engine.get_config()
    return None if config == Config() else partial(_probe_directory, config)


async def _probe_directory(config: Config) -> None:
    async def bind(connection: Connection) -> None:
        try:
            await bind_search_account(connection, config)
        except LoginSystemFailed:
            raise SystemRejected("the directory rejects the search account: check binddn and bindpass") from None
        except DirectoryErrorResult as error:  # a directory may reject anonymous binds, and still accept its users
            if is_transient(error):
                raise

    with closing(Directory(config.settings)) as directory:  # logins may occupy every connection of the mount's pool
        try:
            await directory.run(bind)
        except DirectoryFailed as error:
            raise translate_transient_error(error, str(error)) from None
