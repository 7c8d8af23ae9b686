"""Find the program to run, and replace this process with it."""

import errno
import os
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple, NoReturn

from strongroom_client.common.paths import is_directory
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.process.tree.execution import execute_program

EXIT_NOT_EXECUTABLE: Final = 126
EXIT_NOT_FOUND: Final = 127


class Program(NamedTuple):
    """An executable file and its arguments, the first of which is its name."""

    path: str
    arguments: Sequence[str]

    def build_start_error(self, error: OSError) -> CommandFailed:
        """Create the error for a failed start, with the exit code that a shell would use."""
        reason = (error.strerror or "").lower()
        if error.errno == errno.E2BIG:
            reason = "a value, or the environment as a whole, is larger than the system allows"
        code = EXIT_NOT_FOUND if error.errno == errno.ENOENT else EXIT_NOT_EXECUTABLE
        return CommandFailed(f"Cannot run {self.arguments[0]}: {reason}", code)

    def replace_process(self, environment: Mapping[str, str]) -> NoReturn:
        """Execute the program in this process, which keeps its ID, terminal and files. Raises CommandFailed."""
        try:
            execute_program(self.path, self.arguments, environment)
        except OSError as error:
            raise self.build_start_error(error) from error


def find_program(arguments: Sequence[str], environment: Mapping[str, str]) -> Program:
    """Find a program on the user's own PATH, which no secret can change. Raises CommandFailed."""
    import shutil

    name = arguments[0]
    search_path = environment.get("PATH", os.defpath)
    path = shutil.which(name, path=search_path)
    if path is not None:
        return Program(path, arguments)
    if shutil.which(name, os.F_OK, search_path) or (os.sep in name and is_directory(name, on_error=False)):
        raise CommandFailed(f"Cannot run {name}: it is not an executable file", EXIT_NOT_EXECUTABLE)
    raise CommandFailed(f"Cannot run {name}: command not found", EXIT_NOT_FOUND)
