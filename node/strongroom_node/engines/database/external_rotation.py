"""Rotate a password or an RSA key through an external plugin; see `sdk/rotation/passwords.py` for the steps."""

from collections.abc import Sequence

from strongroom_node.engines.database.engine import DatabaseEngine
from strongroom_node.engines.database.external import messages
from strongroom_node.engines.database.external.client import PluginRejected
from strongroom_node.engines.database.external.credential_types import derive_public_key, generate_private_key
from strongroom_node.engines.database.password_rotation import StorePasswords, build_unknown_outcome_error
from strongroom_node.engines.database.records import CREDENTIAL_TYPES, StaticRole
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.protobuf_messages import Empty
from strongroom_node.sdk.rotation.passwords import PasswordRejected, Passwords, RotationRejected, rotate


class _PluginRotation:
    """Implements `RotationTarget` for the user of a static role.

    The plugin protocol has no call to test that user's login, so a resumed rotation sets the pending credential again.
    A credential that the plugin rejects is discarded even if the database may have it, because the retry overwrites it
    as the root user.
    """

    def __init__(
        self,
        engine: DatabaseEngine,
        connection_name: str,
        statements: Sequence[str],
        credential_type: str,
        credential: str,
        store: StorePasswords,
    ) -> None:
        self._engine = engine
        self._connection_name = connection_name
        self._statements = messages.Statements(list(statements))
        self._credential_type = credential_type
        self._credential = credential
        self._store_passwords = store
        self._was_password_set = False
        self._rejection_reason = ""

    async def run(self, passwords: Passwords) -> None:
        try:
            await rotate(passwords, self, self._engine.system.now)
        except RotationRejected as error:
            raise BadRequest(f"error setting credentials: {self._rejection_reason or error}") from None

    def make_password(self) -> str:
        return self._credential

    async def store(self, before: Passwords, after: Passwords) -> None:
        await self._store_passwords(before, after)

    async def set_password(self, username: str, password: str) -> None:
        request = messages.UpdateUser(username, credential_type=CREDENTIAL_TYPES.index(self._credential_type))
        if self._credential_type == "password":
            request.password = messages.CredentialChange(password, self._statements)
        else:
            request.public_key = messages.CredentialChange(derive_public_key(password), self._statements)
        await self._engine.system.require_active()
        database = self._engine.get_external_database(self._connection_name)
        try:
            await database.call("rotate", "UpdateUser", request, Empty, [password])
        except PluginRejected as error:
            self._rejection_reason = "; ".join(error.messages)
            raise PasswordRejected from None
        self._was_password_set = True

    async def log_in(self, username: str, password: str) -> None:  # noqa: ARG002  -- plugins cannot test this login
        if not self._was_password_set:
            raise PasswordRejected


class _RootRotation(_PluginRotation):
    """Rotates the root password.

    The engine cannot reset a lost root password, so test logins decide whether the old or the new one is discarded.
    """

    async def set_password(self, username: str, password: str) -> None:
        try:
            await super().set_password(username, password)
        except PasswordRejected:
            old_password_works, new_password_works = await self._try_logins(password)
            if old_password_works and not new_password_works:
                raise
            if old_password_works or not new_password_works:
                raise build_unknown_outcome_error(self._rejection_reason) from None
            self._was_password_set = True

    async def log_in(self, username: str, password: str) -> None:  # noqa: ARG002  -- always the root user
        old_password_works, new_password_works = await self._try_logins(password)
        # A plugin that does not verify logins accepts both passwords, so a login alone does not prove the change.
        if new_password_works and (self._was_password_set or not old_password_works):
            return
        if not self._was_password_set:
            raise PasswordRejected
        raise build_unknown_outcome_error("login with the new password failed; check root_rotation_statements")

    async def _try_logins(self, new_password: str) -> tuple[bool, bool]:
        """Return whether the old password logs in, and whether the new one does."""
        return await self._can_log_in(None), await self._can_log_in(new_password)

    async def _can_log_in(self, password: str | None) -> bool:
        try:
            await self._engine.get_external_database(self._connection_name).initialize_temporary_instance(
                verify=True, password=password
            )
        except PluginRejected:
            return False
        return True


async def rotate_static_role(engine: DatabaseEngine, role: StaticRole, store: StorePasswords) -> None:
    """Rotate a role's password or RSA key. A private key is stored in the password field of the role's record."""
    config = engine.get_config(role.db_name)
    if role.credential_type == "password":
        credential = engine.generate_password(role.credential_config, config)
    else:
        credential = await engine.system.run_long(generate_private_key, role.credential_config)
    rotation = _PluginRotation(engine, role.db_name, role.rotation_statements, role.credential_type, credential, store)
    await rotation.run(role.passwords)


async def rotate_root(engine: DatabaseEngine, name: str, store: StorePasswords) -> None:
    """Rotate the password of a connection's root user."""
    config = engine.get_config(name)
    if not config.root.current_account.password:
        raise BadRequest("unable to rotate root credentials: no password in configuration")
    password = engine.generate_password({}, config)
    await _RootRotation(engine, name, config.root_rotation_statements, "password", password, store).run(config.root)
