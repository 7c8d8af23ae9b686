"""Renew the token of a transit seal. With an expired token, the node would stay sealed after a restart."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

import structlog

from strongroom_node.seals.transit.client import TransitRequestRejected, TransitResponse
from strongroom_storage.seal.errors import SealRefused, SealUnavailable

RETRY_INTERVAL_SECONDS: Final = 10.0
"""Delay before a failed renewal is retried. With a third of the TTL left, even a one-minute token allows a retry."""

_RENEWAL_DELAY_SECONDS_MIN: Final = 1.0
_RENEWAL_TTL_FRACTION: Final = 2 / 3
"""The fraction of the TTL after which to renew, as in Vault's clients."""

log = structlog.get_logger("seals")


class RenewalClient(Protocol):
    """The part of a client that renewal needs."""

    async def post(self, path: str, body: dict[str, object]) -> TransitResponse:
        """Send a POST and return the response. Raises SealUnavailable, SealRefused or TransitRequestRejected."""
        ...


def compute_renewal_delay(lease_seconds: float, *, is_renewable: bool) -> float | None:
    """Return the delay until the next renewal, or None if the token never expires or is not renewable."""
    if not is_renewable or lease_seconds <= 0:
        return None
    return max(lease_seconds * _RENEWAL_TTL_FRACTION, _RENEWAL_DELAY_SECONDS_MIN)


class TransitTokenRenewer:
    """Renews the token after two thirds of its TTL, for as long as the server allows."""

    def __init__(self, client: RenewalClient, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep) -> None:
        self._client = client
        self._sleep = sleep

    async def run(self) -> None:
        """Renew the token until the task is canceled or renewal is no longer possible."""
        is_retrying = was_renewed = False
        while True:
            try:
                response = await self._client.post("auth/token/renew-self", {})
            except SealUnavailable as error:
                if not is_retrying:
                    log.warning("seal token renewal failed; retrying", reason=str(error))
                is_retrying = True
                await self._sleep(RETRY_INTERVAL_SECONDS)
                continue
            except (SealRefused, TransitRequestRejected) as error:
                if was_renewed:
                    log.error("seal token can no longer be renewed", reason=str(error))  # noqa: TRY400 -- no traceback
                else:
                    log.warning("seal token renewal rejected; not retrying", reason=str(error))
                return
            ttl_seconds, is_renewable = _parse_lease(response)
            delay_seconds = compute_renewal_delay(ttl_seconds, is_renewable=is_renewable)
            if delay_seconds is None:
                if ttl_seconds > 0:
                    log.warning("seal token is not renewable and will expire", ttl_seconds=ttl_seconds)
                return
            if is_retrying:
                log.info("seal token renewed")
            is_retrying = False
            was_renewed = True
            await self._sleep(delay_seconds)


def _parse_lease(response: TransitResponse) -> tuple[float, bool]:
    """Return the token's TTL in seconds, and whether it is renewable."""
    auth = response.auth or {}
    ttl_seconds = auth.get("lease_duration")
    return (float(ttl_seconds) if isinstance(ttl_seconds, int) else 0.0), auth.get("renewable") is True
