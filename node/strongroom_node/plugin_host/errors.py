"""The errors of calls to external plugins, and the sanitizing of a plugin's text."""

import re
from typing import Final

from strongroom_node.sdk.errors import Internal, SystemUnreachable

TEXT_CHARACTERS_MAX: Final = 4096
"""A plugin's error message, warning or log line is truncated to this length."""

_GRPC_UNIMPLEMENTED: Final = 12
_CONTROL_CHARACTERS: Final = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")


def sanitize_text(text: str) -> str:
    """Truncate a plugin's text, and replace the characters that would control a terminal. Newlines and tabs stay."""
    return _CONTROL_CHARACTERS.sub("\ufffd", text[:TEXT_CHARACTERS_MAX])


class PluginUnavailable(SystemUnreachable):
    """The plugin is not running and cannot be started now, so the call had no effect."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f'plugin "{name}" is unavailable: {reason}')
        self.reason = reason


class PluginFailed(Internal):
    """The plugin exited, timed out or responded with invalid data. The call may have had an effect."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f'plugin "{name}" failed: {reason}')
        self.reason = reason


class PluginCallRejected(Internal):
    """The plugin responded with a gRPC status other than OK. `reason` may repeat secrets from the call."""

    def __init__(self, name: str, code: int, reason: str) -> None:
        self.code = code
        self.reason = sanitize_text(reason)
        super().__init__(f'plugin "{name}" returned an error: {self.reason}')

    @property
    def is_unimplemented(self) -> bool:
        """Return whether the plugin lacks the method, as one built with an older SDK may."""
        return self.code == _GRPC_UNIMPLEMENTED


class CallbackUnsupported(Internal):
    """A plugin called a method that needs Vault Enterprise. As in Vault, it gets the gRPC status INTERNAL."""
