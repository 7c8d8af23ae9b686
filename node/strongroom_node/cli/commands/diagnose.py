"""`operator diagnose`: load the configuration as a server would, and check for problems."""

import os
from typing import Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import show_progress_if_slow
lazy from strongroom_node.server.diagnosis import CHECKS, diagnose
lazy from strongroom_node.server.diagnosis.finding import Finding

EXIT_FAILURES: Final = 1
EXIT_WARNINGS: Final = 2
EXIT_NO_CONFIG: Final = 3


def _run_diagnose(context: Context) -> int:
    paths = context.flags.get_list("config")
    if not paths:
        raise CommandFailed("Must specify a configuration file using -config.", EXIT_NO_CONFIG)
    skipped_checks = context.flags.get_list("skip")
    for name in skipped_checks:
        if name not in CHECKS and name != "initialize":
            context.streams.print_stderr(f'Ignoring unknown check "{name}". Valid checks: {", ".join(CHECKS)}')
    with show_progress_if_slow(context.streams.stderr, "Running the checks"):
        findings = diagnose(paths, os.environ, skipped_checks)
    if context.format != "table":
        print_value(context, [{name: getattr(finding, name) for name in finding.__slots__} for finding in findings])
    else:
        _print_findings(context, findings)
    statuses = {finding.status for finding in findings}
    return EXIT_FAILURES if "failure" in statuses else EXIT_WARNINGS if "warning" in statuses else OK


def _print_findings(context: Context, findings: list[Finding]) -> None:
    for finding in findings:
        component = finding.about
        context.streams.print_line(f"[ {finding.status:^7} ] {component}: {finding.text}")
        if suggested_fix := finding.repair:
            context.streams.print_line(f"              {suggested_fix}")


DIAGNOSE: Final = Command(
    "-config=PATH",
    """Reads a server's configuration and checks for problems that would prevent it from starting or
operating correctly: addresses, certificates, directories, limits and the seal. Each finding suggests
a fix. Run the command as the OS user that runs the server.

    $ vault operator diagnose -config=/etc/vault/vault.hcl

Exit codes: 0 no problems, 1 errors, 2 warnings only, 3 no configuration given. An "info" line
names a limitation, and does not change the exit code.""",
    _run_diagnose,
    flags=(
        FORMAT,
        Flag(
            "config",
            "A configuration file or directory. May be repeated.",
            kind="strings",
            variable="CONFIG_PATH",
            completion="files",
        ),
        Flag("debug", "Accepted for compatibility; all results are always shown.", kind="bool"),
        Flag(
            "skip",
            "A check to skip, by its displayed name: machine, storage, seal and so on. May be repeated.",
            kind="strings",
        ),
    ),
    uses_api_client=False,
)
