"""One mount, and the databases that it is connected to."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final
from weakref import WeakValueDictionary

import msgspec

from strongroom_node.engines.database.database import Database
from strongroom_node.engines.database.plugins import registry
from strongroom_node.engines.database.plugins.port import Change
from strongroom_node.engines.database.plugins.scram import scram_verifier
from strongroom_node.engines.database.records import CONFIGS, REMOVED, Config
from strongroom_node.engines.database.statements import Statement, read
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest, NotFound, RequestError
from strongroom_node.sdk.rotation import Account, Passwords
from strongroom_node.sdk.running import Running

SENT_AS_IT_IS: Final = "password"
"""The `password_authentication` of a connection that sends passwords themselves."""


class NotConfigured(BadRequest):
    """There is no connection of that name."""


class DatabaseEngine(Engine):
    """Makes users in databases. Only on the active node it is connected to any."""

    def __init__(self, context: MountContext) -> None:
        """Nothing is connected before there is something to do."""
        super().__init__(context)
        self._databases: dict[str, tuple[Config, Database]] = {}
        self._rotating: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._running = Running()
        self._next: tuple[str, str] | None = None
        """A password by the default policy, with its verifier."""
        self._is_closed = False
        self.resting: dict[str, str] = {}
        """Static roles whose connection is not there for them any more, and the reason that the log has named."""

    @property
    def mark(self) -> str:
        """The marks of users begin so, with the id of the lease behind. Others may make users in the same database."""
        return f"strongroom {self.mount.accessor} lease "

    def config(self, name: str, *, even_removed: bool = False) -> Config:
        """A connection as it is configured. Raises NotConfigured for a name that is not."""
        config = CONFIGS.get(self.view, name)
        if config is None and even_removed:
            config = REMOVED.get(self.view, name)
        if config is None:
            self.forget(name)
            raise NotConfigured(f'1 error occurred:\n\t* failed to find entry for connection with name: "{name}"\n\n')
        return config

    def database(self, name: str, *, even_removed: bool = False) -> Database:
        """The database of a connection. Raises BadRequest for a name that is not configured."""
        config = self.config(name, even_removed=even_removed)
        known = self._databases.get(name)
        if known is None or known[0] != _of_session(config):
            self.forget(name)
            known = _of_session(config), self.connected(name, config)
            self._databases[name] = known
        known[1].config = config
        if self._is_closed:
            self.forget(name)  # it serves this request, and closes behind it
        return known[1]

    def connected(self, name: str, config: Config) -> Database:
        """A database by a configuration that need not be stored. Raises BadRequest."""
        plugin = registry.load(config.plugin_name)
        address = plugin.read_url(config.connection_url).address
        return Database(config, plugin, address, lambda: self.system.connection(name))

    # --- what requests need

    def require_policy(self, name: str) -> None:
        """Raise BadRequest unless there is a password policy of this name, or none is named."""
        try:
            if name:
                self.system.generate_password(name)
        except NotFound:
            raise BadRequest(f'password policy "{name}" does not exist') from None

    async def preload_statements(self, plugin_name: str, texts: Sequence[str]) -> None:
        """Parse statements in a thread, so that `read` finds them cached. The largest take a tenth of a second."""
        if texts:
            await self.system.run_blocking(read, texts, registry.load(plugin_name).dialect)

    def new_password(self, credential_config: Mapping[str, str], config: Config) -> str:
        """A password by the policy of a role, else by that of its connection."""
        return self.system.generate_password(credential_config.get("password_policy", "") or config.password_policy)

    def new_user_password(self, credential_config: Mapping[str, str], config: Config) -> tuple[str, str]:
        """The same for a new user, and its verifier if there is one already."""
        is_usual = not (credential_config.get("password_policy") or config.password_policy)
        if is_usual and self._next is not None:
            made, self._next = self._next, None
            return made
        return self.new_password(credential_config, config), ""

    async def takes_verifier(self, database: Database) -> bool:
        """Whether a database gets a verifier in the place of a password."""
        is_sent = database.config.password_authentication == SENT_AS_IT_IS
        return not is_sent and (await database.server()).takes_verifier

    def make_next_password(self) -> None:
        """Hash a password for the next user while nobody waits for it."""
        if self._next is None and "hashing" not in self._running and not self._is_closed:
            self._running.begin("hashing", self._hash_next())

    async def _hash_next(self) -> None:
        password = self.system.generate_password("")
        with suppress(RequestError):  # too much waits for a thread
            self._next = password, await self.system.run_blocking(scram_verifier, password)

    def rotating(self, name: str) -> asyncio.Lock:
        """The lock of one rotation: a request and a task may want the same."""
        return self._rotating.setdefault(name, asyncio.Lock())

    async def filled(
        self,
        database: Database,
        statements: Sequence[Statement],
        values: dict[str, str],
        verifier: str = "",
    ) -> Change:
        """Statements about a user with their values. Where the server stores verifiers, it gets no password.

        `verifier` is that of the password, if there is one already.
        """
        password = values.get("password", "")
        if not (password and await self.takes_verifier(database)):
            verifier = ""
        elif not verifier:
            verifier = await self.system.run_blocking(scram_verifier, password)
        texts = database.plugin.fill(statements, {**values, "username": values["name"]}, verifier)
        written = "\n".join(statement.text for statement in statements)
        commands = tuple(statement.command for statement in statements)
        return Change(values["name"], texts, written, (password, verifier), commands=commands)

    # --- ends

    def forget(self, name: str) -> None:
        """Close what is open to a database; the next change opens it again."""
        known = self._databases.pop(name, None)
        if known is not None:
            known[1].close()

    async def close(self) -> None:
        """Close everything."""
        self._is_closed = True
        for name in list(self._databases):
            self.forget(name)

    async def rest(self) -> None:
        """Close sessions that nobody has used for a while."""
        for _, database in list(self._databases.values()):
            await database.rest()


def _of_session(config: Config) -> Config:
    """What of a configuration a session depends on. A new password of its user does not end it."""
    user = Passwords(given=Account(username=config.username))
    return msgspec.structs.replace(config, root=user, allowed_roles=(), written=b"")
