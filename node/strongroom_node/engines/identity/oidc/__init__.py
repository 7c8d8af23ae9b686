"""OpenID Connect: identity tokens, and OIDC providers through which users log in to other applications."""

import math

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
from strongroom_node.engines.identity.oidc.store import ROTATION_INDEX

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


async def run_periodic_work(engine: IdentityEngine) -> float:
    """Run the periodic work: rotate keys that are due and delete expired grants. Return the next due time."""
    await keyring.rotate_due_keys(engine)
    return await run_periodic_cleanup(engine)


async def run_periodic_cleanup(engine: IdentityEngine) -> float:
    """Delete expired grants. Return the time of the next grant expiry or key rotation, whichever is earlier."""
    await grants.delete_expired_grants(engine)
    view = engine.store.oidc
    # Storage keys start with a time in hex: Unix seconds for a rotation, and minutes for a grant's expiry.
    rotations = [int(entry.partition("/")[0], 16) for entry in view.walk(ROTATION_INDEX, limit=1)]
    expiries = [(int(minute.rstrip("/"), 16) + 1) * 60 for minute in view.list_page(grants.GRANT_PREFIX, limit=1)]
    return min((*rotations, *expiries), default=math.inf)
