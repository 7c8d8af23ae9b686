"""The services that exist once per process, and that the components of all its namespaces share."""

import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable
from functools import partial
from typing import Any, Final

from strongroom_node.audit.broker import AuditBroker
from strongroom_node.core.config import CoreConfig
from strongroom_node.core.hold import TakeoverHold
from strongroom_node.core.mounts.plugins import find_installed_plugins
from strongroom_node.core.mounts.router import PathTables
from strongroom_node.core.scheduling.thread_pool import ENGINE_THREADS, LOGIN_THREADS, POLICY_THREADS, ThreadPool
from strongroom_node.core.settings import ClusterSettings
from strongroom_node.events.feed import EventFeed
from strongroom_node.events.log import EventLog
from strongroom_node.identity.imported_lockouts import ImportedLockouts
from strongroom_node.identity.lockout import LockoutTables
from strongroom_node.identity.store import create_entity_budget
from strongroom_node.lease_index.time_slices import TimeSliceRateLimiter
from strongroom_node.plugin_host.host import PluginHost
from strongroom_node.policy.acl_cache import PolicyCacheBudgets
from strongroom_node.quotas.bucket import RateLimitBuckets
from strongroom_node.quotas.store import QuotaStore
from strongroom_node.sdk.concurrency.background import BackgroundTasks
from strongroom_node.telemetry.metrics import Metrics
from strongroom_node.usage.counting import CountingCoverage, ProcessCounters
from strongroom_node.watch.registry import WatchRegistry
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.cache_budget import CacheBudget

DOCUMENTS_BYTES_MAX: Final = 32 << 20
"""The budget for cached OpenAPI documents. A document that covers one mount of every type takes about 1 MiB."""


class NodeServices:
    """Everything that is slow to construct, limited per node, or must outlive an evicted namespace."""

    def __init__(
        self,
        barrier: Barrier,
        config: CoreConfig,
        settings: ClusterSettings,
        audit: AuditBroker,
        metrics: Metrics,
        buckets: RateLimitBuckets,
        require_active: Callable[[], Awaitable[None]],
        now: Callable[[], float] = time.time,
        monotonic: Callable[[], float] = time.monotonic,
        flush_usage: Callable[[], Awaitable[CountingCoverage]] | None = None,
        get_term: Callable[[], Hashable | None] = lambda: None,
        is_time_disputed: Callable[[], bool] = lambda: False,
        lease_rate_limiter: TimeSliceRateLimiter | None = None,
    ) -> None:
        """Construct the services without reading or starting anything.

        `buckets` are the rate limit buckets that the node's processes share. `require_active` raises NotActive unless
        this node is confirmed as the active node. `flush_usage` stores the usage counters of all nodes, and is None in
        a worker process.
        `get_term` returns an opaque value that changes when this node becomes active again; see `PluginHost`.
        """
        self.barrier, self.config, self.settings = barrier, config, settings
        self.audit, self.metrics, self.buckets = audit, metrics, buckets
        self.require_active, self.now = require_active, now
        self.monotonic = monotonic
        self.is_time_disputed = is_time_disputed
        self.takeover_hold = TakeoverHold(barrier)
        self.quotas = QuotaStore(barrier, now, buckets, record_violation=metrics.record_quota_violation)
        create_pool = partial(ThreadPool, record_rejection=metrics.record_overload_rejection, monotonic=monotonic)
        self.engine_pool = create_pool("engine", ENGINE_THREADS)
        self.long_work_pool = create_pool("long", ENGINE_THREADS)
        # A login needs no token, so a client that does not wait must not be able to queue password checks.
        self.login_pool = create_pool(
            "login", LOGIN_THREADS, lambda: metrics.handled_request_count, reserves_threads=False, half_close_seconds=0
        )
        self.policy_pool = create_pool("policy", POLICY_THREADS)
        self.installed_plugins = find_installed_plugins()
        self.plugin_host = PluginHost(
            config.plugin_settings,
            get_term=get_term,
            describe_cluster=lambda: (settings.read("cluster").get("name", ""), settings.cluster_id()),
            run_blocking=self.long_work_pool.run,
        )
        self.path_tables: PathTables = {}
        self.engine_close_tasks = BackgroundTasks()
        self.remount_statuses: OrderedDict[tuple[str, str], dict[str, Any]] = OrderedDict()
        self.lease_rate_limiter = lease_rate_limiter or TimeSliceRateLimiter()  # throttles background work on leases
        self.lockouts = LockoutTables(config.user_lockout)
        self.imported_lockouts = ImportedLockouts(barrier)  # user lockouts migrated from a Vault or OpenBao backup
        self.policy_budgets = PolicyCacheBudgets()
        self.entity_budget = create_entity_budget()
        self.document_budget = CacheBudget(DOCUMENTS_BYTES_MAX)
        self.watchers = WatchRegistry()
        self.event_log = EventLog(barrier, now)
        self.event_feed = EventFeed(self.event_log, settings.cluster_id)
        self.counters = ProcessCounters(now, flush_usage, is_enabled=config.tracks_usage)

    def list_cache_budgets(self) -> list[CacheBudget]:
        """Return the budgets that share this process's memory for caches, and that are swept."""
        return [
            self.barrier.record_cache.budget,
            self.policy_budgets.policy_sets,
            self.policy_budgets.lookups,
            self.entity_budget,
            self.document_budget,
        ]

    async def require_primary(self) -> None:
        """Raise NotActive, WriteFenced or ClusterOnHold unless this node may change external systems.

        Only the primary site's active node may change them. After a takeover (an offline migration from Vault or
        OpenBao), no node may change them until the operator activates the cluster.
        """
        await self.require_active_on_primary_site()
        self.takeover_hold.require_no_takeover_hold()

    async def require_active_on_primary_site(self) -> None:
        """Raise NotActive or WriteFenced like `require_primary`, for a caller that checks its own mount's hold."""
        self.barrier.fence.require_unfenced()
        await self.require_active()
        self.barrier.fence.require_unfenced()

    def close(self) -> None:
        """Stop the thread pools."""
        self.engine_pool.stop()
        self.long_work_pool.stop()
        self.login_pool.stop()
        self.policy_pool.stop()
