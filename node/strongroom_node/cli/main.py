"""The CLI entry point: finds the command, parses its flags, runs it, and maps errors to messages and exit codes."""

import os
import sys
from collections.abc import Mapping, Sequence

from strongroom_client.errors import ClientError
from strongroom_client.sync_client import DryRun
from strongroom_node.cli.command import MANY, Command, Group
from strongroom_node.cli.context import PROGRAM, Context
from strongroom_node.cli.errors import OK, USAGE_ERROR, CommandFailed, UsageFailed
from strongroom_node.cli.flags import parse_flags
from strongroom_node.cli.lookup import Found, find, load, meant
from strongroom_node.cli.streams import OutputFailed, Streams

UNKNOWN_COMMAND = 127
INTERRUPTED = 130
PROGRAMS = frozenset({"bao", "strongroom", "vault"})
NOBODY_LEADS = ("cannot reach a majority", "no active Vault instance found", "no node is active")
HELP_WORDS = frozenset({"-h", "-help", "--help"})
VERSION_WORDS = frozenset({"-v", "-version", "--version"})
INSTALL_WORDS = frozenset({"-autocomplete-install", "-autocomplete-uninstall"})


def main() -> int:
    """Run with the process's arguments, environment and streams. The console script's entry point."""
    name = os.path.basename(sys.argv[0])  # noqa: PTH119  -- pathlib costs 5 ms at each start
    program = name if name in PROGRAMS else PROGRAM
    streams = _open_standard_streams()
    try:
        code = run(sys.argv[1:], os.environ, streams, program)
        streams.flush()
    except KeyboardInterrupt:
        code = INTERRUPTED
    except OutputFailed as error:
        if str(error):
            streams.note(str(error))
        code = USAGE_ERROR
    except BrokenPipeError:  # while the server prints its startup banner
        code = USAGE_ERROR
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except OSError:  # the flush would be retried at exit and change the exit code
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
    return code


def _open_standard_streams() -> Streams:
    """Return the process's streams. A closed one, as after `<&-` and in some daemons, is replaced by /dev/null."""
    for missing, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, missing) is None:
            setattr(sys, missing, open(os.devnull, mode))  # noqa: PTH123, SIM115  -- stays open until exit
    for stream in (sys.stdout, sys.stderr):
        if hasattr(stream, "reconfigure"):
            stream.reconfigure(encoding="utf-8", errors="surrogateescape")
    return Streams(sys.stdin.buffer, sys.stdout, sys.stderr)


def run(words: Sequence[str], environment: Mapping[str, str], streams: Streams, program: str = PROGRAM) -> int:
    """Run one command line and return its exit code."""
    if "COMP_LINE" in environment:
        from strongroom_node.cli.completion import print_candidates

        return print_candidates(words, environment, streams)
    if words and words[0].startswith("-"):
        return _run_global_flags(words, environment, streams, program)
    found = find(words)
    if found.node is None:
        return _report_unknown_command(found, streams, program)
    if isinstance(found.node, Group):
        return _run_group(found, found.node, streams, program)
    return _run_command(found, load(found.node), Setting(program, environment, streams))


class Setting:
    """The program name, environment and streams, which are available before the command is known."""

    __slots__ = ("environment", "program", "streams")

    def __init__(self, program: str, environment: Mapping[str, str], streams: Streams) -> None:
        self.program = program
        self.environment = environment
        self.streams = streams


def _run_global_flags(words: Sequence[str], environment: Mapping[str, str], streams: Streams, program: str) -> int:
    """Handle flags that are not preceded by a command."""
    from strongroom_node.cli.help import overview

    first = words[0]
    if first in HELP_WORDS:
        streams.line(overview(program))
        return OK
    if first in VERSION_WORDS:
        from strongroom_node.cli.version import version_line

        streams.line(version_line())
        return OK
    if f"-{first.lstrip('-')}" in INSTALL_WORDS:
        from strongroom_node.cli.completion import install

        return install(first.endswith("uninstall"), program, environment, streams)
    streams.note("Invalid flags before the subcommand. If these flags are for")
    streams.note("the subcommand, please put them after the subcommand.")
    return USAGE_ERROR


def _report_unknown_command(found: Found, streams: Streams, program: str) -> int:
    from strongroom_node.cli.help import overview
    from strongroom_node.cli.tree import COMMANDS

    if found.rest:
        _suggest_commands(found.rest[0], meant(found.rest[0], COMMANDS), streams)
    streams.note(overview(program))
    return UNKNOWN_COMMAND


def _suggest_commands(word: str, names: Sequence[str], streams: Streams) -> None:
    streams.note(f'Unknown command "{word}".' + (f" Did you mean {' or '.join(names)}?" if names else "") + "\n")


def _run_group(found: Found, group: Group, streams: Streams, program: str) -> int:
    from strongroom_node.cli.help import group_help

    text = group_help(program, found.name, group)
    if any(word in HELP_WORDS for word in found.rest):
        streams.line(text)
        return OK
    if found.rest:
        _suggest_commands(found.rest[0], meant(found.rest[0], group.children), streams)
    streams.note(text)
    return USAGE_ERROR


def _run_command(found: Found, command: Command, setting: Setting) -> int:
    flags, streams, program = command.all_flags(), setting.streams, setting.program
    words = found.rest[: found.rest.index("--")] if "--" in found.rest else found.rest
    if any(word in HELP_WORDS for word in words):
        from strongroom_node.cli.help import command_help

        streams.line(command_help(program, found.name, command, flags))
        return OK
    if found.legacy:
        streams.note(
            f'WARNING! "{program} {found.legacy}" is deprecated. Please use "{program} {found.name}" instead.\n'
        )
    try:
        parsed = parse_flags(flags, found.rest, setting.environment, hands_on=command.hands_on)
        if parsed.unparsed:
            streams.note(
                "Command flags must be provided before positional arguments. "
                f"The following arguments will not be parsed as flags: [{','.join(parsed.unparsed)}]",
            )
        context = Context(program, parsed.arguments, parsed.flags, streams, setting.environment)
        _check_usage(command, context)
        return command.run(context)
    except DryRun as dry:
        return _print_dry_run(dry, parsed.flags.on("output-policy"), setting)
    except CommandFailed as error:
        if str(error):
            streams.note(str(error))
        if error.status == 403:
            _explain_permission_denied(found.name, command, context, error)
        elif way_out := _suggest_remedy(str(error), program, found.rest):
            streams.note(way_out)
        return error.code
    except ClientError as error:
        streams.note(str(error))
        return 2


def _explain_permission_denied(name: str, command: Command, context: Context, error: CommandFailed) -> None:
    """After a 403, suggest logging in or show how to find the reason and the required policy."""
    program, note = context.program, context.streams.note
    if not context.token():
        note(f'\nNo token was sent. To have one: "{program} login"')
    elif not name.startswith("token "):
        path = f" {context.arguments[0]}" if command.completes == "paths" and context.arguments else ""
        from strongroom_node.cli.explain_hint import format_explain_hint

        note(format_explain_hint(program, error.__cause__))
        note(f'What a policy has to allow: "{program} {name} -output-policy{path} ..."')
        note(f'If the token has ended, this fails, too: "{program} token lookup"')


def _suggest_remedy(reason: str, program: str, words: Sequence[str]) -> str:
    """Suggest the next step for a recognized error message, or return an empty string."""
    if "Vault is sealed" in reason:
        return f'\nTo open it: "{program} operator unseal". Why it does not open by itself: "{program} status"'
    if any(told in reason for told in NOBODY_LEADS):
        return (
            "\nMore than half of the voting nodes have to run, be unsealed and reach each other. Ask each of them:"
            f'\n"{program} status -address=https://NODE:8200"'
        )
    if "unsupported path" in reason and not all(_is_plain(word) for word in words):
        return 'Many names, as of users and roles, have ASCII letters, digits, ".", "-", "_" and "@" only.'
    return ""


def _is_plain(word: str) -> bool:
    return word.isascii() and not any(character.isspace() for character in word)


def _check_usage(command: Command, context: Context) -> None:
    flag = next((flag for flag in command.flags if flag.name == "format"), None)
    if flag is not None and context.format not in flag.choices:
        given = context.flags.text("format")
        raise UsageFailed(f"Invalid output format: {given} (there are {', '.join(flag.choices)})")
    for flag in command.flags:
        if flag.placeholder == "unsupported" and context.flags.is_set(flag.name):
            raise UsageFailed(f"-{flag.name} is not supported. {flag.help}")
        if flag.placeholder == "ignored" and context.flags.is_set(flag.name):
            context.streams.note(f"WARNING! -{flag.name} has no effect. {flag.help}")
    count = len(context.arguments)
    if count < command.arguments_min:
        raise UsageFailed(f"Not enough arguments (expected {command.expected()}, got {count})")
    if command.arguments_max != MANY and count > command.arguments_max:
        raise UsageFailed(f"Too many arguments (expected {command.expected()}, got {count})")


def _print_dry_run(dry: DryRun, is_policy: bool, setting: Setting) -> int:
    if is_policy:
        from strongroom_node.cli.output_policy import policy_for

        setting.streams.line(policy_for(dry.request))
    else:
        from strongroom_client.request import format_curl_command

        setting.streams.line(format_curl_command(dry.request, setting.program))
    return OK


if __name__ == "__main__":
    sys.exit(main())
