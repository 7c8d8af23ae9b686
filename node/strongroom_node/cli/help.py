"""Help texts, generated from the command declarations."""

from collections.abc import Mapping, Sequence

from strongroom_node.cli.command import Command, CommandEntry, CommandGroup
from strongroom_node.cli.flags import OUTPUT_OPTIONS, Flag
from strongroom_node.cli.formats.go_format import wrap_text
from strongroom_node.cli.http_flags import HTTP_OPTIONS
from strongroom_node.cli.tree import COMMANDS, CommandNode

# Help prefixes for the flags that exist only for compatibility with Vault, by `Flag.compatibility`.
_COMPATIBILITY_PREFIXES = {"": "", "ignored": "Has no effect. ", "unsupported": "Not supported. "}


def format_overview(program: str) -> str:
    """Return the top-level help."""
    common_commands = {
        name: node for name, node in COMMANDS.items() if isinstance(node, CommandEntry) and node.is_common
    }
    other_commands = {name: node for name, node in COMMANDS.items() if name not in common_commands}
    return "\n".join(
        (
            f"Usage: {program} <command> [args]",
            "\nStrongroom stores secrets, issues short-lived credentials and certificates, and encrypts data.",
            f'To try it, run "{program} server -dev". Each command explains itself with -help.',
            "That server has the manual at http://127.0.0.1:8200/ui/manual/",
            "\nCommon commands:",
            _format_listing(common_commands),
            "\nOther commands:",
            _format_listing(other_commands),
        ),
    )


def format_group_help(program: str, name: str, group: CommandGroup) -> str:
    """Return the help of a command group."""
    return "\n".join(
        (
            f"Usage: {program} {name} <subcommand> [options] [args]\n",
            wrap_text(group.help, 2),
            "\nSubcommands:",
            _format_listing(group.children),
        ),
    )


def format_command_help(program: str, name: str, command: Command, flags: Sequence[Flag]) -> str:
    """Return the help of a command, with its flags grouped by section."""
    lines = [f"Usage: {program} {name} {command.usage}".rstrip(), ""]
    lines += [f"  {line}" if line else "" for line in command.help.replace("vault ", f"{program} ").split("\n")]
    sections: dict[str, list[Flag]] = {}
    # The options that all commands share come last.
    for flag in sorted(flags, key=lambda flag: (flag.section == HTTP_OPTIONS, flag.section == OUTPUT_OPTIONS)):
        if not flag.is_hidden:
            sections.setdefault(flag.section, []).append(flag)
    for section, section_flags in sections.items():
        lines += ["", f"{section}:"]
        for flag in sorted(section_flags):
            lines += ["", f"  -{flag.name}{_format_value_hint(flag)}", wrap_text(_format_flag_help(flag), 6)]
    return "\n".join(lines)


def _format_listing(nodes: Mapping[str, CommandNode]) -> str:
    visible_nodes = {
        name: node for name, node in nodes.items() if not (isinstance(node, CommandEntry) and node.is_hidden)
    }
    width = max(len(name) for name in visible_nodes)
    return "\n".join(f"    {name.ljust(width)}    {node.summary}" for name, node in visible_nodes.items())


def _format_value_hint(flag: Flag) -> str:
    return "" if flag.kind == "bool" else f"=<{flag.kind.replace('strings', 'string')}>"


def _format_flag_help(flag: Flag) -> str:
    text = _COMPATIBILITY_PREFIXES[flag.compatibility] + flag.help
    if flag.aliases:
        text += f" This is aliased as -{', -'.join(flag.aliases)}."
    if flag.default:
        text += f" The default is {flag.default}."
    if flag.variable and f"VAULT_{flag.variable}" not in text:
        text += f" The VAULT_{flag.variable} environment variable sets the default."
    return text
