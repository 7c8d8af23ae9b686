"""Warnings about roles that are accepted, as in Vault, but are probably mistakes."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from strongroom_node.engines.database.statements import PLACEHOLDERS, PLAIN_TEXT, Statement

UNKNOWN_PLACEHOLDERS_LISTED_MAX: Final = 4

REASSIGN_WARNING: Final = (
    "functions, views and triggers that a revoked user created will run with the privileges of reassign_to: "
    "choose a role that the users are members of; objects are never reassigned to an administrator"
)
_REASSIGN_OWNED_WARNING: Final = (
    "after REASSIGN OWNED, functions and views that the user created run with the new owner's privileges: "
    "never reassign to an administrator"
)
_ACL_SIZE_WARNING: Final = (
    "GRANT ... ON ALL TABLES adds each user to the ACL of every table, which holds about 2400 "
    "entries: grant the privileges to a group role and make the users members of that role"
)

_ON_ALL: Final = re.compile(r"\bON\s+ALL\s+\w+\s+IN\s+SCHEMA\b", re.IGNORECASE)
_TO: Final = re.compile(r"\bTO\b", re.IGNORECASE)
_FILE_NAME: Final = re.compile(r"\s*+[\w./~-]++\s*+")


def is_schema_wide_grant(statement: str) -> bool:
    """Return whether a statement grants privileges on all tables, or other objects, of a schema."""
    on_all_match = _ON_ALL.search(statement)
    return on_all_match is not None and _TO.search(statement, on_all_match.end()) is not None


def list_statement_warnings(field: str, statements: Sequence[Statement]) -> Iterator[str]:
    """Yield warnings about the statements of one field."""
    names = {placeholder.name for statement in statements for placeholder in statement.placeholders}
    if unknown := sorted(names.difference(PLACEHOLDERS))[:UNKNOWN_PLACEHOLDERS_LISTED_MAX]:
        yield (
            f"{field} has the unknown placeholder {_format_placeholders(unknown)}: "
            f"only {_format_placeholders(PLACEHOLDERS)} are replaced"
        )
    elif statements and statements[0].dialect is PLAIN_TEXT:
        return  # the other warnings are about SQL
    elif len(statements) == 1 and not names and _FILE_NAME.fullmatch(statements[0].text):
        yield f"{field} looks like a file name, not SQL: write {field}=@FILE to send the file's content"
    elif statements and field == "creation_statements" and names.isdisjoint({"name", "username"}):
        yield f"{field} has no {{{{name}}}} outside comments, so it does not create the user"
    elif statements and field.endswith("rotation_statements") and "password" not in names:
        yield f"{field} has no {{{{password}}}} outside comments, so it does not set the password"
    if field == "creation_statements" and any(is_schema_wide_grant(statement.text) for statement in statements):
        yield _ACL_SIZE_WARNING
    if any(statement.command.startswith("REASSIGN OWNED ") for statement in statements):
        yield _REASSIGN_OWNED_WARNING


def _format_placeholders(names: Sequence[str]) -> str:
    return ", ".join(f"{{{{{name}}}}}" for name in names)
