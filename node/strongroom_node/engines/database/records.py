"""The stored records of a database mount."""

import hmac
from collections.abc import Iterable
from typing import Any, Final
from urllib.parse import quote

import msgspec

from strongroom_node.engines.database.plugins.port import TLSFiles
from strongroom_node.sdk.records import ROLES_MAX, Records
from strongroom_node.sdk.rotation.password_schedule import RotationTimes
from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.transaction import Transaction

SALT_BYTES: Final = 16

CREDENTIAL_TYPES: Final = ("password", "rsa_private_key", "client_certificate")
"""Vault's credential types, in the order of their numbers. The built-in plugins support only passwords."""


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A connection: the database's address, its root credentials, and the roles that may use it."""

    plugin_name: str = ""
    connection_url: str = ""
    """The URL as provided, with the password replaced by `{{password}}`."""
    root: Passwords = Passwords.for_account(Account(username=""))
    """The root user's credentials and their rotation state."""
    allowed_roles: tuple[str, ...] = ()
    password_policy: str = ""
    root_rotation_statements: tuple[str, ...] = ()
    username_template: str = ""
    verify_connection: bool = True
    tls_ca: str = ""
    tls_certificate: str = ""
    private_key: str = ""
    password_authentication: str = ""
    disable_escaping: bool = False
    max_open_connections: int = 4
    max_idle_connections: int = 0
    max_connection_lifetime: float = 0.0
    end_sessions: bool = False
    """Whether revocation terminates all of a user's sessions."""
    reassign_to: str = ""
    """The database role that takes ownership of revoked users' objects."""
    rotation_period: float = 0.0
    rotation_schedule: str = ""
    rotation_window: float = 0.0
    hide_root: bool = False
    """Whether `root-creds` refuses to return the root password."""
    tls_server_name: str = ""
    tls_skip_verify: bool = False
    replaced_password_hash: bytes = msgspec.field(name="written", default=b"")
    """Salt and digest of the last operator-provided password, set once a rotation has replaced it."""
    moved_from: tuple[str, ...] = ()
    """Former servers, as `host:port`. The operator has confirmed that their database users were migrated or deleted."""
    disable_automated_rotation: bool = False
    skip_static_role_import_rotation: bool = False
    host: str = ""
    """This field and the next four replace `connection_url` for plugins without a URL; see `address.py`."""
    port: int = 0
    tls: bool | None = False
    insecure_tls: bool = False
    ca_cert: str = ""
    written_username: str | None = None
    """The submitted `username` field, which a config read returns. Set only if `connection_url` overrides the user."""
    details: dict[str, Any] | None = None
    """The settings of an external plugin, without the root password; None for a built-in plugin."""
    external_version: str = ""
    """The `plugin_version` of an external plugin."""
    write_concern: str = ""

    @property
    def is_external(self) -> bool:
        """Return whether `plugin_name` names an external plugin in the catalog."""
        return self.details is not None

    @property
    def username(self) -> str:
        """Return the name of the root user, which creates the other users."""
        return self.root.current_account.username

    @property
    def rotation_times(self) -> RotationTimes:
        """Return the period, schedule and window of root password rotation."""
        if self.disable_automated_rotation:
            return RotationTimes()
        return RotationTimes(self.rotation_period, self.rotation_schedule, self.rotation_window)

    @property
    def passwords(self) -> Passwords:
        """Return the root user's passwords."""
        return self.root

    @property
    def tls_files(self) -> TLSFiles:
        """Return the connection's TLS settings."""
        is_unverified = bool(self.host) and (self.insecure_tls or self.tls_skip_verify)
        ca = "" if is_unverified else self.ca_cert or self.tls_ca
        return TLSFiles(
            ca, self.tls_certificate, self.private_key, self.tls_server_name, skip_verify=self.tls_skip_verify
        )

    def is_rotated_out_password(self, password: str) -> bool:
        """Return whether `password` is the last operator-provided password and a rotation has replaced it."""
        return hmac.compare_digest(
            self.replaced_password_hash, hash_with_salt(password, self.replaced_password_hash[:SALT_BYTES])
        )

    def with_rotation_step(self, root: Passwords) -> Config:
        """Return the configuration after one step of a root rotation."""
        password_hash = self.replaced_password_hash
        if not password_hash and root.current_account != self.root.current_account:
            password_hash = hash_with_salt(self.root.current_account.password, random_bytes(SALT_BYTES))
        return msgspec.structs.replace(self, root=root, replaced_password_hash=password_hash)

    def __repr__(self) -> str:
        """Omit passwords and keys."""
        return f"<Config {self.plugin_name}>"


def hash_with_salt(password: str, salt: bytes) -> bytes:
    """Return the salt followed by the password's salted digest."""
    return salt + hmac.digest(salt, password.encode(errors="replace"), "sha256")


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A role for dynamic credentials. Statements are stored as provided."""

    db_name: str = ""
    creation_statements: tuple[str, ...] = ()
    revocation_statements: tuple[str, ...] = ()
    renew_statements: tuple[str, ...] = ()
    rollback_statements: tuple[str, ...] = ()
    default_ttl: float = 0.0
    max_ttl: float = 0.0
    credential_type: str = "password"
    credential_config: dict[str, str] = {}
    reassign_to: str = ""


class StaticRole(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A role for an existing user, or two alternating users, whose password is rotated automatically."""

    db_name: str = ""
    username: str = ""
    second_username: str = ""
    rotation_period: float = 0.0
    rotation_schedule: str = ""
    rotation_window: float = 0.0
    rotation_statements: tuple[str, ...] = ()
    credential_type: str = "password"
    credential_config: dict[str, str] = {}
    passwords: Passwords = Passwords.for_account(Account(username=""))
    skip_import_rotation: bool = False

    @property
    def rotation_times(self) -> RotationTimes:
        """Return the period, schedule and window of password rotation."""
        return RotationTimes(self.rotation_period, self.rotation_schedule, self.rotation_window)

    def with_rotation_step(self, passwords: Passwords) -> StaticRole:
        """Return the role after one step of a rotation."""
        return msgspec.structs.replace(self, passwords=passwords)


CONNECTIONS_MAX: Final = 1000
"""Maximum connections per mount. Each connection in use holds a session."""

USERS_PREFIX: Final = "user/"
"""`user/<connection>/<name>` stores the lease ID of each user that exists or is being created."""

DELETED_CONFIGS: Final = Records("removed/", Config)
"""Deleted connections, retained until all their users are revoked."""


def _retain_deleted_connection(tx: Transaction, name: str, before: Config | None, after: Config | None) -> None:
    """Retain a deleted connection while it has users to revoke."""
    if after is not None:
        tx.delete(DELETED_CONFIGS.prefix + name)
    elif tx.list_page(USERS_PREFIX + name, limit=1):
        DELETED_CONFIGS.put(tx, name, None, before)


CONFIGS: Final = Records("config/", Config, on_change=_retain_deleted_connection, count_max=CONNECTIONS_MAX)
ROLES: Final = Records("role/", Role, count_max=ROLES_MAX)
STATIC_ROLES: Final = Records("static/", StaticRole, count_max=ROLES_MAX)


def build_user_key(connection: str, username: str) -> str:
    """Return the storage key of a user's lease ID. The username is percent-encoded, so it may have any characters."""
    return f"{USERS_PREFIX}{connection}/{quote(username, safe='')}"


def delete_user_entries(tx: Transaction, connection: str, usernames: Iterable[str]) -> None:
    """Delete the `USERS_PREFIX` entries of revoked users, and purge a deleted connection that has no users left."""
    for username in usernames:
        tx.delete(build_user_key(connection, username))
    if DELETED_CONFIGS.get(tx, connection) is not None and not tx.list_page(USERS_PREFIX + connection, limit=1):
        tx.delete(DELETED_CONFIGS.prefix + connection)
