"""MongoDB's statements: JSON objects that name a user's authentication database and its roles."""

from collections.abc import Sequence
from typing import Any

import msgspec

from strongroom_node.engines.database.plugins.mongodb_url import DEFAULT_DATABASE
from strongroom_node.engines.database.plugins.port import StatementRejected
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS


class RoleGrant(msgspec.Struct, frozen=True):
    """A role of the database `db`, or of the user's own database if that is empty."""

    role: str
    db: str = ""


class UserStatement(msgspec.Struct, frozen=True):
    """A creation or revocation statement."""

    db: str = ""
    roles: tuple[RoleGrant, ...] = ()

    @property
    def database(self) -> str:
        """Return the user's authentication database."""
        return self.db or DEFAULT_DATABASE

    def list_roles(self) -> list[dict[str, str]]:
        """Return the roles as `createUser` takes them."""
        return [{"role": grant.role, "db": grant.db or self.database} for grant in self.roles]


def parse_user_statement(statements: Sequence[str]) -> UserStatement:
    """Parse the first statement, as Vault does. Raises StatementRejected."""
    if not statements:
        return UserStatement()
    try:
        return msgspec.convert(_lower_keys(msgspec.json.decode(statements[0])), UserStatement)
    except JSON_ERRORS as error:
        example = '{"db": "admin", "roles": [{"role": "read", "db": "shop"}]}'
        raise StatementRejected(f"the statement must be JSON such as {example}: {str(error)[:200]}") from None


def _lower_keys(value: Any) -> Any:
    """Normalize an object as Go's decoder does, which ignores the case of keys and skips null."""
    if isinstance(value, dict):
        return {name.lower(): _lower_keys(item) for name, item in value.items() if item is not None}
    return [_lower_keys(item) for item in value] if isinstance(value, list) else value
