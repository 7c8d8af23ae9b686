"""`monitor`: stream the server's log."""

from typing import Final

from strongroom_client.errors import ClientError, ResponseInvalid
from strongroom_client.request import DryRun
from strongroom_client.sync_client import iter_chunks
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import Flag

LEVELS: Final = ("trace", "debug", "info", "warn", "error")
FORMATS: Final = ("standard", "json")
READ_TIMEOUT_SECONDS: Final = 86_400.0
"""Read timeout for the stream; an idle server may log nothing for a long time."""


def _stream_log(context: Context) -> int:
    level = context.flags.get_string("log-level").lower()
    log_format = context.flags.get_string("log-format").lower()
    if level not in LEVELS:
        raise UsageFailed(f"{level} is an unknown log level. Valid log levels are: [{' '.join(LEVELS)}]")
    if log_format not in FORMATS:
        raise UsageFailed(f"{log_format} is an unknown log format. Valid log formats are: [{' '.join(FORMATS)}]")
    query = {"log_level": level, "log_format": log_format}
    try:
        with context.create_client().open(
            "GET", "sys/monitor", query=query, timeout_seconds=READ_TIMEOUT_SECONDS
        ) as response:
            for line in iter_chunks(response.readline):
                context.streams.write(line.decode("utf-8", "replace"))
                context.streams.flush()
    except DryRun:
        raise
    except ResponseInvalid as error:
        raise CommandFailed(f"The log stream was interrupted: {error}") from error
    except ClientError as error:
        raise CommandFailed(f"Error starting monitor: {error}") from error
    return OK


MONITOR: Final = Command(
    "[options]",
    "Prints the server's log as it is written, until interrupted.",
    _stream_log,
    flags=(
        Flag("log-format", "Format of the log.", default="standard", choices=FORMATS),
        Flag("log-level", "Minimum log level to show.", default="info", choices=LEVELS),
    ),
)
