"""Shell completion: computes the candidates for a partial command line, and installs the shell hooks.

The shell calls the program with the line in COMP_LINE, as bash's `complete -C` does. zsh does so through bashcompinit,
and fish through a function.
"""

import shlex
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from strongroom_client.common.files import write_atomically
from strongroom_client.common.paths import is_directory, path_exists
from strongroom_node.cli.command import Command, CommandEntry, CommandGroup
from strongroom_node.cli.commands.completion_names import list_names
from strongroom_node.cli.context import PROGRAM, ClientCache, Context
from strongroom_node.cli.errors import OK, USAGE_ERROR, UsageFailed
from strongroom_node.cli.flags import BOOLEAN_KINDS, Completion, Flag, parse_flags
from strongroom_node.cli.lookup import find_command, load_command
from strongroom_node.cli.path_completion import COMPLETION_ENVIRONMENT, complete_file, complete_path
from strongroom_node.cli.streams import Streams
from strongroom_node.cli.tree import COMMANDS, CommandNode


def print_candidates(words: Sequence[str], environment: Mapping[str, str], streams: Streams) -> int:
    """Print the completion candidates for the shell, one per line.

    `words[1]` is the text that the shell will replace: in "-format=j", bash treats "j" as a separate word.
    """
    line = environment.get("COMP_LINE", "")
    cursor_offset = environment.get("COMP_POINT", "")
    if cursor_offset.isascii() and cursor_offset.isdigit():
        line = line.encode()[: int(cursor_offset)].decode("utf-8", "ignore")
    current_word = "" if line[-1:].isspace() else (line.split() or [""])[-1]
    replaced_word = words[1] if len(words) == 3 and current_word.endswith(words[1]) else current_word
    for candidate in list_candidates(line) or _complete_value(line, environment, streams):
        streams.print_line(candidate.removeprefix(current_word[: len(current_word) - len(replaced_word)]))
    return OK


def _split_line(line: str) -> tuple[list[str], str]:
    """Split a line into the complete words after the program name, and the word being typed."""
    words = line.split()[1:]
    return words, "" if not words or line[-1:].isspace() else words.pop()


def list_candidates(line: str) -> list[str]:
    """Return the subcommands, flags or flag values that can complete the line."""
    words, current_word = _split_line(line)
    match = find_command([word for word in words if not word.startswith("-")])
    if not words or match.node is None:
        return _filter_by_prefix(_list_visible_names(COMMANDS), current_word) if not words else []
    if isinstance(match.node, CommandGroup):
        return _filter_by_prefix(_list_visible_names(match.node.children), current_word)
    subcommands = [] if match.remaining_words or words[-1].startswith("-") else _list_visible_names(match.node.children)
    return _filter_by_prefix(subcommands, current_word) + _complete_flags(
        load_command(match.node).list_flags(), words[-1], current_word
    )


def _complete_value(line: str, environment: Mapping[str, str], streams: Streams) -> list[str]:
    """Return the file names, server paths or names that can complete an argument or the value of a flag."""
    words, current_word = _split_line(line)
    match = find_command(words)
    if not isinstance(match.node, CommandEntry):
        return []
    command = load_command(match.node)
    flags = {f"-{name}": flag for flag in command.list_flags() for name in (flag.name, *flag.aliases)}
    words, flag, flag_prefix = match.remaining_words, None, ""
    if current_word.startswith("-"):
        name, equals, current_word = current_word.partition("=")
        if not equals or name not in flags:
            return []
        flag, flag_prefix = flags[name], name + equals
    elif words and words[-1] in flags and flags[words[-1]].kind not in BOOLEAN_KINDS:
        flag = flags[words.pop()]
    completion_environment = {**environment, **COMPLETION_ENVIRONMENT}
    try:
        parsed = parse_flags(command.list_flags(), words, completion_environment)
    except UsageFailed:
        return []
    context = Context(PROGRAM, parsed.arguments, parsed.flags, streams, completion_environment, ClientCache())
    completion = flag.completion if flag else _select_argument_completion(command, len(parsed.arguments))
    if completion == "files":
        values = complete_file(current_word)
    elif completion == "paths":
        values = complete_path(context, current_word, is_kv_command=match.name.startswith("kv "))
    else:
        values = _filter_by_prefix(list(set(list_names(context, completion))), current_word) if completion else []
    context.client_cache.stop_reusing_connections()
    return [flag_prefix + value for value in values]


def _select_argument_completion(command: Command, position: int) -> Completion:
    completions = command.argument_completions
    if position < len(completions):
        return completions[position]
    return "files" if "files" in completions else ""


def _complete_flags(flags: tuple[Flag, ...], previous_word: str, current_word: str) -> list[str]:
    flags_by_name = {f"-{name}": flag for flag in flags for name in (flag.name, *flag.aliases)}
    name, equals, typed_prefix = current_word.partition("=")
    if equals and name in flags_by_name:
        return [f"{name}={choice}" for choice in flags_by_name[name].choices if choice.startswith(typed_prefix)]
    previous_flag = flags_by_name.get(previous_word)
    if previous_flag is not None and previous_flag.choices and previous_flag.kind not in {"bool", "*bool"}:
        return _filter_by_prefix(list(previous_flag.choices), current_word)
    return (
        _filter_by_prefix([name for name, flag in flags_by_name.items() if not flag.is_hidden], current_word)
        if current_word[:1] == "-"
        else []
    )


def _list_visible_names(nodes: Mapping[str, CommandNode]) -> list[str]:
    return [name for name, node in nodes.items() if not (isinstance(node, CommandEntry) and node.is_hidden)]


def _filter_by_prefix(names: list[str], typed_prefix: str) -> list[str]:
    return sorted(name for name in names if name.startswith(typed_prefix))


_HOOK_MARKER: Final = "# strongroom completion"


def install_or_remove_hooks(is_removal: bool, program: str, environment: Mapping[str, str], streams: Streams) -> int:
    """Add the completion hook to each existing shell startup file, or remove it."""
    home = Path(environment.get("HOME", ""))
    if not environment.get("HOME"):
        streams.print_stderr("Error: HOME is not set")
        return USAGE_ERROR
    executable_path = str(Path(sys.argv[0]).absolute())  # not the link's target, which an upgrade removes
    completion_command = f"-C {shlex.quote(executable_path)} {program}"
    try:
        edit_results = [
            _edit_startup_file(home / ".bashrc", f"complete {completion_command}", is_removal),
            _edit_startup_file(
                home / ".zshrc",
                f"autoload -U +X bashcompinit && bashcompinit && complete -o nospace {completion_command}",
                is_removal,
            ),
            _edit_fish_completion(home / ".config" / "fish", executable_path, program, is_removal),
        ]
    except OSError as error:
        streams.print_stderr(f"Error: {error.filename or home}: {(error.strerror or '').lower()}")
        return USAGE_ERROR
    if any(edit_results):
        return OK
    if any(path_exists(home / name, on_error=False) for name in (".bashrc", ".zshrc", ".config/fish")):
        streams.print_stderr("Nothing was changed: the shell startup files are already up to date.")
        return OK
    streams.print_stderr(
        f"Error: {home} has no .bashrc, .zshrc or .config/fish to install completion in; create one first"
    )
    return USAGE_ERROR


def _edit_startup_file(path: Path, line: str, is_removal: bool) -> bool:
    marked_line = f"{line} {_HOOK_MARKER}"
    try:
        text = path.read_bytes().decode("utf-8", "surrogateescape")
    except FileNotFoundError:
        return False
    lines = text.removesuffix("\n").split("\n") if text else []
    other_lines = [existing_line for existing_line in lines if existing_line != marked_line]
    new_lines = other_lines if is_removal else [*other_lines, marked_line]
    if new_lines == lines:
        return False
    content = "".join(f"{new_line}\n" for new_line in new_lines).encode("utf-8", "surrogateescape")
    write_atomically(str(path.resolve()), content, path.stat().st_mode & 0o777)
    return True


def _edit_fish_completion(directory: Path, executable_path: str, program: str, is_removal: bool) -> bool:
    file = directory / "completions" / f"{program}.fish"
    if is_removal:
        existed = path_exists(file)
        file.unlink(missing_ok=True)
        return existed
    if not is_directory(directory):
        return False
    file.parent.mkdir(exist_ok=True)
    completion_command = f"(env COMP_LINE=(commandline -cp) {shlex.quote(executable_path)})"
    file.write_text(f"complete -c {program} -f -a '{completion_command}' {_HOOK_MARKER}\n", encoding="utf-8")
    return True
