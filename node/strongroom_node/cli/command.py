"""The declaration of a command: flags, arguments, help, and the function that runs it."""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final, NamedTuple

from strongroom_node.cli.context import Context
from strongroom_node.cli.flags import Completion, Flag
from strongroom_node.cli.http_flags import HTTP_FLAGS

UNLIMITED: Final = -1
"""The `arguments_max` of a command that accepts any number of arguments."""


class Command(NamedTuple):
    """A command. `usage` follows its name in the usage line; `help` is the help text that follows that line."""

    usage: str
    help: str
    run: Callable[[Context], int]
    flags: tuple[Flag, ...] = ()
    arguments_min: int = 0
    arguments_max: int = 0
    needs_data: bool = False
    """Whether K=V data must follow the required arguments. It affects only the expected count in error messages."""
    uses_api_client: bool = True
    argument_completions: tuple[Completion, ...] = ()
    """What the shell completes for each argument. The last one repeats, if it is "files"."""
    forwards_arguments: bool = False
    """Whether everything after the first argument is passed to another program."""
    starts_program: bool = False
    """Whether the arguments are a program's command line, in which even "-h" and "--" are the program's."""

    def list_flags(self) -> tuple[Flag, ...]:
        """List the HTTP client flags, then the command's own flags.

        A command without a client accepts the client's flags too, as in Vault, because wrapper scripts pass the same
        connection flags to every command. Its help omits them, and a flag of its own replaces one of the same name.
        """
        if self.uses_api_client:
            return (*HTTP_FLAGS, *self.flags)
        own_names = {flag.name for flag in self.flags}
        return (*(flag._replace(is_hidden=True) for flag in HTTP_FLAGS if flag.name not in own_names), *self.flags)

    def describe_argument_count(self) -> str:
        """Return the expected number of arguments, formatted for error messages."""
        if self.arguments_max == UNLIMITED:
            return f">{self.arguments_min}" if self.needs_data else str(self.arguments_min)
        if self.arguments_min == self.arguments_max:
            return str(self.arguments_min)
        return f"{self.arguments_min}-{self.arguments_max}"


class CommandEntry(NamedTuple):
    """A command in the tree: the location of its Command, a one-line summary, and any subcommands."""

    module: str
    attribute: str
    summary: str
    is_common: bool = False
    is_hidden: bool = False
    children: Mapping[str, CommandEntry] = MappingProxyType({})


class CommandGroup(NamedTuple):
    """A command that only groups subcommands."""

    summary: str
    help: str
    children: dict[str, CommandEntry | CommandGroup]
