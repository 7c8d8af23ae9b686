"""Verify a token's signature with the cached key sets of its possible issuers."""

import asyncio
from collections.abc import Sequence
from itertools import product
from typing import Any, Final

from joserfc.jwk import Key

from strongroom_node.sdk.diagnosis.notes import note_failure
from strongroom_node.sdk.errors import BadRequest, UpstreamFailed
from strongroom_node.sdk.jwt.jws import SignedToken
from strongroom_node.sdk.jwt.provider_cache import ProviderCache

_KEYS_PER_YIELD: Final = 10
"""Number of keys tried before yielding to other requests. Each signature check takes up to 0.2 ms."""

KeySet = ProviderCache[tuple[Key, ...]]
"""An issuer's signing keys, such as the result of `parse_jwks`."""


async def verify_with_key_sets(
    token: SignedToken, key_sets: Sequence[KeySet], algorithms: Sequence[str]
) -> dict[str, Any]:
    """Verify a token's signature and return its claims. Raises BadRequest or UpstreamFailed.

    Keys are fetched again if the token's key ID is unknown, or if it has none and no cached key verifies it. An
    unreachable key set does not prevent verification with the other key sets.
    """
    ordered_key_sets = sorted(key_sets, key=lambda key_set: not token.has_known_key_id(key_set.cached or ()))
    failure = None
    for may_refresh, key_set in product((False, True), ordered_key_sets):
        try:
            keys = await (key_set.get(token.has_known_key_id) if may_refresh else key_set.get())
        except UpstreamFailed as error:
            failure = error
            continue
        if (claims := await verify_with_keys(token, keys, algorithms)) is not None:
            return claims
    if failure is None:
        note_failure(
            "None of the provider's keys verifies the token's signature.",
            "Copy the whole token, and check that it comes from the configured issuer.",
        )
    raise failure or BadRequest("error validating token: no known key successfully validated the token signature")


async def verify_with_keys(token: SignedToken, keys: Sequence[Key], algorithms: Sequence[str]) -> dict[str, Any] | None:
    """Return a token's claims if one of the keys verifies its signature, else None."""
    for start in range(0, len(keys), _KEYS_PER_YIELD):
        claims = token.verify_claims(keys[start : start + _KEYS_PER_YIELD], algorithms)
        if claims is not None:
            return claims
        await asyncio.sleep(0)
    return None
