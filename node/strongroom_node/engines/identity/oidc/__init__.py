"""OpenID Connect: identity tokens, and OIDC providers through which users log in to other applications."""

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.oidc import (
    assignments,
    authorize,
    clients,
    exchange,
    grants,
    keyring,
    keys,
    providers,
    scopes,
    tokens,
)

PATHS = (
    *keys.PATHS,
    *tokens.PATHS,
    *assignments.PATHS,
    *scopes.PATHS,
    *clients.PATHS,
    *providers.PATHS,
    *authorize.PATHS,
    *exchange.PATHS,
)


async def run_periodic_work(engine: IdentityEngine) -> None:
    """Run the periodic work: rotate keys that are due and delete expired grants."""
    await keyring.rotate_due_keys(engine)
    await grants.delete_expired_grants(engine)
