"""`run -broker` and `run -aws`: start their listeners, and report their errors as the CLI does."""

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from functools import partial

from strongroom_client.session import Session
from strongroom_node.broker.aws import open_endpoint
from strongroom_node.broker.errors import BrokerFailed
from strongroom_node.broker.local import open_broker
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.launcher.supervisor import BrokerServer
from strongroom_node.cli.secret_files.reserved_names import find_effect


def list_brokers(source: str, aws_path: str, token: str) -> list[BrokerServer]:
    """List the servers for the flags that have a value. `-aws` is last, so that no placeholder replaces its key."""
    brokers: list[BrokerServer] = [partial(_serve_broker, source, token)] if source else []
    return [*brokers, partial(_serve_aws, aws_path)] if aws_path else brokers


@asynccontextmanager
async def _serve_broker(
    source: str, token: str, session: Session, warn: Callable[[str], None]
) -> AsyncIterator[dict[str, str]]:
    """Serve the broker of a file or a URL, and yield the program's variables. Raises CommandFailed."""
    try:
        async with open_broker(source, session, token, find_effect=find_effect, warn=warn) as variables:
            yield variables
    except BrokerFailed as error:
        raise CommandFailed(escape_controls(f"Cannot start the broker: {error}")) from error


@asynccontextmanager
async def _serve_aws(
    path: str, session: Session, warn: Callable[[str], None]
) -> AsyncIterator[Mapping[str, str | None]]:
    """Serve the AWS credentials of a path, and yield the program's variables. Raises CommandFailed."""
    try:
        async with open_endpoint(path, session, warn=warn) as variables:
            yield variables
    except BrokerFailed as error:
        raise CommandFailed(escape_controls(f"Cannot get AWS credentials from {path}: {error}")) from error
