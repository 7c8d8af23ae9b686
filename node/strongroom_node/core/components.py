"""The components of one namespace, which handle its requests. `services.py` has those that all namespaces share."""

import weakref
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from strongroom_node.audit.broker import AuditBroker
from strongroom_node.core.acl_resolver import ACLResolver
from strongroom_node.core.approvals.step import ApprovalStep
from strongroom_node.core.approvals.store import ApprovalStore
from strongroom_node.core.authorizer import Authorizers
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.dependencies import DescendantAccess, NamespaceDependencies
from strongroom_node.core.hold import TakeoverHold
from strongroom_node.core.leased_secrets import LeasedSecrets
from strongroom_node.core.mounts import external
from strongroom_node.core.mounts.connections import ExternalSystems
from strongroom_node.core.mounts.deletions import DeletionService
from strongroom_node.core.mounts.plugins import PluginCatalog
from strongroom_node.core.mounts.router import EngineFactory, Router
from strongroom_node.core.mounts.system_view import EngineServices
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.core.offboarding.service import TASK_KIND, OffboardingService
from strongroom_node.core.scheduling.thread_pool import PoolShare
from strongroom_node.core.services import NodeServices
from strongroom_node.core.settings import ClusterSettings
from strongroom_node.core.token_support import CoreTokenSupport, build_token_engine_type
from strongroom_node.core.usage import NamespaceUsage
from strongroom_node.core.wrapping import ResponseWrapper
from strongroom_node.engines.identity import declare_identity_engine
from strongroom_node.events.feed import EventFeed
from strongroom_node.events.leases import LeaseEventSender
from strongroom_node.events.sender import ScopedEventSender
from strongroom_node.expiration.intents import IntentStore
from strongroom_node.expiration.leases import LeaseStore
from strongroom_node.expiration.tasks import TaskRunner, TaskStore, build_task_key
from strongroom_node.expiration.worker import ExpirationWorker
from strongroom_node.external_keys import records as external_key_records
from strongroom_node.external_keys.service import ExternalKeyService
from strongroom_node.identity.imported_lockouts import ImportedLockouts
from strongroom_node.identity.lockout import UserLockout
from strongroom_node.identity.store import IdentityStore
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.policy.store import PolicyStore
from strongroom_node.quotas.store import QuotaStore
from strongroom_node.sdk.errors import RootNamespaceOnly
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.tasks import Task
from strongroom_node.sync import store as sync_store
from strongroom_node.telemetry.metrics import Metrics
from strongroom_node.tokens.store import TokenStore
from strongroom_node.tokens.ttl import TTLLimits
from strongroom_node.watch.registry import WatchRegistry
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction


@dataclass(frozen=True, slots=True)
class Components:
    """All components that the pipeline's steps and the paths below `sys/` use in one namespace.

    `scope` is the namespace's part of the store. Only the root namespace has the `barrier`, `settings` and `quotas`.
    """

    namespace: Namespace
    scope: Scope
    descendants: DescendantAccess
    """Access to the components of this namespace's descendants."""
    config: CoreConfig
    now: Callable[[], float]
    metrics: Metrics
    audit: AuditBroker
    mounts: MountTable
    plugins: PluginCatalog
    router: Router
    policies: PolicyStore
    identity: IdentityStore
    offboarding: OffboardingService
    deletions: DeletionService
    acl_resolver: ACLResolver
    authorizers: Authorizers
    lockout: UserLockout
    imported_lockouts: ImportedLockouts
    """The user lockouts that `operator takeover` converted from a Vault or OpenBao backup."""
    tokens: TokenStore
    secrets: LeasedSecrets
    leases: LeaseStore
    expiration: ExpirationWorker
    connections: ExternalSystems
    """The external systems, such as databases, that the namespace's engines connect to."""
    wrapping: ResponseWrapper
    approvals: ApprovalStep
    """The pipeline step for control groups."""
    engine_pool: PoolShare
    long_work_pool: PoolShare
    """The namespace's share of the thread pool for long-running calls, such as key generation."""
    login_pool: PoolShare
    watchers: WatchRegistry
    events: ScopedEventSender
    event_feed: EventFeed
    usage: NamespaceUsage
    sync: sync_store.SyncStore
    external_keys: ExternalKeyService
    takeover_hold: TakeoverHold
    """Blocks changes to external systems after `operator takeover`, until an operator activates the cluster."""
    _node: NodeServices | None

    @property
    def node(self) -> NodeServices:
        """Return the node's services. Raises RootNamespaceOnly in any other namespace."""
        if self._node is None:
            raise RootNamespaceOnly
        return self._node

    @property
    def barrier(self) -> Barrier:
        """Return the barrier over the whole store. Raises RootNamespaceOnly."""
        return self.node.barrier

    @property
    def settings(self) -> ClusterSettings:
        """Return the cluster's settings. Raises RootNamespaceOnly."""
        return self.node.settings

    @property
    def quotas(self) -> QuotaStore:
        """Return the cluster's rate limits. Raises RootNamespaceOnly."""
        return self.node.quotas


def build_components(node: NodeServices, deps: NamespaceDependencies) -> Components:
    """Construct a namespace's components without reading or starting anything."""
    namespace, scope, config, now = deps.namespace, deps.scope, node.config, node.now
    mounts = MountTable(scope, TTLLimits(config.default_lease_ttl, config.max_lease_ttl), deps.child_namespace_names)
    policies, identity = _build_policy_stores(node, deps)
    index = LeaseIndex(scope, node.lease_rate_limiter)
    tokens = deps.create_token_store(index)
    acl_resolver = deps.create_acl_resolver(policies, identity, tokens)
    # The catalog creates the router's engines, and gives them services that use the router.
    router = _build_router(node, mounts, lambda mount: plugins.create_engine(mount))  # noqa: PLW0108
    authorizers = Authorizers(acl_resolver, router)
    wrapping, approvals = _build_wrapping(node, deps, tokens, acl_resolver)
    services = _build_engine_services(
        node, scope, mounts, policies, identity, acl_resolver, authorizers, index, tokens, wrapping
    )
    plugins = PluginCatalog(scope, services, node.installed_plugins)
    router.on_all_closed.append(services.external_keys.close_backends)
    secrets = LeasedSecrets(mounts, router, node.takeover_hold, now)
    leases, expiration = _build_expiration(node, deps, index, tokens, secrets, services.tasks)
    support = CoreTokenSupport(mounts, router, policies, identity, authorizers, expiration, leases, deps.descendants)
    plugins.register(build_token_engine_type(tokens, support))
    offboarding = _register_identity_engine(node, deps, plugins, services, identity, tokens, authorizers)
    return Components(
        namespace=namespace,
        scope=scope,
        descendants=deps.descendants,
        config=config,
        now=now,
        metrics=node.metrics,
        audit=node.audit,
        mounts=mounts,
        plugins=plugins,
        router=router,
        policies=policies,
        identity=identity,
        offboarding=offboarding,
        deletions=services.deletions,
        acl_resolver=acl_resolver,
        authorizers=authorizers,
        lockout=services.lockout,
        imported_lockouts=node.imported_lockouts,
        tokens=tokens,
        secrets=secrets,
        leases=leases,
        expiration=expiration,
        connections=services.external_systems,
        wrapping=wrapping,
        approvals=approvals,
        engine_pool=services.engine_pool,
        long_work_pool=services.long_work_pool,
        login_pool=services.login_pool,
        watchers=node.watchers,
        events=services.events,
        event_feed=node.event_feed,
        usage=NamespaceUsage(node.counters, namespace.id, scope.view, mounts, now, identity=identity, router=router),
        sync=services.sync,
        external_keys=services.external_keys,
        takeover_hold=node.takeover_hold,
        _node=node if namespace.is_root else None,
    )


def _register_identity_engine(
    node: NodeServices,
    deps: NamespaceDependencies,
    plugins: PluginCatalog,
    services: EngineServices,
    identity: IdentityStore,
    tokens: TokenStore,
    authorizers: Authorizers,
) -> OffboardingService:
    """Register the type of `identity/`, and return the service with which it and `sys/` offboard entities."""
    mounts = services.mounts
    tasks = services.tasks

    def schedule(tx: Transaction, entity_id: str, task: Task) -> None:
        tasks.put(tx, build_task_key(mounts.all()["sys/"].accessor, TASK_KIND, entity_id), task)

    metrics = node.metrics
    # Tenants choose the names of their clients and namespaces, so those must not create series.
    tenant = deps.namespace.path.partition("/")[0]

    def count_scim_problem(client: str, problem: str) -> None:
        metrics.counter("scim.problems", client=f"{tenant}/" if tenant else client, problem=problem).add()

    offboarding = OffboardingService(deps.namespace, identity, deps.descendants, schedule, node.now)
    list_auth_types = partial(plugins.list_names, "auth")
    plugins.register(
        declare_identity_engine(
            identity,
            mounts.get_by_accessor,
            list_auth_types,
            tokens.lookup_access_grant,
            offboarding,
            services.policies,
            weakref.proxy(authorizers),  # weak, as in `_build_engine_services`
            count_scim_problem,
            services.deletions.end_entity_access,
            services.deletions.user_aliases.prepare_deletion,
            services.deletions.user_aliases.block_former_users,
        )
    )
    return offboarding


def _build_router(node: NodeServices, mounts: MountTable, create_engine: EngineFactory) -> Router:
    return Router(mounts, create_engine, node.path_tables, node.engine_close_tasks, node.takeover_hold.is_on_hold)


def _build_policy_stores(node: NodeServices, deps: NamespaceDependencies) -> tuple[PolicyStore, IdentityStore]:
    """Construct the stores from which a caller's policies are resolved. Their caches use the tenant's share."""
    scope, tenant, is_root = deps.scope, deps.namespace.tenant, deps.namespace.is_root
    offload = PoolShare(node.policy_pool, tenant).run
    policies = PolicyStore(scope, node.now, node.policy_budgets, has_root=is_root, offload=offload, tenant=tenant)
    return policies, IdentityStore(scope, node.now, node.entity_budget, deps.list_ancestor_views("identity/"), tenant)


def _build_expiration(
    node: NodeServices,
    deps: NamespaceDependencies,
    index: LeaseIndex,
    tokens: TokenStore,
    secrets: LeasedSecrets,
    tasks: TaskStore,
) -> tuple[LeaseStore, ExpirationWorker]:
    sender = LeaseEventSender(node.event_log, deps.namespace, node.now)
    leases = LeaseStore(
        deps.scope, index, tokens, node.now, secrets, on_deleted=sender, record_duration=node.metrics.record_duration
    )
    task_runner = TaskRunner(tasks, secrets.run_task, node.now, node.monotonic, hold=secrets)
    return leases, ExpirationWorker(leases, tokens, index, task_runner, node.now, deps.schedule_expiration)


def _build_wrapping(
    node: NodeServices, deps: NamespaceDependencies, tokens: TokenStore, acl_resolver: ACLResolver
) -> tuple[ResponseWrapper, ApprovalStep]:
    """Construct the components that issue wrapping tokens, which can be unwrapped from any namespace."""

    def find_wrapper(token: str) -> ResponseWrapper | None:
        issuer = deps.find_issuing_namespace_components(token)
        return None if issuer is None else issuer.wrapping

    def find_approvals(token: str) -> ApprovalStep | None:
        issuer = deps.find_issuing_namespace_components(token)
        return None if issuer is None else issuer.approvals

    scope = deps.scope
    now = node.now
    key_view = node.barrier.view("core/")
    wrapping = ResponseWrapper(scope, tokens, now, lambda: node.config.api_addr, key_view, find_wrapper)
    store = ApprovalStore(scope, tokens, wrapping, now)
    events = ScopedEventSender(node.event_log, deps.namespace)
    return wrapping, ApprovalStep(store, acl_resolver, events, now, deps.run_request, find_approvals)


def _build_engine_services(
    node: NodeServices,
    scope: Scope,
    mounts: MountTable,
    policies: PolicyStore,
    identity: IdentityStore,
    acl_resolver: ACLResolver,
    authorizers: Authorizers,
    index: LeaseIndex,
    tokens: TokenStore,
    wrapping: ResponseWrapper,
) -> EngineServices:
    """Construct the services that a namespace's engines may use."""
    tasks = TaskStore(index, node.now)
    sync_views = (scope.view(sync_store.PREFIX), node.barrier.view(sync_store.PREFIX))
    connections = ExternalSystems(node.metrics, node.now, is_tenant=not tokens.namespace.is_root)
    external_keys = ExternalKeyService(
        scope.view(external_key_records.PREFIX),
        node.config.pkcs11_libraries,
        lambda name: connections.get_system(mounts.all()["sys/"], name),
        node.engine_close_tasks,
        node.require_active,
    )
    lockout = UserLockout(node.now, node.lockouts, tokens.namespace.id)
    return EngineServices(
        now=node.now,
        is_time_disputed=node.is_time_disputed,
        mounts=mounts,
        open_view=scope.view,
        policies=policies,
        engine_pool=PoolShare(node.engine_pool, tokens.namespace.tenant),
        long_work_pool=PoolShare(node.long_work_pool, tokens.namespace.tenant),
        login_pool=PoolShare(node.login_pool, tokens.namespace.tenant),
        api_address=node.config.api_addr.rstrip("/"),
        undo_window=node.config.undo_window,
        entry_bytes_max=node.config.entry_bytes_max,
        intents=IntentStore(scope, index, tokens, node.now, node.require_active_on_primary_site),
        tasks=tasks,
        sync=sync_store.SyncStore(*sync_views, tasks, lambda: mounts.all()["sys/"].accessor, node.now),
        external_systems=connections,
        external_keys=external_keys,
        lockout=lockout,
        deletions=DeletionService(tokens, identity, mounts, tasks, lockout, node.imported_lockouts),
        acl_resolver=acl_resolver,
        # A strong reference would close a cycle through the router, and keep an evicted namespace in memory.
        is_allowed_at=partial(Authorizers.is_allowed_at, weakref.proxy(authorizers)),
        load_metadata_filter=partial(Authorizers.load_metadata_filter, weakref.proxy(authorizers)),
        namespace=tokens.namespace,
        takeover_hold=node.takeover_hold,
        wrapping=wrapping,
        events=ScopedEventSender(node.event_log, tokens.namespace),
        external_plugins=external.ExternalCatalog(
            node.barrier.view(external.PREFIX), tokens.namespace, node.plugin_host
        ),
    )
