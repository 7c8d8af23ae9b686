"""Hold the credentials for a login, and prompt for those that are missing."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from strongroom_node.cli.streams import StdinNotTerminal

HiddenPrompt = Callable[[str], str]


class LoginFailed(Exception):
    """Credentials are missing or invalid, or the login could not be completed."""


class LoginCredentials(NamedTuple):
    """The mount path and the values from the command line.

    `prompt` reads input without echo and is None in non-interactive mode; `print_note` prints a message.
    """

    path: str
    values: dict[str, str]
    environment: Mapping[str, str]
    prompt: HiddenPrompt | None
    print_note: Callable[[str], None]

    def __repr__(self) -> str:
        """Omit the values, which are secret."""
        return f"<credentials for {self.path}>"

    def require(self, name: str) -> str:
        """Return a required value. Raises LoginFailed if it is missing."""
        value = self.values.get(name, "")
        if not value:
            raise LoginFailed(f"'{name}' must be specified")
        return value

    def get_or_prompt(self, name: str, prompt: str) -> str:
        """Return a value, prompting for it without echo if it was not provided. Raises LoginFailed."""
        value = self.values.get(name, "")
        if value:
            return value
        if self.prompt is None:
            raise LoginFailed(f"'{name}' not supplied and refusing to pull from stdin")
        try:
            return self.prompt(prompt)
        except StdinNotTerminal as error:
            raise LoginFailed(f"{error}\nTo read the {name} from standard input: {name}=-") from error
