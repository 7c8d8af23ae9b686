"""The components that handle a request. A worker process has only these; `core.py` adds the node's lifecycle."""

import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from strongroom_node.audit.broker import AuditBroker
from strongroom_node.core.acl_resolver import ACLResolver
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.connections import ExternalSystems
from strongroom_node.core.leased_secrets import LeasedSecrets
from strongroom_node.core.mounts.plugins import PluginCatalog
from strongroom_node.core.mounts.router import Router
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.core.settings import ClusterSettings
from strongroom_node.core.system_view import EngineServices
from strongroom_node.core.thread_pool import ENGINE_THREADS, LOGIN_THREADS, ThreadPool
from strongroom_node.core.token_support import CoreTokenSupport, declare_token_type
from strongroom_node.core.usage import NamespaceUsage
from strongroom_node.core.wrapping import ResponseWrapper
from strongroom_node.engines.identity import declare_identity_engine
from strongroom_node.expiration.index import LeaseIndex
from strongroom_node.expiration.intents import IntentStore
from strongroom_node.expiration.leases import LeaseStore
from strongroom_node.expiration.tasks import TaskRunner, TaskStore
from strongroom_node.expiration.worker import ExpirationWorker
from strongroom_node.identity.lockout import UserLockout
from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.store import PolicyStore
from strongroom_node.quotas.bucket import RateLimitBuckets
from strongroom_node.quotas.store import QuotaStore
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.telemetry.metrics import Metrics
from strongroom_node.tokens.store import TokenStore
from strongroom_node.tokens.ttl import TTLLimits
from strongroom_node.usage.counting import ProcessCounters
from strongroom_node.watch.registry import WatchRegistry
from strongroom_storage.barrier.barrier import Barrier


@dataclass(frozen=True, slots=True)
class Components:
    """All components that the pipeline's steps use, as assembled by `build_components`."""

    config: CoreConfig
    now: Callable[[], float]
    barrier: Barrier
    metrics: Metrics
    audit: AuditBroker
    settings: ClusterSettings
    mounts: MountTable
    plugins: PluginCatalog
    router: Router
    policies: PolicyStore
    identity: IdentityStore
    acl_resolver: ACLResolver
    lockout: UserLockout
    tokens: TokenStore
    secrets: LeasedSecrets
    leases: LeaseStore
    expiration: ExpirationWorker
    connections: ExternalSystems
    wrapping: ResponseWrapper
    quotas: QuotaStore
    engine_work: ThreadPool
    long_work: ThreadPool
    login_work: ThreadPool
    watchers: WatchRegistry
    usage: NamespaceUsage

    def close(self) -> None:
        """Stop the thread pools."""
        self.engine_work.stop()
        self.long_work.stop()
        self.login_work.stop()


def build_components(
    barrier: Barrier,
    config: CoreConfig,
    settings: ClusterSettings,
    audit: AuditBroker,
    metrics: Metrics,
    buckets: RateLimitBuckets,
    require_active: Callable[[], Awaitable[None]],
    now: Callable[[], float] = time.time,
) -> Components:
    """Construct all components without reading or starting anything.

    `buckets` count requests for all processes of the node. `require_active` raises NotActive unless this node is
    confirmed as the active node.
    """
    mounts = MountTable(barrier, TTLLimits(config.default_lease_ttl, config.max_lease_ttl))
    policies = PolicyStore(barrier, now)
    identity = IdentityStore(barrier, now)
    index = LeaseIndex(barrier)
    tokens = TokenStore(barrier, index, now)
    tasks = TaskStore(index)
    intents = IntentStore(barrier, index, tokens, now, require_active)
    services = _build_services(config, metrics, mounts, policies, identity, intents, tasks, now)
    plugins = PluginCatalog(barrier, services)
    router = Router(mounts, plugins.create_engine)
    acl_resolver = ACLResolver(policies, identity)
    secrets = LeasedSecrets(mounts, router)
    leases = LeaseStore(barrier, index, tokens, now, secrets)
    expiration = ExpirationWorker(leases, tokens, index, TaskRunner(tasks, secrets.run_task, now), now)
    plugins.register(
        declare_token_type(tokens, CoreTokenSupport(mounts, router, policies, identity, acl_resolver, expiration))
    )
    plugins.register(declare_identity_engine(identity, mounts.get_by_accessor, lambda: plugins.list_names("auth")))
    return Components(
        config=config,
        now=now,
        barrier=barrier,
        metrics=metrics,
        audit=audit,
        settings=settings,
        mounts=mounts,
        plugins=plugins,
        router=router,
        policies=policies,
        identity=identity,
        acl_resolver=acl_resolver,
        lockout=UserLockout(now, config.user_lockout),
        tokens=tokens,
        secrets=secrets,
        leases=leases,
        expiration=expiration,
        connections=services.connections,
        wrapping=ResponseWrapper(barrier, tokens, now, api_address=lambda: config.api_addr),
        quotas=QuotaStore(barrier, now, buckets),
        engine_work=services.engine_work,
        long_work=services.long_work,
        login_work=services.login_work,
        watchers=WatchRegistry(),
        usage=NamespaceUsage(ProcessCounters(now, is_enabled=config.tracks_usage), ROOT_ID, barrier.view, mounts, now),
    )


def _build_services(
    config: CoreConfig,
    metrics: Metrics,
    mounts: MountTable,
    policies: PolicyStore,
    identity: IdentityStore,
    intents: IntentStore,
    tasks: TaskStore,
    now: Callable[[], float],
) -> EngineServices:
    """Construct the services that engines may use."""
    return EngineServices(
        now=now,
        mounts=mounts,
        policies=policies,
        identity=identity,
        engine_work=ThreadPool("engine", ENGINE_THREADS),
        long_work=ThreadPool("long", ENGINE_THREADS),
        login_work=ThreadPool("login", LOGIN_THREADS, lambda: metrics.handled_count),
        api_address=config.api_addr.rstrip("/"),
        undo_window=config.undo_window,
        intents=intents,
        tasks=tasks,
        connections=ExternalSystems(metrics, now),
    )
