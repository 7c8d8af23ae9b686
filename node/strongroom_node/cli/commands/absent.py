"""`proxy`: a Vault command that this version does not provide."""

from typing import Final

from strongroom_node.cli.command import MANY, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.flags import Flag

_FLAGS: Final = (
    Flag("config", "A configuration file. May be repeated.", kind="strings"),
    Flag("exit-after-auth", "End after the first login.", kind="bool"),
    Flag("log-level", "How much to log."),
    Flag("log-format", "How to log."),
    Flag("log-file", "Where to log."),
)


def _reject_proxy(context: Context) -> int:
    del context
    raise CommandFailed("The proxy is not part of this version. Clients can talk to the server directly.", 1)


PROXY: Final = Command(
    "[options]",
    "Is not part of this version.",
    _reject_proxy,
    flags=_FLAGS,
    arguments_max=MANY,
    has_client=False,
)
