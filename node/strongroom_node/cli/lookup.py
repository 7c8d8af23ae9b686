"""Lookup of commands in the command tree, by current or legacy name."""

from collections.abc import Mapping, Sequence
from importlib import import_module
from typing import Final, NamedTuple

from strongroom_node.cli.command import Command, CommandEntry, CommandGroup
from strongroom_node.cli.tree import COMMANDS, CommandNode

# Command names from before Vault 0.9.2, which old guides still use.
LEGACY_COMMANDS: Final = {
    "audit-disable": "audit disable",
    "audit-enable": "audit enable",
    "audit-list": "audit list",
    "auth-disable": "auth disable",
    "auth-enable": "auth enable",
    "capabilities": "token capabilities",
    "generate-root": "operator generate-root",
    "init": "operator init",
    "key-status": "operator key-status",
    "mount": "secrets enable",
    "mount-tune": "secrets tune",
    "mounts": "secrets list",
    "policies": "policy list",
    "policy-delete": "policy delete",
    "policy-write": "policy write",
    "rekey": "operator rekey",
    "remount": "secrets move",
    "renew": "lease renew",
    "revoke": "lease revoke",
    "rotate": "operator rotate",
    "seal": "operator seal",
    "step-down": "operator step-down",
    "token-create": "token create",
    "token-lookup": "token lookup",
    "token-renew": "token renew",
    "token-revoke": "token revoke",
    "unmount": "secrets disable",
    "unseal": "operator unseal",
}


class CommandMatch(NamedTuple):
    """A lookup result: the tree node, its full name, the remaining words, and the legacy name if one was used."""

    node: CommandNode | None
    name: str
    remaining_words: list[str]
    legacy_name: str = ""


def find_command(words: Sequence[str]) -> CommandMatch:
    """Walk the tree along the words; `node` is None if the first word is not a command."""
    if not words:
        return CommandMatch(None, "", [])
    legacy_name = ""
    if words[0] not in COMMANDS and words[0] in LEGACY_COMMANDS:
        legacy_name = words[0]
        words = [*LEGACY_COMMANDS[legacy_name].split(), *words[1:]]
    elif _is_legacy_login(words):
        legacy_name = "auth"
        words = ["login", *words[1:]]
    node: CommandNode | None = COMMANDS.get(words[0])
    if node is None:
        return CommandMatch(None, "", list(words))
    depth = 1
    while depth < len(words) and words[depth] in node.children:
        node = node.children[words[depth]]
        depth += 1
    return CommandMatch(node, " ".join(words[:depth]), list(words[depth:]), legacy_name)


def _is_legacy_login(words: Sequence[str]) -> bool:
    """Return whether the words are the legacy `vault auth TOKEN`: one argument that is not a subcommand or flag."""
    group = COMMANDS["auth"]
    return (
        words[0] == "auth"
        and len(words) == 2
        and isinstance(group, CommandGroup)
        and words[1] not in group.children
        and not words[1].startswith("-")
    )


def load_command(entry: CommandEntry) -> Command:
    """Import a command's module and return the command."""
    module = import_module(f"strongroom_node.cli.commands.{entry.module}")
    command = getattr(module, entry.attribute)
    if not isinstance(command, Command):
        raise TypeError(f"{entry.module}:{entry.attribute} is not a command")
    return command


def suggest_commands(word: str, nodes: Mapping[str, CommandNode]) -> list[str]:
    """Suggest up to three commands for an unknown word, such as `kv get` for `get`."""
    visible_nodes = {
        name: node for name, node in nodes.items() if not (isinstance(node, CommandEntry) and node.is_hidden)
    }
    subcommands = [
        f"{name} {word}"
        for name, node in visible_nodes.items()
        if isinstance(node, CommandGroup) and word in node.children
    ]
    return subcommands[:3] or find_similar_names(word, visible_nodes)


def find_similar_names(word: str, names: Mapping[str, object] | Sequence[str]) -> list[str]:
    """Return up to three names that are similar to a mistyped word."""
    import difflib

    return difflib.get_close_matches(word, list(names), n=3, cutoff=0.6)
