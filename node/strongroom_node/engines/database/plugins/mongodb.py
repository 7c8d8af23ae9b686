"""The MongoDB plugin. Its driver is installed with the extra `mongodb`, and imported at the first login."""

from collections.abc import Sequence
from importlib.util import find_spec
from typing import Final

from strongroom_client.common.extras import format_install_hint
from strongroom_node.engines.database.plugins.mongodb_statements import parse_user_statement
from strongroom_node.engines.database.plugins.mongodb_url import parse_mongodb_url
from strongroom_node.engines.database.plugins.port import (
    CHANGE_TIMEOUT_SECONDS,
    DatabaseAddress,
    DatabasePlugin,
    DatabaseSession,
    TLSFiles,
    UserChange,
)
from strongroom_node.engines.database.statements import PLACEHOLDERS, PLAIN_TEXT, Statement
from strongroom_node.sdk.errors import SystemRejected

_LITERAL_PLACEHOLDERS: Final = {name: f"{{{{{name}}}}}" for name in PLACEHOLDERS}


class MongoDB:
    """See `port.DatabasePlugin` and `port.PluginWithUserDatabases`."""

    dialect = PLAIN_TEXT
    username_max = 1024  # maximum length in bytes; MongoDB has no limit of its own
    statement_seconds = CHANGE_TIMEOUT_SECONDS  # the timeout of one statement
    username_template = (
        '{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 15) (.RoleName | truncate 15) (random 20) (unix_time)'
        ' | replace "." "-" | truncate 100 }}'
    )
    creation_statement = ""
    renew_statement = ""
    password_statement = "{}"
    unused_statements = ("renew_statements", "rollback_statements")
    parse_url = staticmethod(parse_mongodb_url)

    def can_share_session(self, change: UserChange) -> bool:  # noqa: ARG002
        """Return True, because no MongoDB statement changes the session's state."""
        return True

    def fill(self, statements: Sequence[Statement], values: dict[str, str], verifier: str) -> tuple[str, ...]:  # noqa: ARG002
        """Return the statements as written. As in Vault, they have no placeholders."""
        return tuple(statement.fill(_LITERAL_PLACEHOLDERS) for statement in statements)

    def select_user_database(self, statements: Sequence[Statement]) -> str:
        """Return the database in which creation statements create a user."""
        return parse_user_statement(self.fill(statements, {}, "")).database

    async def connect(self, address: DatabaseAddress, username: str, password: str, tls: TLSFiles) -> DatabaseSession:
        """Connect and log in."""
        if find_spec("pymongo") is None:
            raise SystemRejected(f"the MongoDB driver is missing: on every node, {format_install_hint('mongodb')}")
        from strongroom_node.engines.database.plugins.mongodb_session import open_session  # noqa: PLC0415 - optional

        return await open_session(address, username, password, tls)


PLUGIN: Final[DatabasePlugin] = MongoDB()
