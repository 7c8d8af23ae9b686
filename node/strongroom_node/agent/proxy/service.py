"""Assembles the listeners, the API proxy and the caches of one agent or proxy."""

import asyncio
from collections.abc import Callable
from contextlib import ExitStack
from typing import TYPE_CHECKING, Final

import structlog

from strongroom_client.session import Session
from strongroom_node.agent.auto_auth import AutoAuth
from strongroom_node.agent.config.schema import CacheConfig
from strongroom_node.agent.errors import AgentFailed
from strongroom_node.agent.proxy.api_proxy import APIProxy
from strongroom_node.agent.proxy.cache import ResponseCache
from strongroom_node.agent.proxy.eviction import Eviction
from strongroom_node.agent.proxy.jobs import JobGroup
from strongroom_node.agent.proxy.lease_cache import LeaseCache
from strongroom_node.agent.proxy.listener import Listener, reserve_files
from strongroom_node.agent.proxy.outage import OutagePolicy
from strongroom_node.agent.proxy.routes import Router
from strongroom_node.agent.proxy.static_cache import StaticSecretCache
from strongroom_node.agent.proxy.watchers import TokenWatchers
from strongroom_node.agent.runtime import Runtime
from strongroom_node.telemetry.series import INTERVAL_SECONDS

if TYPE_CHECKING:
    from strongroom_node.agent.proxy.persistence import PersistentCache

_log: Final = structlog.get_logger("agent.proxy")


class ProxyService:
    """Everything that `listener` and `cache` blocks configure. The owner runs `run` as a task, then calls `close`."""

    def __init__(self, runtime: Runtime, session: Session, auth: AutoAuth | None, stop: Callable[[], None]) -> None:
        """Bind the listeners and restore the persistent cache. Raises AgentFailed."""
        self.persistent_cache: PersistentCache | None = None
        self._runtime = runtime
        self._jobs = JobGroup()
        self._leases: LeaseCache | None = None
        self._static_secrets: StaticSecretCache | None = None
        config = runtime.config
        cache = None if config.cache is None else self._create_cache(config.cache, session, auth)
        proxy = APIProxy(runtime, session, None if auth is None else auth.renewer, cache)
        files_max = reserve_files(len(config.listeners))
        with ExitStack() as cleanup:
            self._listeners = [
                Listener(listener.config, Router(runtime, listener, proxy, stop).handle, cleanup, files_max)
                for listener in config.listeners
            ]
            # Restoring may delete the cache file. Bind the listeners first, so that a failed bind does not lose it.
            if config.cache is not None and config.cache.persist is not None:
                from strongroom_node.agent.proxy import persistence  # noqa: PLC0415  -- loads cryptography

                self.persistent_cache = persistence.PersistentCache(runtime, config.cache.persist, auth, self._leases)
                cleanup.callback(self.persistent_cache.flush)
            self._cleanup = cleanup.pop_all()

    def _create_cache(self, config: CacheConfig, session: Session, auth: AutoAuth | None) -> ResponseCache:
        watchers = TokenWatchers(session, self._jobs)
        if not config.disable_caching_dynamic_secrets:
            leases = self._leases = LeaseCache(session, self._jobs, watchers)
            if auth is not None:
                auth.renewer.subscribe(lambda: leases.set_auto_auth_token(auth.renewer.token))
        if config.cache_static_secrets:
            age_seconds_max = config.static_secret_token_capability_refresh_interval
            stale_seconds = config.static_secret_stale_if_error
            if not stale_seconds:
                _log.info(
                    "cached secrets are not served during an outage, unlike in Vault Proxy",
                    hint="set static_secret_stale_if_error to serve them",
                )
            outage_policy = OutagePolicy(session, self._jobs, stale_seconds) if stale_seconds else None
            static_secrets = self._static_secrets = StaticSecretCache(session, watchers, age_seconds_max, outage_policy)
            if outage_policy is not None:
                self._jobs.start(static_secrets.run_refetches)
                if auth is not None:
                    auth.renewer.subscribe(lambda: static_secrets.set_auto_auth_token(auth.renewer.token))
        cache = ResponseCache(self._leases, self._static_secrets)

        def handle_invalid_token(token: str) -> None:
            cache.evict(Eviction("token", token))
            if config.static_secret_stale_if_error and auth is not None and token == auth.renewer.token:
                auth.renewer.request_login()  # no client may send a request before the outage

        watchers.on_invalid_token = handle_invalid_token
        return cache

    async def run(self) -> None:
        """Serve requests, and renew and watch what is cached, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._jobs.run())
            for listener in self._listeners:
                tasks.create_task(listener.run())
            if self.persistent_cache is not None:
                tasks.create_task(self.persistent_cache.run())
            while True:
                await self._runtime.clock.sleep(INTERVAL_SECONDS)
                self._runtime.metrics.tick()
                if self._static_secrets is not None:
                    self._static_secrets.evict_unused()
                    self._static_secrets.schedule_refetches()

    def reload_tls(self) -> bool:
        """Reload the certificates, and return whether all loaded. A listener that fails keeps its previous one."""
        is_success = True
        for listener in self._listeners:
            try:
                listener.reload_tls()
            except AgentFailed as error:
                _log.error("cannot reload the certificates", error=str(error))
                is_success = False
        return is_success

    def close(self) -> None:
        """Write the persistent cache, close the sockets and remove the socket files."""
        self._cleanup.close()
