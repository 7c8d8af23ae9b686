"""The window that one mount's engine has on the node."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

from strongroom_node.core.blocking import Blocking
from strongroom_node.core.connections import Connections
from strongroom_node.core.mounts import MountTable
from strongroom_node.core.rights import Rights
from strongroom_node.expiration.intents import Intents
from strongroom_node.expiration.lease import Making
from strongroom_node.expiration.tasks import Tasks, task_key
from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.store import PolicyStore
from strongroom_node.policy.template import fill_text
from strongroom_node.sdk.connections import Connection
from strongroom_node.sdk.intents import Intent
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Secret
from strongroom_node.sdk.tasks import Task
from strongroom_storage.transaction import Transaction

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class EngineServices:
    """The parts of a node that engines may use. `api_address` is the URL at which clients reach it."""

    now: Callable[[], float]
    mounts: MountTable
    policies: PolicyStore
    identity: IdentityStore
    engine_work: Blocking
    long_work: Blocking
    login_work: Blocking
    api_address: str
    intents: Intents
    tasks: Tasks
    connections: Connections


class MountSystemView:
    """Implements `sdk.system.SystemView` for one mount."""

    def __init__(self, services: EngineServices, mount: Mount) -> None:
        self._services = services
        self._mount = mount
        self.now = services.now

    def default_lease_ttl(self) -> float:
        """Seconds a lease lasts when nobody says."""
        return self._services.mounts.limits(self._mount).default

    def max_lease_ttl(self) -> float:
        """Seconds a lease may last."""
        return self._services.mounts.limits(self._mount).max

    def run_blocking(self, work: Callable[..., T], *args: Any) -> Awaitable[T]:
        """Run `work` in a thread. Logins have threads of their own, so that a storm of them holds up no engine."""
        return (self._services.login_work if self._mount.is_auth else self._services.engine_work).run(work, *args)

    def run_long(self, work: Callable[..., T], *args: Any) -> Awaitable[T]:
        """Run `work` in a thread for long work, so that nothing short waits behind it."""
        return self._services.long_work.run(work, *args)

    def generate_password(self, policy: str) -> str:
        """A password by the named password policy."""
        return self._services.policies.generate_password(policy)

    def entity_info(self, entity_id: str) -> dict[str, Any] | None:
        """Name, metadata and aliases of an entity."""
        return self._services.identity.entity_info(entity_id)

    def fill_template(self, text: str, entity_id: str, refused: str = "") -> str | None:
        """A text with its identity templates filled in."""
        return fill_text(text, self._services.identity.template_context(entity_id) if entity_id else None, refused)

    async def is_allowed_at(self, request: Request, relative: str) -> bool:
        """Return whether the caller's policies would allow the same request on another path of this mount."""
        if request.auth is None or request.declaration is None:
            return False
        acl = await Rights(self._services.policies, self._services.identity).read(
            request.auth, request.identity_policies
        )
        path, wrap_ttl = self._mount.path + relative, request.wrap_ttl
        decision = acl.check(request.operation, path, request.data, wrap_ttl, wrap_ttl > 0, request.declaration.fields)
        return decision.allowed and (decision.sudo or not request.declaration.sudo)

    def intend(
        self,
        request: Request,
        secret: Secret,
        *,
        system: str = "",
        wait_seconds: float = 0.0,
        again_seconds: float = 0.0,
    ) -> Intent:
        """The lease of a secret that is about to be made."""
        mounts, mount = self._services.mounts, self._mount
        require_live = partial(mounts.require_live, mount, request.path)
        making = Making(wait_seconds, again_seconds)
        return self._services.intents.intend(request, secret, mounts.limits(mount), require_live, making, system)

    def has_lease(self, lease_id: str) -> bool:
        """Whether there is such a lease."""
        return self._services.intents.is_stored(lease_id)

    def connection(self, system: str = "") -> Connection:
        """What this node knows of a system outside."""
        return self._services.connections.of(self._mount, system)

    async def require_active(self) -> None:
        """Raise NotActive unless it is certain that this node is the active one."""
        await self._services.intents.require_active()

    async def retry_removals(self, system: str = "") -> None:
        """Try a system and its irrevocable leases again."""
        self._services.connections.of(self._mount, system).retry()
        await self._services.intents.retry(self._mount.accessor, system)

    def schedule(self, tx: Transaction, kind: str, name: str, at: float, system: str = "") -> None:
        """Have a task done at a time."""
        key = task_key(self._mount.accessor, kind, name)
        self._services.tasks.put(tx, key, Task(at=at, system=system) if at else None)

    def task(self, kind: str, name: str) -> Task | None:
        """A task as it stands."""
        return self._services.tasks.get(task_key(self._mount.accessor, kind, name))

    def api_address(self) -> str:
        """The URL at which clients reach this node."""
        return self._services.api_address
