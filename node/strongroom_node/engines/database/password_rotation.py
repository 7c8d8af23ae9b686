"""Rotate the password of an existing user; see `sdk/rotation/passwords.py` for the order of steps."""

from collections.abc import Awaitable, Callable, Mapping, Sequence

from strongroom_node.engines.database.database import Database
from strongroom_node.engines.database.engine import DatabaseEngine
from strongroom_node.engines.database.plugins.port import PartlyApplied, StatementRejected
from strongroom_node.engines.database.statements import parse_statements
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.rotation.passwords import Account, PasswordRejected, Passwords, RotationRejected, rotate


class RotationOutcomeUnknown(BadRequest):
    """The user may have the old or the new password, so both passwords must remain stored."""


StorePasswords = Callable[[Passwords, Passwords], Awaitable[None]]


class PasswordRotation:
    """Implements `sdk.rotation.RotationTarget` for the users of one database.

    A password that the database may have is never discarded. A failed login does not show that the password is wrong:
    the user may be restricted to other hosts, or need a client certificate.
    """

    def __init__(
        self,
        engine: DatabaseEngine,
        database: Database,
        statements: Sequence[str],
        credential_config: Mapping[str, str],
        store: StorePasswords,
    ) -> None:
        """Prepare a rotation. Empty `statements` select the plugin's default; `store` writes the record."""
        self.warning = ""
        """A warning for the caller if the rotation succeeded despite a problem, otherwise empty."""
        self._store = store
        self._engine = engine
        self._database = database
        plugin = database.plugin
        self._statements = parse_statements(statements or [plugin.password_statement], plugin.dialect)
        self._credential_config = credential_config
        self._is_resumed = self._was_password_set = False
        self._rejection_reason = ""
        self._old_account = Account(username="")

    async def run(self, passwords: Passwords) -> Passwords:
        """Rotate the password, or resume a rotation. Raises BadRequest if the database rejects it."""
        self._old_account = passwords.next_account
        # A pending password that the database rejected was not set.
        if passwords.pending_password and passwords.rejection_count and self._old_account.password:
            rejected_passwords, passwords = passwords, passwords.with_pending_password("")
            await self.store(rejected_passwords, passwords)
        self._is_resumed = bool(passwords.pending_password)
        try:
            return await rotate(passwords, self, self._engine.system.now)
        except RotationRejected as error:
            raise BadRequest(f"error setting credentials: {self._rejection_reason or error}") from None

    def make_password(self) -> str:
        """Generate a password from the role's password policy, or from the connection's if the role has none."""
        return self._engine.generate_password(self._credential_config, self._database.config)

    async def store(self, before: Passwords, after: Passwords) -> None:
        """Replace the stored passwords `before` with `after`."""
        await self._store(before, after)

    async def set_password(self, username: str, password: str) -> None:
        """Change a user's password, as the connection's root user."""
        try:
            await self._run_statements(username, password)
        except (StatementRejected, PartlyApplied) as error:
            self._rejection_reason = "; ".join(error.messages)
            if isinstance(error, StatementRejected) and not self._is_resumed:
                raise PasswordRejected from None
            # Earlier statements, or an earlier attempt, may have set the password.
            old_password_works = await self._can_log_in_with_old_password()
            if old_password_works and len(self._statements) == 1:
                raise PasswordRejected from None
            if old_password_works or await self._database.find_login_error(
                Account(username=username, password=password)
            ):
                raise build_unknown_outcome_error(self._rejection_reason) from None
            self.warning = f"the password was changed, but a rotation statement failed: {self._rejection_reason}"
        self._was_password_set = True

    async def log_in(self, username: str, password: str) -> None:
        """Verify the new password. For a static role, a failure is only a warning unless the old password works."""
        if not self._was_password_set:
            raise PasswordRejected  # set the password again: with trust authentication, a login proves nothing
        is_root = username == self._database.config.username
        if not (is_root or self._database.config.verify_connection):
            return
        failure = await self._database.find_login_error(Account(username=username, password=password))
        if not failure:
            return
        if await self._can_log_in_with_old_password():
            # The statements changed another account, or a connection pooler has its own copy of the old password.
            try:
                await self._run_statements(username, self._old_account.password)
            except StatementRejected, PartlyApplied:
                raise build_unknown_outcome_error(failure) from None
            self._rejection_reason = (
                "login with the new password failed, so the old password remains in use; "
                f"check the rotation statements: {failure}"
            )
            raise PasswordRejected
        # Keep both root passwords, because the engine could not reset a lost one. The connection tries both.
        if is_root:
            raise build_unknown_outcome_error(failure)
        self.warning = f"the password was changed, but the verification login as {username} failed: {failure}"

    async def _can_log_in_with_old_password(self) -> bool:
        return bool(self._old_account.password) and not await self._database.find_login_error(self._old_account)

    async def _run_statements(self, username: str, password: str) -> None:
        rendered_statements = await self._engine.render_statements(
            self._database, self._statements, {"name": username, "password": password}
        )
        async with self._database.open_write_session() as execute:
            await self._engine.system.require_active()
            warning = await execute("rotate", lambda session: session.run(rendered_statements))
        self.warning = warning or ""


def build_unknown_outcome_error(cause: str) -> RotationOutcomeUnknown:
    """Return the error of a rotation that must keep both passwords."""
    return RotationOutcomeUnknown(
        f"error setting credentials: {cause}; the password may have changed, "
        "so both the old and the new password are stored until a retry succeeds"
    )
