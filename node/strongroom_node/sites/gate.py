"""Admission control for requests on a replication secondary, in the core process and in workers."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final

from strongroom_cluster.shipping.timelines import has_write
from strongroom_node.ha.forwarder import INDEX_TIMEOUT_SECONDS
from strongroom_node.ha.index_header import OtherClusterIndex
from strongroom_node.sdk.errors import PreconditionFailed
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sites.state import SiteState, SiteStore
from strongroom_storage.errors import NotActive, WriteFenced

POLL_INTERVAL_SECONDS: Final = 0.02
"""How often a request checks whether the write or token that it needs has been replicated."""


class SiteGate:
    """A worker's admission control. While this cluster (site) is a secondary, the core process handles all requests."""

    def __init__(self, store: SiteStore) -> None:
        self.is_restricted = False
        """Whether requests must pass `admit`. On a primary, this check is replication's only cost per request."""
        self.store = store
        self.store.on_changed.append(self._update_restriction)

    async def admit(self, request: Request) -> TokenEntry | None:  # noqa: ARG002 -- the core process decides
        """Raise unless this process may handle the request. Return the entry of its DR operation token, if valid."""
        raise NotActive("the core process handles the requests of a secondary")

    def translate_fencing_error(self, request: Request, error: WriteFenced) -> Exception:  # noqa: ARG002 -- as above
        """Return the error for a request whose write was rejected because this site is not the primary."""
        return error

    async def wait_for_other_cluster_index(
        self, required: OtherClusterIndex, catch_up: Callable[[], Awaitable[int]]
    ) -> None:
        """Wait until this node has a write that another site acknowledged. Raises PreconditionFailed.

        `required` is the exception that carries the write's cluster ID and index; it is re-raised for an unknown site.
        A timeline is a period during which one site was the primary.
        """
        deadline = time.monotonic() + INDEX_TIMEOUT_SECONDS
        while True:
            await catch_up()
            state = self.store.state
            if has_write(state.timelines, self.store.read_progress().position, required.cluster_id, required.index):
                return
            sites = {timeline.site for timeline in state.timelines} | {link.peer_site for link in state.active_links}
            if required.cluster_id not in sites:
                raise required
            if time.monotonic() >= deadline:
                raise PreconditionFailed("this site has not received the write required by X-Vault-Index")
            await asyncio.sleep(POLL_INTERVAL_SECONDS)

    def _update_restriction(self, _previous: SiteState) -> None:
        self.is_restricted = self.store.state.is_secondary
