"""The CLI reference, from the declarations of commands and flags."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping

from strongroom_client.settings import TIMEOUT_SECONDS_DEFAULT
from strongroom_node.cli.command import Command, CommandGroup
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.help import _format_flag_help, _format_value_hint
from strongroom_node.cli.http_flags import HTTP_FLAGS
from strongroom_node.cli.lookup import load_command
from strongroom_node.cli.tree import COMMANDS, CommandNode
from strongroom_node.manual.markdown import format_table

SHARED_FLAG_COMMANDS_MIN = 4
"""A flag that this many commands describe in the same words is described once."""

# These variables have no flag, and so no declaration.
CLI_VARIABLES = {
    "STRONGROOM_ADDRESS_FILE": "A file in which `server` lists its listeners' URLs, for the image's health check.",
    "STRONGROOM_TEMPLATE_PERMS": "The mode of a new file of an `agent` template without `perms`. The image sets 0644.",
    "VAULT_AUTH_GITHUB_TOKEN": "The token for `login -method=github`. It has no `BAO_` form.",
    "VAULT_CACERT_BYTES": "CA certificates as PEM text.",
    "VAULT_CLIENT_TIMEOUT": f"The request timeout; {TIMEOUT_SECONDS_DEFAULT:g}s by default.",
    "VAULT_CONFIG_PATH": "The file that sets `token_helper`; `~/.vault` by default. For `server`, a default `-config`.",
    "VAULT_HTTP_PROXY": "The proxy, if `VAULT_PROXY_ADDR` is not set.",
    "VAULT_LOCAL_CONFIG": "Configuration text for `server`, read before files. Replaces `/vault/config/local.json`.",
    "VAULT_MAX_RETRIES": "The number of retries of any failed request, even a write whose result is unknown, "
    "as in Vault. If unset, only a 503 that has `Retry-After` and had no effect is retried, up to four times.",
    "VAULT_PROXY_ADDR": "The proxy. It takes precedence over `HTTPS_PROXY` and `HTTP_PROXY`.",
    "VAULT_SECONDARY_TOKEN": "The token that `replication link` sends to the secondary.",
    "VAULT_TOKEN": "The token. It takes precedence over the one that `login` stored.",
    "VAULT_TOKEN_PATH": "The file in which `login` stores the token; `~/.vault-token` by default.",
}


def walk_commands(nodes: Mapping[str, CommandNode], prefix: str = "") -> Iterator[tuple[str, str, Command]]:
    """Yield the full name, summary and declaration of every command, in alphabetical order."""
    for name, node in sorted(nodes.items()):
        if not isinstance(node, CommandGroup):
            yield prefix + name, node.summary, load_command(node)
        yield from walk_commands(node.children, f"{prefix}{name} ")


def build_flag_rows(flags: Iterable[Flag]) -> list[tuple[str, str]]:
    """Return the usage and the description of each flag that `-h` shows."""
    return [
        (f"`-{flag.name}{_format_value_hint(flag)}`", re.sub(r"([<*])", r"\\\1", _format_flag_help(flag)))
        for flag in sorted(flags)
        if not flag.is_hidden
    ]


def find_shared_rows(commands: Iterable[Command]) -> list[tuple[str, str]]:
    """Return the rows that many commands repeat. If a flag has several meanings, only the most common is shared."""
    counts = Counter(row for command in commands for row in build_flag_rows(command.flags))
    descriptions: dict[str, str] = {}
    for (usage, description), count in counts.most_common():
        if count >= SHARED_FLAG_COMMANDS_MIN:
            descriptions.setdefault(usage, description)
    return sorted(descriptions.items())


def format_flags(flags: Iterable[Flag], shared_rows: Collection[tuple[str, str]] = ()) -> Iterator[str]:
    """Yield a table of a command's own flags, and a line that names its shared ones."""
    rows = build_flag_rows(flags)
    if own_rows := [row for row in rows if row not in shared_rows]:
        yield format_table(("Flag", "Description"), own_rows)
    if usages := [row[0] for row in rows if row in shared_rows]:
        yield f"[Shared flags](#shared-flags): {', '.join(usages)}"


def build_cli_page() -> Iterator[str]:
    """Yield the paragraphs of the CLI reference."""
    commands = list(walk_commands(COMMANDS))
    shared_rows = find_shared_rows(command for _, _, command in commands)
    variables = dict(CLI_VARIABLES)
    for flag in (*HTTP_FLAGS, *(flag for _, _, command in commands for flag in command.flags)):
        for name in re.findall(r"VAULT_\w+(?= environment variable)", _format_flag_help(flag)):
            variables.setdefault(name, f"The default of `-{flag.name}`.")

    yield "# CLI reference"
    yield "Run `strongroom COMMAND -h` for a longer description. Flags can come before or after the arguments."
    yield ", ".join(f"[{name}](#{name})" for name in sorted(COMMANDS))
    yield "## Global flags"
    yield "Every command that calls a server takes these flags."
    yield from format_flags(HTTP_FLAGS)
    yield "## Shared flags"
    yield "Each command names those of these flags that it takes."
    yield format_table(("Flag", "Description"), shared_rows)
    yield "## Environment variables"
    yield "A flag takes precedence over its variable, and `BAO_NAME` over `VAULT_NAME`."
    yield format_table(("Variable", "Meaning"), ((f"`{name}`", text) for name, text in sorted(variables.items())))
    yield "The server's variables are in the [configuration reference](configuration.md)."
    for top, node in sorted(COMMANDS.items()):
        yield f"## {top}"
        for name, summary, command in walk_commands({top: node}):
            if name != top:
                yield f"### {name}"
            yield f"{summary}: `{f'strongroom {name} {command.usage}'.strip()}`"
            yield from format_flags(command.flags, shared_rows)
