"""End a lease whose secret is no longer used, also with a token that may not revoke leases."""

import asyncio
from typing import Final

from strongroom_client.client import RETRIES_DEFAULT
from strongroom_client.errors import ClientError, RequestFailed
from strongroom_client.session import Session

REVOKE_TIMEOUT_SECONDS: Final = 30.0
"""The limit on a revocation with its retries, whose delays add up to 16 s and outlast a failover."""


def is_token_invalid(error: Exception) -> bool:
    """Return whether the server reports the token as expired or revoked. After any other 403, it may work again."""
    return isinstance(error, RequestFailed) and error.status == 403 and "invalid token" in "".join(error.errors)


async def end_lease(session: Session, lease_id: str, source_path: str, token: str | None = None) -> str:
    """Revoke a lease, or else shorten it to one second. Return a warning if neither worked, and otherwise "".

    `source_path` issued the lease, and may start with a namespace, which a lease's ID omits. `token` is the lease's
    own. It replaces the session's, whose source could wait for a login.
    """
    path = f"sys/leases/revoke/{lease_id}"  # in the path, so that a policy can allow it for one role only
    try:
        async with asyncio.timeout(REVOKE_TIMEOUT_SECONDS):
            try:
                await session.request("PUT", path, token=token, idempotent=True, retries=RETRIES_DEFAULT)
            except RequestFailed as error:
                is_revoked = is_token_invalid(error)  # the server revokes a token's leases with it
                if not is_revoked and (error.status != 403 or not await _expire_lease(session, lease_id, token)):
                    raise
    except (ClientError, TimeoutError) as error:
        is_denied = isinstance(error, RequestFailed) and error.status == 403
        prefix = lease_id.rpartition("/")[0]
        namespace = source_path.removesuffix(prefix) if source_path.endswith(prefix) else ""
        hint = f'. The token needs "update" on {namespace}sys/leases/revoke/{prefix}/*' if is_denied else ""
        return f"A lease stays valid until it expires: {str(error) or f'{path} timed out'}{hint}"
    return ""


async def _expire_lease(session: Session, lease_id: str, token: str | None) -> bool:
    """Shorten a lease to one second, and return whether that worked. The default policy allows only renewals."""
    body = {"lease_id": lease_id, "increment": 1}
    try:
        response = await session.request(
            "PUT", "sys/leases/renew", body, token=token, idempotent=True, retries=RETRIES_DEFAULT
        )
        envelope = response.envelope()
    except ClientError:
        return False
    return envelope is not None and envelope.lease_duration <= 1
