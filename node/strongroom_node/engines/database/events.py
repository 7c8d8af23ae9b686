"""The events of the database engine, with Vault's types and metadata."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.errors import RequestError
from strongroom_storage.errors import StorageError
from strongroom_storage.transaction import Transaction

_PATH_PREFIXES: Final = {
    "config-delete": "config/",
    "config-write": "config/",
    "creds-create": "creds/",
    "creds-create-fail": "creds/",
    "reload": "reload/",
    "reset": "reset/",
    "role-create": "roles/",
    "role-delete": "roles/",
    "role-update": "roles/",
    "rotate-root": "rotate-root/",
    "rotate-root-fail": "rotate-root/",
    "rotate": "rotate-role/",
    "rotate-fail": "rotate-role/",
    "static-creds-create": "static-creds/",
    "static-creds-create-fail": "static-creds/",
    "static-role-create": "static-roles/",
    "static-role-delete": "static-roles/",
    "static-role-update": "static-roles/",
}
"""The prefix of an event's `path`, by operation. The name of the connection, role or plugin follows the prefix."""


def emit_events(engine: Engine, tx: Transaction, name: str, *operations: str) -> None:
    """Add an event for each operation on a connection or role to the transaction that stores the change."""
    for operation in operations:
        engine.system.events.emit(tx, f"database/{operation}", _build_metadata(operation, name, is_modified=True))


async def send_events_outside_transaction(engine: Engine, name: str, *operations: str) -> None:
    """Send events outside a transaction. A failure is ignored, because the operation's own result matters more."""
    with suppress(StorageError):
        for operation in operations:
            await engine.system.events.send(
                f"database/{operation}", _build_metadata(operation, name, is_modified=False)
            )


@asynccontextmanager
async def send_events_on_failure(engine: Engine, name: str, *operations: str) -> AsyncIterator[None]:
    """Send an event for each of `operations` if the block raises a RequestError, and re-raise the error."""
    try:
        yield
    except RequestError:
        await send_events_outside_transaction(engine, name, *operations)
        raise


def _build_metadata(operation: str, name: str, *, is_modified: bool) -> dict[str, str]:
    return {
        "modified": str(is_modified).lower(),
        "operation": operation,
        "path": _PATH_PREFIXES[operation] + name,
        "plugin_name" if operation == "reload" else "name": name,
    }
