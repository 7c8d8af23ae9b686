"""`operator import`: copy data and configuration from Vault or OpenBao."""

import asyncio
import os
import signal
import time
from contextlib import AsyncExitStack
from typing import Final

from strongroom_client.common.durations import SECOND
from strongroom_client.common.files import write_atomically
from strongroom_client.common.paths import is_file
from strongroom_client.decoding import decode_document
from strongroom_client.errors import ClientError
from strongroom_client.response import Body
from strongroom_client.settings import Settings
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.http_flags import build_client_settings
from strongroom_node.cli.importer.job import ImportJob
from strongroom_node.cli.importer.report import format_report, format_summary
from strongroom_node.cli.importer.rounds import Mode
from strongroom_node.cli.importer.servers import ImportFailed, ReadOnlyServer, TargetServer
from strongroom_node.cli.output import format_json, print_value
from strongroom_node.cli.progress import ProgressLine
from strongroom_node.cli.streams import read_file

EXIT_FAILED: Final = 1
EXIT_PENDING: Final = 2

_SOURCE_SECTION: Final = "Source Options"
_STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)

HELP: Final = """Copies mounts, policies, auth methods, roles, users, identities, exportable
transit keys, and KV secrets with their history from Vault or OpenBao (the
source) to this server (the target). The source is only read. Without -yes,
the command prints its plan:

    $ vault operator import -from=https://old:8200 -from-token-file=old.token
    $ vault operator import -from=https://old:8200 -from-token-file=old.token -yes

Run it again to resume after an interruption, or to copy what has changed or
was deleted since. Whatever was changed on the target is listed and never
overwritten. At the end, both servers are compared, including the values. The
report lists what cannot be imported, and contains no values.

With -follow, the command keeps copying changes. Ctrl-C or SIGTERM then starts
a final round and the comparison.

The VAULT_* variables and the HTTP options apply only to the target.

The exit code is:

  - 0 - everything that can be imported is equal, or changed only on the target
  - 1 - there are conflicts or errors, or the import could not run
  - 2 - changes are pending: add -yes, or the source is still changing"""


def _run_import(context: Context) -> int:
    _check_flags(context)
    try:
        report = asyncio.run(_connect_and_import(context))
        text = format_report(report) if context.format == "table" else format_json(report)
        write_atomically(context.flags.get_string("report"), f"{text}\n".encode(errors="backslashreplace"), 0o600)
    except (ImportFailed, ClientError, OSError) as error:
        raise CommandFailed(f"Error importing: {error}", EXIT_FAILED) from error
    if context.format == "table":
        context.streams.print_line(f"{format_summary(report)}\n\n{_format_conclusion(context, report)}")
    else:
        print_value(context, report)
    return EXIT_FAILED if report["problems"] else EXIT_PENDING if report["pending"] else OK


def _check_flags(context: Context) -> None:
    flags = context.flags
    for name in ("from", "from-token-file", "state", "report"):
        if not flags.get_string(name):
            raise UsageFailed(f"-{name} is required")
    for name in ("output-curl-string", "output-policy", "wrap-ttl"):
        if flags.is_set(name):
            raise UsageFailed(f"-{name} does not apply to an import, which sends many requests")
    if flags.get_bool("follow") and not flags.get_bool("yes"):
        raise UsageFailed("-follow requires -yes; omit both to see the plan")
    if flags.is_provided("interval") and not (flags.get_bool("follow") and flags.get_int("interval") > 0):
        raise UsageFailed("-interval requires -follow, and must be positive")
    paths = [os.path.realpath(flags.get_string(name)) for name in ("state", "report", "from-token-file")]
    if len(set(paths)) < len(paths):
        raise UsageFailed("-state, -report and -from-token-file must be three different files")
    if not os.access(os.path.dirname(paths[1]), os.W_OK):  # noqa: PTH120 -- the CLI avoids pathlib
        raise UsageFailed(f"Cannot write the report {paths[1]}; choose another file with -report")


def _read_source_token(context: Context) -> str:
    """Read the token. An error does not repeat the flag's value, which may be a token given by mistake."""
    path = context.flags.get_string("from-token-file")
    try:
        content = context.streams.read_bytes() if path == "-" else read_file(path)
        token = decode_document(content, "the token file").strip()
    except OSError, ValueError, CommandFailed:
        raise ImportFailed("-from-token-file does not name a readable text file") from None
    if not token or not (token.isascii() and token.isprintable()) or " " in token:
        raise ImportFailed("the file in -from-token-file must contain the source's token and nothing else")
    return token


def _build_source_settings(context: Context, target: Settings) -> Settings:
    """Build the source's client settings from the `-from-*` flags; only the timeout is taken from `target`.

    The target's headers and client certificate are credentials, which must not be sent to the source.
    """
    flags = context.flags
    return Settings(
        address=flags.get_string("from").strip(),
        namespace=flags.get_string("from-namespace"),
        ca_cert=flags.get_string("from-ca-cert"),
        ca_path=flags.get_string("from-ca-path"),
        client_cert=flags.get_string("from-client-cert"),
        client_key=flags.get_string("from-client-key"),
        tls_server_name=flags.get_string("from-tls-server-name"),
        skip_verify=flags.get_bool("from-tls-skip-verify"),
        timeout_seconds=target.timeout_seconds,
    )


async def _connect_and_import(context: Context) -> Body:
    settings = build_client_settings(context.flags, context.environment)
    async with AsyncExitStack() as stack:
        source = ReadOnlyServer("source", _build_source_settings(context, settings), _read_source_token(context))
        stack.push_async_callback(source.close)
        target = TargetServer("target", settings, context.resolve_token())
        stack.push_async_callback(target.close)
        progress = stack.enter_context(ProgressLine(context.streams.stderr))
        progress.show_elapsed_time("Connecting")
        job = await ImportJob.connect(source, target, context.flags.get_string("state"))
        if not context.flags.get_bool("yes"):
            job.state.load()
            return await job.compare(Mode.PLAN, progress)
        job.state.open_for_writing()
        stack.callback(job.state.close)
        if context.flags.get_bool("follow"):
            await _follow_source(context, job, source, progress)
        progress.start_step(1, 2)
        await job.copy(progress)
        progress.start_step(2, 2)
        return await job.compare(Mode.COMPARE, progress)


async def _follow_source(context: Context, job: ImportJob, source: ReadOnlyServer, progress: ProgressLine) -> None:
    loop = asyncio.get_running_loop()
    stop = asyncio.Event()

    def log(message: str) -> None:
        progress.clear()
        context.streams.print_stderr(f"{time.strftime('%H:%M:%S')} {message}")

    def request_stop() -> None:
        for signal_number in _STOP_SIGNALS:
            loop.remove_signal_handler(signal_number)
        log("running a final round and comparing both servers; interrupt again to stop now")
        stop.set()

    def refresh_token() -> None:
        if is_file(context.flags.get_string("from-token-file"), on_error=False):  # a pipe can be read only once
            source.token = _read_source_token(context)

    for signal_number in _STOP_SIGNALS:
        loop.add_signal_handler(signal_number, request_stop)
    await job.follow(stop, context.flags.get_int("interval") / SECOND, progress, log=log, refresh_token=refresh_token)


def _format_conclusion(context: Context, report: Body) -> str:
    if not context.flags.get_bool("yes"):
        conclusion = "Nothing was changed." + (" To import, add -yes." if report["pending"] else "")
    elif report["problems"]:
        conclusion = "Compared both servers: there are problems. Resolve them, and run the command again."
    elif report["pending"]:
        conclusion = "Compared both servers: the source has changed since the last round. Run the command again."
    else:
        conclusion = "Compared both servers: they match, except as listed."
    return f"{conclusion} Full report: {context.flags.get_string('report')}"


IMPORT: Final = Command(
    "[options]",
    HELP,
    _run_import,
    flags=(
        FORMAT,
        Flag("follow", "Keep copying changes until interrupted. Needs -yes.", kind="bool"),
        Flag("interval", "Time between the rounds of -follow.", kind="duration", default="30s"),
        Flag("report", "The file for the full report.", default="import.report"),
        Flag("state", "The file that records what was copied. Keep it until the cutover.", default="import.state"),
        Flag("yes", "Import instead of only printing the plan.", kind="bool"),
        Flag("from", "The source's address. Redirects are not followed.", section=_SOURCE_SECTION),
        Flag("from-ca-cert", "A PEM file with the CA certificate used to verify the source.", section=_SOURCE_SECTION),
        Flag("from-ca-path", "A directory of PEM files with CA certificates for the source.", section=_SOURCE_SECTION),
        Flag("from-client-cert", "A PEM file with a client certificate for the source.", section=_SOURCE_SECTION),
        Flag("from-client-key", "A PEM file with that certificate's private key.", section=_SOURCE_SECTION),
        Flag("from-namespace", "The source's namespace to import.", section=_SOURCE_SECTION),
        Flag("from-tls-server-name", "The name to expect in the source's certificate.", section=_SOURCE_SECTION),
        Flag(
            "from-tls-skip-verify",
            "Disable verification of the source's TLS certificate. This is insecure.",
            kind="bool",
            section=_SOURCE_SECTION,
        ),
        Flag(
            "from-token-file",
            'A file with the source\'s token, or "-" for standard input. -follow reads it before each round.',
            section=_SOURCE_SECTION,
        ),
    ),
)
