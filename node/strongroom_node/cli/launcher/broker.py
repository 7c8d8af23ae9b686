"""`run -broker`: start the credential broker, and report its errors as the CLI does."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from strongroom_client.session import Session
from strongroom_node.broker.errors import BrokerFailed
from strongroom_node.broker.local import open_broker
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.secret_files.reserved_names import find_effect


@asynccontextmanager
async def serve_broker(
    source: str, token: str, session: Session, warn: Callable[[str], None]
) -> AsyncIterator[dict[str, str]]:
    """Serve the broker of a file or a URL, and yield the program's variables. Raises CommandFailed."""
    try:
        async with open_broker(source, session, token, find_effect=find_effect, warn=warn) as variables:
            yield variables
    except BrokerFailed as error:
        raise CommandFailed(escape_controls(f"Cannot start the broker: {error}")) from error
