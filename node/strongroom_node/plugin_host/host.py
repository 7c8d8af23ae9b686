"""The plugin processes of a node: sharing, restarts with backoff, and shutdown when the node stops being active."""

import asyncio
import os
import time
from collections.abc import Awaitable, Callable, Hashable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple
from weakref import WeakValueDictionary

import structlog

from strongroom_client.common.backoff import Backoff
from strongroom_node.plugin_host.binary import HostSettings, PluginBinary, open_verified
from strongroom_node.plugin_host.errors import PluginUnavailable
from strongroom_node.plugin_host.instance import PluginInstance
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_storage.errors import NotActive
lazy from strongroom_node.plugin_host.process import PluginProcess

RESTART_BACKOFF: Final = Backoff(1.0, 30.0)

STABLE_UPTIME_SECONDS: Final = 60.0
"""Uptime after which a crashed process is restarted without backoff. A first crash has no backoff either."""

PROCESSES_MAX: Final = 1024
"""The limit on a node's plugin processes. At 30 MB or more each, no normal deployment reaches it."""

_log = structlog.get_logger("plugin")


class PluginDescription(NamedTuple):
    """A plugin's kind, and the version that it reports; "" if it reports none."""

    kind: str
    version: str


class _StartFailure(NamedTuple):
    delay_seconds: float
    retry_at: float
    reason: str


@dataclass(slots=True)
class _ProcessState:
    """A process's instances and state.

    `term` is the value of `get_term()` when the process started, or None if `inspect` started the process.
    """

    term: Hashable | None
    is_shared: bool = False
    connected_at: float | None = None
    instances: set[PluginInstance] = field(default_factory=set)


class PluginHost:
    """Starts plugins on demand. The constructor starts no process and imports no module.

    `get_term` returns an opaque value that changes when this node becomes active again or its store is replaced. It
    returns None unless this node is the primary site's active node.
    `describe_cluster` returns the cluster's name and ID.
    """

    def __init__(
        self,
        settings: HostSettings,
        *,
        get_term: Callable[[], Hashable | None],
        describe_cluster: Callable[[], tuple[str, str]],
        run_blocking: Callable[..., Awaitable[Any]],
    ) -> None:
        self.settings = settings
        self.describe_cluster = describe_cluster
        self._get_term = get_term
        self._run_blocking = run_blocking
        self._processes: dict[PluginProcess, _ProcessState] = {}
        self._failures: dict[PluginBinary, _StartFailure] = {}
        self._start_locks: WeakValueDictionary[PluginBinary, asyncio.Lock] = WeakValueDictionary()
        self._stop_count = 0
        self._reload_count = 0

    async def open(self, binary: PluginBinary, owner: str) -> PluginInstance:
        """Return a new instance, in a shared process if possible. Raises NotActive or PluginUnavailable.

        `owner` is the accessor of the mount that uses the instance.
        """
        reload_count = self._reload_count
        instance = await self._open_instance(binary, owner)
        if reload_count != self._reload_count:  # a reload missed this instance, whose binary may now be disallowed
            await instance.close()
            raise PluginUnavailable(binary.name, "plugins were reloaded during startup; retry the request")
        return instance

    async def _open_instance(self, binary: PluginBinary, owner: str) -> PluginInstance:
        async with self._start_locks.setdefault(binary, asyncio.Lock()):
            term = self._get_term()
            if term is None:
                raise NotActive("only the active node runs plugins")
            for process, state in self._processes.items():
                if state.is_shared and state.term == term and process.binary == binary and process.is_running:
                    return self._create_instance(process, owner)
            failure = self._failures.get(binary)
            if failure is not None and (remaining_seconds := failure.retry_at - time.monotonic()) > 0:
                raise PluginUnavailable(
                    binary.name, f"{failure.reason}; next start attempt in {remaining_seconds:.1f} s"
                )
            try:
                process = await self._start_process(binary, term)
            except PluginUnavailable as error:
                _log.error("plugin cannot start", plugin=binary.name, reason=error.reason)
                if self._get_term() == term:
                    self._record_failure(binary, error.reason)
                raise
            self._processes[process].is_shared = process.is_multiplexed
            return self._create_instance(process, owner)

    async def inspect(self, binary: PluginBinary) -> PluginDescription:
        """Run a plugin briefly to learn its kind and version. Raises RequestError.

        If `binary.kind` is empty, the plugin is started as a backend and, if that fails, as a database plugin.
        """
        from strongroom_node.plugin_host import backend_setup  # noqa: PLC0415 -- not needed without plugins

        if not binary.kind:
            with suppress(PluginUnavailable):
                return await self.inspect(replace(binary, kind="secret"))
            binary = replace(binary, kind="database")
        instance = self._create_instance(await self._start_process(binary, None), "")
        try:
            callbacks = backend_setup.build_node_callbacks(self.describe_cluster)
            return PluginDescription(*await backend_setup.identify_plugin(instance, callbacks))
        finally:
            await instance.close()

    async def reload(self, select: Callable[[PluginInstance], bool]) -> int:
        """Close the selected instances and return their number. Reopening one starts a new process without backoff."""
        self._reload_count += 1
        selected = []
        for state in self._processes.values():
            if state.term is not None and (instances := list(filter(select, state.instances))):
                state.is_shared = False
                selected += instances
        self._failures.clear()
        await asyncio.gather(*(instance.close() for instance in selected))
        return len(selected)

    async def stop_stale_processes(self) -> None:
        """Stop the processes that started in an earlier term."""
        term = self._get_term()
        stale = [process for process, state in self._processes.items() if state.term not in {None, term}]
        await asyncio.gather(*(process.stop() for process in stale))

    async def stop_processes(self) -> None:
        """Stop all processes, including those that are starting."""
        self._stop_count += 1
        await asyncio.gather(*(process.stop() for process in self._processes))
        self._failures.clear()

    async def _start_process(self, binary: PluginBinary, term: Hashable | None) -> PluginProcess:
        stop_count = self._stop_count
        # The import and the binary's checksum each take about 100 ms, so both run on a thread.
        await import_in_thread("strongroom_node.plugin_host.process")
        with await self._run_blocking(lambda: os.fdopen(open_verified(self.settings, binary), "rb")) as executable:
            if stop_count != self._stop_count or term not in {None, self._get_term()}:
                raise PluginUnavailable(binary.name, "this node was sealed or lost leadership")
            if len(self._processes) >= PROCESSES_MAX:
                reason = f"this node already runs {PROCESSES_MAX} plugin processes; remove unused mounts or connections"
                raise PluginUnavailable(binary.name, reason)
            process = PluginProcess(binary, self._remove_process)
            process.spawn(executable.fileno(), self.settings)
        state = self._processes[process] = _ProcessState(term)
        try:
            await process.connect()
        except BaseException:
            await process.stop()
            raise
        state.connected_at = time.monotonic()
        _log.info("plugin started", plugin=binary.name, version=binary.version, multiplexed=process.is_multiplexed)
        return process

    def _create_instance(self, process: PluginProcess, owner: str) -> PluginInstance:
        state = self._processes[process]
        instance = PluginInstance(
            process,
            owner,
            is_term_current=lambda: state.term is None or state.term == self._get_term(),
            release=self._release_instance,
        )
        state.instances.add(instance)
        return instance

    async def _release_instance(self, instance: PluginInstance) -> None:
        if (state := self._processes.get(instance.process)) is not None:
            state.instances.discard(instance)
            if not state.instances:
                await instance.process.stop()

    def _remove_process(self, process: PluginProcess) -> None:
        state = self._processes.pop(process)
        now = time.monotonic()
        if state.term is None or state.connected_at is None:
            return
        if not process.has_crashed:
            self._failures.pop(process.binary, None)
        elif process.binary in self._failures and now - state.connected_at < STABLE_UPTIME_SECONDS:
            self._record_failure(process.binary, "the process has crashed repeatedly")
        else:
            self._failures[process.binary] = _StartFailure(0.0, now, "")

    def _record_failure(self, binary: PluginBinary, reason: str) -> None:
        previous = self._failures.get(binary)
        delay = RESTART_BACKOFF.increase_delay(0.0 if previous is None else previous.delay_seconds)
        self._failures[binary] = _StartFailure(delay, time.monotonic() + delay, reason)
