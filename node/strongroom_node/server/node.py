"""A running node: its core and listeners, and their startup, reload and shutdown."""

import asyncio
import os
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

import structlog

from strongroom_client.common.clock import SystemClock
from strongroom_cluster.forwarding.outcome import ForwardedRequest, ForwardedResponse
from strongroom_cluster.health.conditions import Condition
from strongroom_node.assembly import create_core
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.options import ServerOptions
from strongroom_node.config.reload import plan_reload
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.sanitize import sanitize_config
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.telemetry import build_metrics_settings, build_sink_settings
from strongroom_node.core.background import LoopSupervisor
from strongroom_node.core.development import register_development_plugins, set_up_development
from strongroom_node.ha.clock.node_clock import NodeClock
from strongroom_node.http.peers import PeerRequestHandler
from strongroom_node.http.server.acceptor import PENDING_CONNECTIONS_DIVISOR
from strongroom_node.http.server.listener import Listener
from strongroom_node.http.server.responder import CoreResponder
from strongroom_node.http.server.tls import TLSInvalid
from strongroom_node.http.settings import CONNECTIONS_MAX, ListenerSettings
from strongroom_node.process import hardening, swap
from strongroom_node.process.descriptors import DescriptorMonitor
from strongroom_node.process.exit_deadline import start_exit_deadline
from strongroom_node.process.memory import MemoryPlan, plan_memory, read_memory_limit
from strongroom_node.process.unit_hints import add_unit_hint
from strongroom_node.quotas.bucket import RateLimitBuckets
from strongroom_node.runtime.cache_sweeper import CacheSweeper
from strongroom_node.runtime.cluster_backend import Loop
from strongroom_node.runtime.gauges import UsageCollector, collect_readings_without_scan
from strongroom_node.runtime.host import HostServices
from strongroom_node.server.address_file import format_local_address, write_address_file
from strongroom_node.server.certificate_files import CertificateFileWatcher
from strongroom_node.server.certificate_trust import CertificateTrust
from strongroom_node.server.certificates import (
    CertificateSource,
    ListenerCertificateRenewer,
    create_bootstrap_certificate,
)
from strongroom_node.server.cpu_count import compute_default_worker_count
from strongroom_node.server.listeners import (
    build_listener_settings,
    collect_certificate_metrics,
    has_invalid_certificate,
    iter_certificates,
    log_unusable_certificates,
)
from strongroom_node.server.plan import (
    ServerPlan,
    build_audit_restrictions,
    build_core_config,
    get_storage_directory,
    load_server_plan,
    select_plugins_to_register,
)
from strongroom_node.server.preflight import check_audit_files, check_cluster_prerequisites
from strongroom_node.server.replaced_files import warn_of_replaced_files
from strongroom_node.server.seals import SealReloader, create_seals, log_deferred_seals
from strongroom_node.storages.raft_settings import build_join_targets
from strongroom_node.storages.registry import OpenedStorage, StorageContext, find_storage
from strongroom_node.telemetry.audit import register_audit_metrics
from strongroom_node.telemetry.failures import quote_log_message
from strongroom_node.telemetry.log import ServerLog
from strongroom_node.telemetry.log_format import FORMATS, LogMessage
from strongroom_node.telemetry.metrics import MetricReading, Metrics, get_hostname
from strongroom_node.telemetry.monitor import LogStream
from strongroom_node.telemetry.runtime import RuntimeMetrics
from strongroom_node.telemetry.series import CallbackCounter
from strongroom_node.telemetry.sinks import MetricSink
from strongroom_node.telemetry.watchdog import STALL_METRIC, StallWatchdog
from strongroom_node.workers.handlers import WorkerHandlers
from strongroom_node.workers.pool import WorkerPool
from strongroom_node.workers.shared_memory import NodeSharedMemory
from strongroom_storage import process_memory
from strongroom_storage.backends.lmdb import LMDBBackend

if TYPE_CHECKING:
    from strongroom_node.server.self_init.evaluation import ValueEvaluator

DRAIN_TIMEOUT_SECONDS: Final = 5.0
"""How long in-flight requests may take during a graceful shutdown."""

DRAIN_KEEP_ALIVE_SECONDS: Final = 1.0
"""How long a shutdown keeps idle connections open for one more request, after leadership has been transferred."""

_log = structlog.get_logger("server")

_RELOADED_PARTS: Final = {
    "configuration": "its configuration",
    "seal": "its seal",
    "join": "the certificates of retry_join",
    "listeners": "a listener's certificate",
}
"""The names in `sys/problems`. The errors stay on the host, because they may quote the configuration."""


def _plan_memory(config: ServerConfig, *, can_run_workers: bool) -> MemoryPlan:
    """Divide the node's memory, and log the result."""
    available_bytes = read_memory_limit()
    if config.memory_limit > available_bytes:
        _log.warning("memory_limit exceeds the available memory, which applies", available_mib=available_bytes >> 20)
    workers_max = compute_default_worker_count() if config.workers < 0 else config.workers
    plan = plan_memory(
        min(config.memory_limit or available_bytes, available_bytes),
        workers_max if can_run_workers else 0,
        is_fixed=config.workers >= 0,
    )
    fields = {
        "limit_mib": plan.limit_bytes >> 20,
        "caches_mib": plan.node_cache_bytes >> 20,
        "workers_max": plan.worker_count,
    }
    _log.info("memory budget", **fields)
    if plan.is_overcommitted:
        _log.warning("the node may exceed its memory limit", **fields, advice="raise the limit, or lower `workers`")
    return plan


class ServerNode:
    """A node's core, listeners and workers, built from a `ServerPlan`. `start.py` handles signals and exit codes."""

    def __init__(
        self,
        options: ServerOptions,
        plan: ServerPlan,
        log: ServerLog,
        root_token: str,
        evaluator: ValueEvaluator | None = None,
    ) -> None:
        """Open the store and build the core. Raises StorageError.

        `root_token` is set only for a dev server, and `evaluator` only if there are `initialize` stanzas.
        """
        self._evaluator = evaluator
        self.options = options
        self.plan = plan
        self._log = log
        self.config: ServerConfig = plan.config
        check_audit_files(self.config)
        self.failure: BaseException | None = None
        self.self_init_failure: str | None = None
        self.reload_problems: dict[str, str] = {}
        """What the latest reload of each part did not apply, and why."""
        self.shutdown_requested = asyncio.Event()
        self.is_memory_locked = False
        self.listeners: list[Listener] = []
        self._clock = NodeClock()
        self._connections_max = self._compute_connections_max()
        self._cluster_name = self.config.cluster_name or "unknown"
        metrics_settings = build_metrics_settings(self.config.telemetry, get_hostname())
        self.metrics = Metrics(metrics_settings, get_cluster_name=self._read_cluster_name, pids=self._list_pids)
        seal, old_seal = create_seals(self.config.seals, self.metrics, defer_errors=True)
        log_deferred_seals(seal)
        self.directory = get_storage_directory(self.config)
        opened_storage = self._open_storage()
        shared_backend = opened_storage.store.shared_backend
        self.memory_plan = _plan_memory(self.config, can_run_workers=shared_backend is not None)
        worker_count = self.memory_plan.worker_count
        shared_memory = NodeSharedMemory.create() if worker_count and shared_backend is not None else None
        config = replace(build_core_config(self.config, options, root_token), cache_bytes=self.memory_plan.cache_bytes)
        self.core = create_core(
            opened_storage.store,
            seal,
            config,
            self._clock.now,
            old_seal=old_seal,
            host=self._build_host(shared_memory),
            create_backend=opened_storage.create_backend,
        )
        self.core.seal_manager.access.configure(self.config.enable_unauthenticated_access)
        self._certificate_trust = CertificateTrust(config.retry_join)
        self._peer_requests = PeerRequestHandler(self.core)
        self._seal_reloader = SealReloader(self.config.seals, self.core.seal_manager, self.metrics)
        self._cache_sweeper = CacheSweeper(self.core.namespaces, self.core.cluster.evict_old_entries)
        self._runtime_metrics = RuntimeMetrics(self._list_pids)
        self._certificate_renewer = ListenerCertificateRenewer(self.core, self._reload_listeners, self._clock.now)
        self._background = LoopSupervisor()
        self.workers: WorkerPool | None = None
        if shared_memory is not None and shared_backend is not None:
            self.workers = self._create_worker_pool(shared_backend, shared_memory)
        self._register_metrics()

    def _add_detectors(self) -> None:
        conditions = self.core.store.conditions
        conditions.add_detector(
            Condition.CERTIFICATE_INVALID,
            lambda: has_invalid_certificate(self.listeners, self.config.api_addr, self._clock.now()),
        )
        conditions.add_detector(Condition.CERTIFICATE_INVALID, lambda: self._certificate_trust.is_lost)
        descriptors = DescriptorMonitor()
        conditions.add_detector(Condition.DESCRIPTORS_EXHAUSTED, lambda: descriptors.is_exhausted)
        self._background.start("descriptors", descriptors.run)

    def _create_worker_pool(self, backend: LMDBBackend, shared_memory: NodeSharedMemory) -> WorkerPool:
        self._clock.share_offset(shared_memory.clock_offset)
        handlers = WorkerHandlers(
            self.core, self.listeners, self._log, str(backend.file.parent), lambda: self.is_memory_locked, shared_memory
        )
        count = self.memory_plan.worker_count
        return WorkerPool(self.core, backend, handlers, shared_memory, count, is_on_demand=self.config.workers < 0)

    def _open_storage(self) -> OpenedStorage:
        storage_type = "inmem" if self.config.storage is None else self.config.storage.type
        return find_storage(storage_type).open(
            StorageContext(self.config, self.directory, self.fail, self._handle_peer_request, self._clock.now)
        )

    def _compute_connections_max(self) -> int:
        """Raise the open file limit, and return each listener's connection limit."""
        files_per_listener = hardening.raise_file_limit() // max(len(self.config.listeners), 1)
        return min(
            CONNECTIONS_MAX, files_per_listener * PENDING_CONNECTIONS_DIVISOR // (PENDING_CONNECTIONS_DIVISOR + 1)
        )

    def _count_logged_error(self, message: LogMessage) -> None:
        if (error := quote_log_message(message)) is not None:
            self.metrics.record_error(error)

    def _register_metrics(self) -> None:
        self._log.subscribe(self._count_logged_error, "warn")
        self.metrics.component_series.append(("log.lines.lost", CallbackCounter(lambda: self._log.lines_lost)))
        disk_health = self.core.store.disk_watch.health
        self.metrics.component_series.append(("disk.timeouts", CallbackCounter(lambda: disk_health.timeout_count)))
        self.metrics.collectors += [
            lambda: collect_readings_without_scan(self.core),
            self._runtime_metrics.readings,
            self._collect_cache_metrics,
            lambda: collect_certificate_metrics(self.listeners),
        ]
        self.core.cluster.register_metrics(self.metrics)
        register_audit_metrics(
            self.core.audit_manager, self.metrics, lambda: 0 if self.workers is None else self.workers.sum_spool_bytes()
        )

    def _collect_cache_metrics(self) -> list[MetricReading]:
        worker_bytes = 0 if self.workers is None else self.workers.sum_cache_bytes()
        return [
            MetricReading("cache.size_bytes", self._cache_sweeper.size_bytes + worker_bytes),
            MetricReading("cache.limit_bytes", self.memory_plan.node_cache_bytes),
        ]

    def _build_host(self, shared_memory: NodeSharedMemory | None) -> HostServices:
        """Build the interface through which the core uses this process."""
        return HostServices(
            metrics=self.metrics,
            clock=self._clock,
            buckets=RateLimitBuckets() if shared_memory is None else shared_memory.buckets,
            audit_restrictions=build_audit_restrictions(self.config, self.options),
            loops_while_unsealed={} if shared_memory is None else {"workers": self._run_workers},
            list_worker_requests=lambda: {} if self.workers is None else self.workers.in_flight(),
            list_certificates=lambda: iter_certificates(self.listeners),
            get_certificate_error=lambda: self._certificate_trust.error,
            list_renewal_errors=lambda: self._certificate_renewer.list_errors(),  # noqa: PLW0108 -- created later
            list_reload_errors=lambda: [_RELOADED_PARTS[key] for key in self.reload_problems if key != "restart"],
            get_last_error=lambda: self._log.last_error,
            is_log_blocked=lambda: self._log.output.is_blocked,
            get_log_levels=self._log.levels,
            set_log_level=self._set_log_level,
            follow_log=lambda level, log_format: LogStream(
                self._log, level, FORMATS[log_format], self._reload_worker_settings
            ),
            reload=self._reload_subsystem,
        )

    async def _handle_peer_request(self, forwarded: ForwardedRequest) -> ForwardedResponse:
        return await self._peer_requests(forwarded)

    async def _run_workers(self) -> None:
        if self.workers is not None:
            await self.core.clock_monitor.wait_until_checked()
            await self.workers.run()

    def _read_cluster_name(self) -> str:
        """Return the label `cluster`. A sealed node uses the last known name, because alerts select by it."""
        components = self.core.components
        if not components.barrier.is_sealed:
            self._cluster_name = components.settings.read("cluster").get("name") or self._cluster_name
        return self._cluster_name

    def _read_node_labels(self) -> dict[str, str]:
        return {"cluster": self._read_cluster_name(), "peer_id": self.core.cluster.node_id}

    # --- lifecycle

    async def start(self) -> str:
        """Start serving and attempt auto-unseal. Return a dev server's unseal key, otherwise an empty string.

        An unreachable KMS does not block startup: the node reports that it is sealed, and why.

        Raises StorageError, ConfigInvalid, TLSInvalid or OSError; the caller must still call `stop`.
        """
        self._runtime_metrics.start()
        self._lock_memory()
        await self.core.start()
        unseal_key = ""
        if self.options.dev:
            self._log.set_level("warn", "core")  # hide the intermediate unseal and seal of the dev setup
            try:
                unseal_key = await set_up_development(self.core.seal_manager, self.core.components)
            finally:
                self._log.set_level("", "core")
            _log.info("vault is unsealed")
            if self.options.dev_no_kv:
                await self.core.mount_manager.disable(self.core.components.mounts.all()["secret/"])
            if self.options.dev_plugin_dir:
                await register_development_plugins(self.core.components)
        initialize = await self._prepare_self_init()
        await self._start_listeners()
        write_address_file(self.listeners, os.environ)
        if self.core.cluster.forwarder is not None and self.core.seal_manager.is_sealed:
            check_cluster_prerequisites(self.config)
        self._check_certificates()
        self._add_detectors()
        if self.workers is not None:
            self.workers.may_start.set()
        await self.core.auto_unseal()
        if initialize is not None:
            self._background.start("initialize", initialize)
        self._background.start("watchdog", StallWatchdog(self.metrics.summary(STALL_METRIC).observe).run)
        self._background.start("replaced files", warn_of_replaced_files)
        self._background.start("caches", self._cache_sweeper.run)
        self._background.start("usage", UsageCollector(self.core, self.metrics).run)
        for settings in build_sink_settings(self.config.telemetry, get_hostname()):
            sink = MetricSink(settings, self.metrics, SystemClock(), read_node_labels=self._read_node_labels)
            self._background.start(settings.name, sink.run)
        self._background.start("certificates", partial(self._certificate_renewer.run, lambda: self.config.listeners))
        if self.is_memory_locked and self.directory is not None:
            self._background.start("munlock", partial(hardening.keep_file_mappings_unlocked, self.directory))
        return unseal_key

    async def _start_listeners(self) -> None:
        self._certificate_renewer.configure(self.config.listeners, self._create_acme_source)
        watchers = []
        for number, config in enumerate(self.config.listeners):
            create_bootstrap_certificate(config)
            if config.tls_auto_reload:
                watchers.append(
                    CertificateFileWatcher(partial(self._get_listener_config, number), self._reload_listeners)
                )
            listener = Listener(CoreResponder(self.core, self._build_listener_settings(config)), self._clock.now)
            await listener.start(None if self.workers is None else partial(self.workers.assign_connection, number))
            self.listeners.append(listener)
        for number, watcher in enumerate(watchers):
            self._background.start(f"certificate files {number}", watcher.run)

    def _create_acme_source(self) -> CertificateSource:
        from strongroom_node.server.acme.source import ACMESource  # noqa: PLC0415 -- rarely needed

        return ACMESource(self._reload_listeners, self._clock.now)

    def _get_listener_config(self, number: int) -> ListenerConfig:
        return self.config.listeners[number]

    async def _prepare_self_init(self) -> Loop | None:
        """Return the task that initializes this node, if it needs one. Raises ConfigInvalid."""
        evaluator, self._evaluator = self._evaluator, None  # do not retain the evaluator: it may hold passwords
        if evaluator is None:
            return self._prepare_follower()
        from strongroom_node.server.self_init import initializer, polling, requests  # noqa: PLC0415 -- rarely needed

        if self.options.dev:
            evaluator.check_inputs(self.config.initialize)
            root_token = self.core.config.dev_root_token  # it stays valid, so any mistake can be corrected
            await requests.run_requests(self.core, self.config.initialize, evaluator, root_token, is_strict=False)
        if self.core.seal_manager.is_initialized:
            return None
        await polling.check_stanzas_unless_joining(self.config, evaluator)
        return partial(initializer.SelfInitializer(self.core, self.config, evaluator).run, self._fail_self_init)

    def _prepare_follower(self) -> Loop | None:
        """Return the task that lets another node initialize the cluster, if this node could join it unattended."""
        seal_manager = self.core.seal_manager
        directory = self.core.config.data_directory
        can_join = bool(self.core.config.retry_join) and seal_manager.uses_auto_unseal
        if seal_manager.is_initialized or not can_join or directory is None:
            return None
        from strongroom_node.server.self_init.follower import SelfInitFollower  # noqa: PLC0415 -- rarely needed

        return SelfInitFollower(self.core, directory).run

    def _fail_self_init(self, reason: str) -> None:
        start_exit_deadline()
        self.self_init_failure = reason
        _log.error("initialization failed; shutting down", reason=reason)
        self.shutdown_requested.set()

    def fail(self, error: BaseException) -> None:
        """Shut down after a fatal storage error, instead of serving data that can no longer change."""
        if self._record_failure(error):
            _log.error("storage failed; shutting down", error=type(error).__name__, detail=str(error)[:200])

    def fail_out_of_memory(self) -> None:
        """Shut down after the event loop has run out of memory, so that a restart frees it."""
        if self._record_failure(MemoryError()):
            _log.error("out of memory; shutting down", error=MemoryError.__name__)

    def _record_failure(self, error: BaseException) -> bool:
        """Request the shutdown before any logging, which needs memory. Return whether this is the first failure."""
        start_exit_deadline()
        is_first = self.failure is None
        if is_first:
            self.failure = error
        self.shutdown_requested.set()
        return is_first

    async def stop(self) -> None:
        """Transfer leadership, drain requests, seal, and close the store. Safe to call after a failed start."""
        _, has_moved = await asyncio.gather(self.core.peer_exchange.send_last_words(), self.core.transfer_leadership())
        keep_alive_seconds = DRAIN_KEEP_ALIVE_SECONDS if has_moved else 0.0
        drains = [listener.drain(DRAIN_TIMEOUT_SECONDS, keep_alive_seconds) for listener in self.listeners]
        if self.workers is not None:
            drains.append(self.workers.drain(DRAIN_TIMEOUT_SECONDS, keep_alive_seconds))
        await asyncio.gather(*drains)
        self.listeners.clear()
        await self._background.stop()
        if not self.core.components.barrier.is_sealed:
            await self.core.usage.flush_with_timeout()
        await self.core.stop()
        self._runtime_metrics.stop()

    @property
    def address(self) -> str:
        """Return the API address for local clients, with the port actually bound if port 0 was configured."""
        listener = self.listeners[0]
        api_addr = self.config.api_addr
        if listener.settings.path is not None or (api_addr and self.config.listeners[0].port):
            return api_addr
        return format_local_address(listener)

    def _build_listener_settings(self, config: ListenerConfig) -> ListenerSettings:
        server_config = self.config
        raft = server_config.storage.raft if server_config.storage is not None else None
        return replace(
            build_listener_settings(config, server_config.default_max_request_duration),
            connections_max=self._connections_max,
            hostname=get_hostname() if server_config.enable_response_header_hostname else "",
            raft_node_id=raft.node_id if raft is not None and server_config.enable_response_header_raft_node_id else "",
            ui=server_config.ui,
            disable_ui_session_storage=server_config.disable_ui_session_storage,
        )

    def _lock_memory(self) -> None:
        if self.config.disable_mlock:
            return
        try:
            process_memory.lock_memory()
        except process_memory.MemoryLockFailed as error:
            if swap.can_be_swapped():
                raise ConfigInvalid(f"cannot lock memory, and swap is on: {error}. {swap.LOCK_REMEDY}") from None
            return
        self.is_memory_locked = True
        if self.directory is not None:
            hardening.unlock_file_mappings(self.directory)

    def _list_pids(self) -> list[int]:
        """Return the PIDs of this node's processes, this one first."""
        return [os.getpid(), *(() if self.workers is None else self.workers.pids())]

    def _set_log_level(self, level: str, name: str) -> None:
        self._log.set_level(level, name)
        self._reload_worker_settings()

    def _reload_worker_settings(self) -> None:
        if self.workers is not None:
            self.workers.reload_settings()

    # --- reload

    def reload(self, environ: Mapping[str, str] = os.environ) -> bool:
        """Reread the configuration and apply the reloadable settings. On failure, log the reason and return False."""
        self._log.reopen()
        try:
            plan = load_server_plan(self.options, environ, is_reload=True)
            check_audit_files(plan.config, unchanged=self.config.audit_devices)
            reload_plan = plan_reload(self.config, self.select_config_to_reload(plan.config))
            self._certificate_renewer.configure(reload_plan.config.listeners, self._create_acme_source)
        except ConfigInvalid as error:
            for detail in error.details:
                _log.warning(detail)
            _log.error("configuration was not reloaded", reason=add_unit_hint(str(error)))
            self.reload_problems["configuration"] = f"configuration was not reloaded: {error}"
            return False
        self.reload_problems.clear()
        for notice in plan.loaded.notices:
            _log.warning(str(notice))
        self.config = reload_plan.config
        self.core.config.sanitized.update(sanitize_config(self.config))
        if "log_level" in reload_plan.changed:
            self._log.configure_level(reload_plan.config.log_level)
        self.core.components.lockout.configure(reload_plan.config.user_lockout)
        self.core.seal_manager.access.configure(self.config.enable_unauthenticated_access)
        for setting in reload_plan.needs_restart:
            _log.warning("changed setting requires a restart", setting=setting)
        self.core.audit_manager.reload(build_audit_restrictions(self.config, self.options))
        self.core.declared_plugins.reload(select_plugins_to_register(self.config))
        if not self._seal_reloader.reload(self.config.seals):
            self.reload_problems["seal"] = "new seal was not staged: see the log"
        self._reload_listeners()
        is_success = not self.reload_problems
        if reload_plan.needs_restart:
            self.reload_problems["restart"] = f"restart needed for {', '.join(reload_plan.needs_restart)}"
        self._certificate_renewer.wake()
        if is_success:
            _log.info("configuration reloaded", changed=",".join(reload_plan.changed))
        else:
            _log.warning("configuration was only partly reloaded", changed=",".join(reload_plan.changed))
        return is_success

    def select_config_to_reload(self, config: ServerConfig) -> ServerConfig:
        """Return the configuration to reload. `-dev-tls` keeps the running one, as its certificates are generated."""
        return config if not self.options.dev_tls else self.config

    def _reload_join_certificates(self) -> None:
        """Reread the files of `retry_join`, so that the node still finds moved members after a change of their CA."""
        locator = self.core.cluster.member_locator
        if locator is None or self.config.storage is None:
            return
        self.reload_problems.pop("join", None)
        try:
            targets = self._certificate_trust.targets = build_join_targets(self.config.storage.raft)
            locator.set_targets(targets)
        except ConfigInvalid as error:
            _log.error("certificate was not reloaded", reason=str(error))
            self.reload_problems["join"] = f"certificate was not reloaded: {error}"

    def _reload_listeners(self) -> bool:
        self._reload_join_certificates()  # the new certificates are verified against their CA
        self.reload_problems.pop("listeners", None)
        for config, listener in zip(self.config.listeners, self.listeners, strict=True):
            previous_settings = listener.settings
            try:
                create_bootstrap_certificate(config)
                listener.apply_settings(self._merge_reloadable_settings(previous_settings, config))
                listener.reload_certificates()
            except TLSInvalid as error:
                listener.apply_settings(previous_settings)
                reason = add_unit_hint(str(error))
                _log.error("certificate was not reloaded", listener=listener.settings.label, reason=reason)
                self.reload_problems["listeners"] = f"certificate was not reloaded: {reason}"
        self._check_certificates()
        self._reload_worker_settings()
        return "listeners" not in self.reload_problems

    def _check_certificates(self) -> None:
        log_unusable_certificates(self.listeners, self.core.now())
        self._certificate_trust.verify(self.listeners, self.config.api_addr)

    def _merge_reloadable_settings(self, current: ListenerSettings, config: ListenerConfig) -> ListenerSettings:
        """Return the running listener settings with the reloadable ones replaced."""
        reloaded = self._build_listener_settings(config)
        tls = current.tls
        if tls is not None and reloaded.tls is not None:
            tls = replace(
                tls,
                certificate=reloaded.tls.certificate,
                key=reloaded.tls.key,
                client_ca=reloaded.tls.client_ca,
            )
        return replace(current, tls=tls, custom_headers=reloaded.custom_headers, cors=reloaded.cors)

    async def _reload_subsystem(self, subsystem: str) -> bool:
        """Handle `sys/config/reload`: reload the listeners' certificates, or everything that SIGHUP reloads."""
        if subsystem in ("listener", "listeners"):
            self._certificate_renewer.wake()
            return self._reload_listeners()
        return subsystem in ("config", "log", "logging") and self.reload()
