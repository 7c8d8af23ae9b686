"""A client for Strongroom, Vault and OpenBao, shared by the CLI, the agent and applications.

The names below are imported on first use, because the CLI imports this package and must not load asyncio or h11.
"""

lazy from strongroom_client.auth import approle, jwt, kubernetes, token
lazy from strongroom_client.blocking import BlockingClient
lazy from strongroom_client.client import Client
lazy from strongroom_client.errors import ApprovalRequired, NotFound, OutcomeUnknown, RequestRejected
lazy from strongroom_client.lease import Lease
lazy from strongroom_client.secret import Secret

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
