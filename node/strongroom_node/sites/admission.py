"""Decide what a secondary does with a request: serve it, redirect it to the primary, or reject it.

A site is one cluster that takes part in replication. A timeline is a period with one primary site, so each promotion
starts a new timeline. A link holds the keys and addresses with which this site reaches another.
"""

import asyncio
import hashlib
import hmac
import time
from typing import Final

from msgspec.structs import replace

from strongroom_node.core.ceremonies.access import CeremonyAccess, CeremonyFamily
from strongroom_node.core.pipeline import read_body
from strongroom_node.ha.forwarder import INDEX_TIMEOUT_SECONDS, READ_OPERATIONS
from strongroom_node.namespaces.inline_login import PATH_HEADER
from strongroom_node.sdk.errors import BadRequest, NoActiveNode, RedirectToActive, Unavailable
from strongroom_node.sdk.path import Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.sites.announcer import Announcer
from strongroom_node.sites.context import SiteContext
from strongroom_node.sites.gate import POLL_INTERVAL_SECONDS, SiteGate
from strongroom_node.sites.sender import NOT_PRIMARY
from strongroom_node.sites.state import Phase, SiteState
from strongroom_node.tokens.ids import generate_service_token
from strongroom_storage.errors import WriteFenced

PATH_DISABLED: Final = "path disabled in replication DR secondary mode"
"""The error message for a path that a secondary does not serve. It is Vault's text."""

OPERATION_TOKEN_FIELD: Final = "dr_operation_token"
OPERATION_TOKEN_TTL_SECONDS: Final = 24 * 3600.0

_OPERATION_TOKEN_HEADER: Final = "X-Vault-DR-Operation-Token"

TOKEN_UNVERIFIABLE: Final = (
    "this site is further behind its primary than max_staleness allows, so it cannot check whether the token was"
    " revoked; use a DR operation token (operator generate-root -dr-token)"
)


class CoreSiteGate(SiteGate):
    """Decides, in the core process, whether this site's replication role allows it to serve a request.

    `announcer` exchanges status with the other sites. `ceremony_access` determines whether a rekey needs a token.
    """

    def __init__(self, context: SiteContext, announcer: Announcer, ceremony_access: CeremonyAccess) -> None:
        super().__init__(context.store)
        self._context = context
        self._announcer = announcer
        self._ceremony_access = ceremony_access
        self.is_starting = False
        """Whether this node of a primary site must still check, after an unseal, if another site was promoted."""

    def set_starting(self, *, is_starting: bool) -> None:
        """Start or stop delaying requests after an unseal, and recompute `is_restricted`."""
        self.is_starting = is_starting
        self._update_restriction(self.store.state)

    @property
    def can_serve_reads(self) -> bool:
        """Return whether this node of a secondary is configured to serve reads, and is within `max_staleness`."""
        return self.store.state.serves_reads and self._is_within_max_staleness

    @property
    def _is_following(self) -> bool:
        return self.store.state.phase in {Phase.STREAMING, Phase.COPYING}

    @property
    def _is_within_max_staleness(self) -> bool:
        return self._is_following and self._context.lag_seconds < self.store.state.max_staleness_seconds

    def describe_health(self) -> dict[str, str | bool]:
        """Return the fields of `sys/health` that depend on the site's replication role."""
        if self.is_starting:
            return {"replication_dr_mode": "primary", "reads_failing": True}
        mode = "secondary" if self.is_restricted else self.store.state.mode
        return {"replication_dr_mode": mode, "performance_standby": self.can_serve_reads}

    async def admit(self, request: Request) -> TokenEntry | None:
        """Return the entry of the request's DR operation token, if it is valid for the path.

        Raises BadRequest, RedirectToActive or Unavailable if this node may not handle the request.
        """
        while self.is_starting:  # noqa: ASYNC110 -- a few seconds, once after an unseal
            await asyncio.sleep(POLL_INTERVAL_SECONDS)
        if not self.is_restricted:
            return None
        secondary_flags = self._find_on_secondary_flags(request)
        if OnSecondary.LOCAL in secondary_flags:
            return await self._admit_local(request, secondary_flags)
        if not self._is_read_replica() or OnSecondary.NO_REDIRECT in secondary_flags:
            raise BadRequest(PATH_DISABLED)
        if PATH_HEADER in request.headers or not self._is_read(request):
            raise self._build_redirect()
        if self.can_serve_reads:
            await self._wait_for_token(request.token)
        if not self.can_serve_reads:
            raise NoActiveNode("this secondary is further behind its primary than max_staleness allows")
        return None

    def translate_fencing_error(self, request: Request, error: WriteFenced) -> Exception:
        """Return the error for a request whose write was rejected because this site is not the primary."""
        if request.has_effect:
            return Unavailable("this site stopped being the primary during the request, which may have had an effect")
        if OnSecondary.LOCAL not in self._find_on_secondary_flags(request):
            return self._build_redirect() if self._is_read_replica() else BadRequest(PATH_DISABLED)
        return BadRequest(PATH_DISABLED) if self.store.barrier.fence.prefixes else error

    def find_operation_token_entry(self, request: Request) -> TokenEntry | None:
        """Return the entry of the request's DR operation token, if it is valid for the path."""
        state = self.store.state
        if not state.is_secondary or OnSecondary.LOCAL not in (
            secondary_flags := self._find_on_secondary_flags(request)
        ):
            return None
        if self._is_within_max_staleness and OnSecondary.OPERATION_TOKEN not in secondary_flags:
            return None
        is_valid = hmac.compare_digest(_hash_token(request.token), state.operation_token_hash)
        if not is_valid or self._context.now() >= state.operation_token_expire_time:
            return None
        return TokenEntry(key="", policies=("root",), path="sys/replication/dr", display_name="dr-operation-token")

    async def create_operation_token(self) -> str:
        """Create a DR operation token, which replaces the previous one. Raises BadRequest unless on a secondary."""
        token = generate_service_token()
        state = self.store.read_latest()
        require_secondary(state)
        expire_time = self._context.now() + OPERATION_TOKEN_TTL_SECONDS
        await self.store.write(
            replace(state, operation_token_hash=_hash_token(token), operation_token_expire_time=expire_time)
        )
        return token

    async def revoke_operation_token(self, token: str) -> None:
        """Revoke a DR operation token. Raises BadRequest if it is not the current one."""
        state = self.store.read_latest()
        if not hmac.compare_digest(_hash_token(token), state.operation_token_hash):
            raise BadRequest(f"{OPERATION_TOKEN_FIELD} is not the current DR operation token")
        await self.store.write(replace(state, operation_token_hash=b"", operation_token_expire_time=0.0))

    async def _admit_local(self, request: Request, secondary_flags: OnSecondary) -> TokenEntry | None:
        if PATH_HEADER in request.headers:  # a login needs the primary, but this path cannot be redirected
            raise BadRequest("a secondary does not support inline authentication on its own paths; use a token")
        if OnSecondary.OPERATION_TOKEN in secondary_flags:
            await self._use_operation_token(request, secondary_flags)
        if OnSecondary.STALE_TOKENS not in secondary_flags:
            await self._reject_stale_token(request, secondary_flags)
        return self.find_operation_token_entry(request)

    def _update_restriction(self, _previous: SiteState) -> None:
        is_superseded = self._announcer.has_found_newer_primary
        self.is_restricted = self.is_starting or is_superseded or self.store.state.is_secondary

    def _find_on_secondary_flags(self, request: Request) -> OnSecondary:
        """Return the `on_secondary` flags that the request's path declares for its operation."""
        declaration = self._context.namespaces.root.components.router.find_built_in_declaration(
            request.path, request.operation
        )
        is_read = request.operation in READ_OPERATIONS
        if declaration is None:
            # The path may exist in a later version that the primary runs, and may be one that must not be redirected.
            return OnSecondary.NO_REDIRECT if request.path.startswith("sys/") and not is_read else OnSecondary.DEFAULT
        secondary_flags = declaration.on_secondary
        if not is_read and declaration.on_secondary_write is not None:
            secondary_flags = declaration.on_secondary_write
        # Only the root namespace has site-local paths.
        return secondary_flags & OnSecondary.NO_REDIRECT if request.namespace else secondary_flags

    def _is_read_replica(self) -> bool:
        state = self.store.state
        has_primary_data = bool(state.timelines) and state.timelines[-1].site != self._context.site_id
        return state.serves_reads and self._is_following and has_primary_data

    async def _reject_stale_token(self, request: Request, secondary_flags: OnSecondary) -> None:
        """Raise NoActiveNode if the primary may have revoked the token more than `max_staleness` ago.

        A path that needs no token is served as if the request had none.
        """
        has_own_tokens = not self.store.state.timelines  # until the primary's data is first copied here
        if not request.token or has_own_tokens or self.find_operation_token_entry(request):
            return
        deadline = time.monotonic() + INDEX_TIMEOUT_SECONDS
        while self._is_following and not self._is_within_max_staleness and time.monotonic() < deadline:  # noqa: ASYNC110 -- waits for the first pull
            await asyncio.sleep(POLL_INTERVAL_SECONDS)
        if self._is_within_max_staleness or not self.is_restricted:
            return
        route, path = self._context.namespaces.router.find_route(request)
        matched = None if route is None else route.match(path[len(route.mount.path) :], request.operation)
        needs_token = OnSecondary.REKEY_ACCESS in secondary_flags and self._ceremony_access.needs_token(
            CeremonyFamily.REKEY
        )
        if matched is None or not matched[0].unauthenticated or needs_token:
            raise NoActiveNode(TOKEN_UNVERIFIABLE)
        request.token = ""

    def _is_read(self, request: Request) -> bool:
        """Return whether a request is expected to change nothing and to call no external system."""
        route, path = self._context.namespaces.router.find_route(request)
        matched = None if route is None else route.match(path[len(route.mount.path) :], request.operation)
        if route is None or matched is None:
            return request.operation in READ_OPERATIONS
        declaration = matched[0]
        is_login = route.type.is_auth and declaration.unauthenticated
        if request.wrap_ttl or declaration.where is Where.ACTIVE or is_login:
            return False
        if request.operation in READ_OPERATIONS:
            return not declaration.side_effects
        return route.select_node(path, request.operation) is Where.ANY_NODE

    async def _wait_for_token(self, token: str) -> None:
        """If the token is unknown, wait until this site has replicated the primary's writes from before this call.

        A token that the primary has just issued therefore works here at once.
        """
        namespaces = self._context.namespaces
        arrived_at = time.monotonic()
        while (
            token and self._context.caught_up_at < arrived_at and time.monotonic() < arrived_at + INDEX_TIMEOUT_SECONDS
        ):
            token_namespace = namespaces.store.find_by_suffix(token)
            runtime = namespaces.root if token_namespace is None else namespaces.open(token_namespace.namespace.id)
            if runtime.components.tokens.lookup(token) is not None:
                return
            await asyncio.sleep(POLL_INTERVAL_SECONDS)

    async def _use_operation_token(self, request: Request, secondary_flags: OnSecondary) -> None:
        """Authenticate the request by `dr_operation_token` or its header, as Vault's clients send them."""
        await read_body(request)
        token = request.data.get(OPERATION_TOKEN_FIELD) or request.headers.get(_OPERATION_TOKEN_HEADER)
        if isinstance(token, str) and token:
            if OnSecondary.READ_BY_PUT in secondary_flags:
                request.operation = Operation.READ
            request.token = token
            request.data = {name: value for name, value in request.data.items() if name != OPERATION_TOKEN_FIELD}

    def _build_redirect(self) -> RedirectToActive | NoActiveNode:
        state = self.store.state
        link = state.links[state.upstream]
        link_status = self._context.get_link_status(link.id)
        address = link_status.address
        if link_status.error == NOT_PRIMARY:  # it may redirect too, which Vault's Go client takes for a success
            return NoActiveNode(f"this request must go to the primary, but {NOT_PRIMARY}")
        if not link.addresses:
            return NoActiveNode("this request must go to the primary, which has no api_addr")
        return RedirectToActive(address if address in link.addresses else link.addresses[0])


def require_secondary(state: SiteState) -> None:
    """Raise BadRequest unless the site is a secondary."""
    if not state.is_secondary:
        raise BadRequest(f"this cluster is not a DR secondary; its mode is {state.mode}")


def _hash_token(token: str) -> bytes:
    return hashlib.sha256(token.encode(errors="replace")).digest()
