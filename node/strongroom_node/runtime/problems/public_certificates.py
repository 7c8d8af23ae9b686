"""Report the certificates that a `pki-external-ca` mount should have renewed. Only such a mount imports the engine."""

import heapq
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from strongroom_node.problems.declared import security
from strongroom_node.problems.listing import PROBLEMS_PER_CODE_MAX
from strongroom_node.problems.problem import VALUE_CHARACTERS_MAX, Problem, format_period
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_storage.view import StorageView

MOUNT_TYPE: Final = "pki-external-ca"
RENEWALS_PER_MOUNT_MAX: Final = PROBLEMS_PER_CODE_MAX
"""A scan retains only the renewals that are overdue first, and those that expire first. The list shows no more."""

_INVENTORY_MODULE: Final = "strongroom_node.engines.pki_external_ca.inventory"


class ExpectedRenewal(NamedTuple):
    """A certificate that needs a successor by `overdue_time`."""

    mount: str
    role_name: str
    names: str
    overdue_time: float
    not_after: float
    is_revoked: bool
    window_end: float
    last_error: str
    watched_until: float


async def list_expected_renewals(view: StorageView, mount: str, now: float) -> list[ExpectedRenewal]:
    """List the most urgent of a mount's certificates that are renewed automatically, or still being fetched."""
    await import_in_thread(_INVENTORY_MODULE)
    from strongroom_node.engines.pki_external_ca import inventory  # noqa: PLC0415 -- slow to import

    renewals = [
        ExpectedRenewal(
            mount=mount,
            role_name=watched.role_name,
            names=",".join(watched.identifiers)[:VALUE_CHARACTERS_MAX],
            overdue_time=watched.overdue_time,
            not_after=watched.not_after,
            is_revoked=watched.is_revoked,
            window_end=watched.window_end,
            last_error=watched.last_error[:VALUE_CHARACTERS_MAX],
            watched_until=watched.watched_until,
        )
        async for watched in inventory.iter_watched_certificates(view)
        if now < watched.watched_until
    ]
    overdue_first = heapq.nsmallest(RENEWALS_PER_MOUNT_MAX, renewals, key=lambda each: each.overdue_time)
    expiring_first = heapq.nsmallest(RENEWALS_PER_MOUNT_MAX, renewals, key=lambda each: each.not_after)
    return list(dict.fromkeys(overdue_first + expiring_first))


def check_renewal(renewal: ExpectedRenewal, now: float, *, is_tenant: bool) -> Iterator[Problem]:
    """Report a renewal that is overdue."""
    if not renewal.overdue_time <= now < renewal.watched_until:
        return
    fields: dict[str, Any] = {
        "mount": renewal.mount,
        "subject": renewal.names,
        "role": renewal.role_name,
        "is_tenant": is_tenant,
    }
    if now > renewal.not_after:
        yield security.PUBLIC_CERTIFICATE_EXPIRED.report(renewal.last_error, since=renewal.not_after, **fields)
    elif renewal.is_revoked:  # its `overdue_time` is not when the renewal failed
        yield security.PUBLIC_CERTIFICATE_EXPIRING.report(renewal.last_error, state="is revoked", **fields)
    else:
        state = f"expires in {format_period(renewal.not_after - now)}"
        state += ", and is past the CA's renewal window, so it may be revoked" if now >= renewal.window_end else ""
        fields |= {"state": state, "since": renewal.overdue_time}
        yield security.PUBLIC_CERTIFICATE_EXPIRING.report(renewal.last_error, **fields)
