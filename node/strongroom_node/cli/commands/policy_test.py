"""`policy test`."""

import os
import time
from collections.abc import Iterator
from typing import Final

from strongroom_client.common.paths import is_directory
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.commands.policy_explain import read_text
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed
from strongroom_node.cli.flags import FORMAT
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value
lazy from strongroom_node.policy.assertions import PolicyTestsInvalid, run_policy_tests

EXIT_FAILED: Final = 1

_EXPECTATION_VERBS: Final = {"needs_approval": "require approval for", "needs_mfa": "require MFA for"}


def _run_tests(context: Context) -> int:
    files = {file: read_text(context, file) for path in context.arguments for file in _list_files(path)}
    try:
        report = run_policy_tests(files, time.time())
    except PolicyTestsInvalid as error:
        lines = f"Error: {error}".rstrip().replace("\t", "  ").split("\n")
        raise CommandFailed("\n".join(map(escape_controls, lines)), EXIT_FAILED) from error
    for warning in report.get("warnings", ()):
        context.streams.print_stderr(escape_controls(f"WARNING! {warning}"))
    if context.format != "table":
        print_value(context, report)
    else:
        for failure in report["failures"]:
            test_location = f'{failure["file"]}:{failure["line"]}: test "{failure["test"]}"'
            expectation = (
                f'expected to {_EXPECTATION_VERBS.get(failure["expected"], failure["expected"])} "{failure["request"]}"'
            )
            context.streams.print_line(escape_controls(f"FAIL {test_location}: {expectation}. {failure['summary']}"))
        numbers = {"file": len(files), "test": report["tests"], "assertion": report["assertions"]}
        counts = ", ".join(format_count(number, noun) for noun, number in numbers.items())
        context.streams.print_line(f"{counts}, {len(report['failures']):,} failed.")
    return EXIT_FAILED if report["failures"] else OK


def _list_files(path: str) -> Iterator[str]:
    """Yield `path` if it is a file. If it is a directory, yield the HCL and JSON files in it, recursively."""
    if not is_directory(path, on_error=False):  # reading it reports the error
        yield os.path.normpath(path)
        return
    for directory, subdirectories, names in os.walk(path, onerror=_raise_unreadable):  # noqa: TID251 -- raises
        subdirectories[:] = sorted(name for name in subdirectories if not name.startswith("."))
        for name in sorted(names):
            if name.lower().endswith((".hcl", ".json")) and not name.startswith("."):
                yield os.path.normpath(os.path.join(directory, name))  # noqa: PTH118 -- as above


def _raise_unreadable(error: OSError) -> None:
    raise CommandFailed(f"Error reading {error.filename}: {(error.strerror or '').lower()}", EXIT_FAILED) from error


TEST: Final = Command(
    "[options] PATH...",
    """Checks policies against assertions, without a server. Each file, or each .hcl and .json
file in a directory, is a policy that is named after the file, or holds tests:

    test "app reads its own secrets" {
      policies = ["app"]
      allow    = ["read secret/data/app/db"]
      deny     = ["write secret/data/app/db", "read secret/data/hr/db"]
    }

List the requests that require approval or MFA in needs_approval and needs_mfa.
The exit code is 1 if an assertion fails or a file is invalid.

    $ vault policy test policies/""",
    _run_tests,
    flags=(FORMAT,),
    arguments_min=1,
    arguments_max=UNLIMITED,
    uses_api_client=False,
    argument_completions=("files",),
)
