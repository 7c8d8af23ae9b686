"""A client for Strongroom, Vault and OpenBao, shared by the CLI, the agent and applications.

The names below are imported on first use, because the CLI imports this package and must not load asyncio or h11.
"""

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from strongroom_client.auth import approle, jwt, kubernetes, token
    from strongroom_client.blocking import BlockingClient
    from strongroom_client.client import Client
    from strongroom_client.errors import ApprovalRequired, NotFound, OutcomeUnknown, RequestRejected
    from strongroom_client.lease import Lease
    from strongroom_client.secret import Secret

__all__ = [
    "ApprovalRequired",
    "BlockingClient",
    "Client",
    "Lease",
    "NotFound",
    "OutcomeUnknown",
    "RequestRejected",
    "Secret",
    "approle",
    "jwt",
    "kubernetes",
    "token",
]

_MODULES = {
    "BlockingClient": "blocking",
    "Client": "client",
    "Lease": "lease",
    "Secret": "secret",
    **dict.fromkeys(("ApprovalRequired", "NotFound", "OutcomeUnknown", "RequestRejected"), "errors"),
    **dict.fromkeys(("approle", "jwt", "kubernetes", "token"), "auth"),
}

if not TYPE_CHECKING:  # otherwise type checkers would accept any misspelled name

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(importlib.import_module(f"{__name__}.{_MODULES[name]}"), name)

    def __dir__() -> list[str]:
        return __all__
