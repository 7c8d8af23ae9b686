"""`run`: the lifecycle of a server process, from startup to exit code."""

import asyncio
import os
import platform
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TextIO

import structlog
import uvloop

from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.token_helper import TOKEN_FILE, FileTokenHelper, TokenHelperFailed
from strongroom_node.core.background import LoopSupervisor
from strongroom_node.http.server.tls import TLSInvalid
from strongroom_node.process import tuning
from strongroom_node.process.exit_deadline import install_exit_handler, start_exit_deadline
from strongroom_node.process.journal import add_priority, is_journal
from strongroom_node.process.notify import (
    READY,
    SOCKET_VARIABLE,
    STOPPING,
    build_reloading_message,
    build_status_message,
    notify,
)
from strongroom_node.process.pid_file import PidFile
from strongroom_node.process.unit_hints import add_unit_hint
from strongroom_node.sdk.namespace import get_tenant_id
from strongroom_node.server import banner
from strongroom_node.server.development import DevCertificates, generate_certificates, generate_root_token, with_tls
from strongroom_node.server.node import ServerNode
from strongroom_node.server.plan import ServerPlan, build_log_settings, load_server_plan
from strongroom_node.server.registrations import create_publishers, create_state_reader
from strongroom_node.server.unit_status import format_status, read_watchdog_seconds, report_status
from strongroom_node.telemetry.log import LogOutput, ServerLog
from strongroom_storage import process_memory
from strongroom_storage.errors import StorageError

if TYPE_CHECKING:
    from strongroom_node.server.self_init.evaluation import ValueEvaluator

UMASK: Final = 0o077
"""Files of the server are readable by its own user only."""

_OUT_OF_MEMORY: Final = "out of memory: raise the memory limit of the process"

_log = structlog.get_logger("server")


def run(options: ServerOptions) -> int:
    """Serve until a signal. Returns 0 after SIGTERM or SIGINT, 1 if it could not start or its storage failed."""
    if options.recovery:
        return _report_failure("recovery mode is not available in this version")
    os.umask(UMASK)
    try:
        plan = load_server_plan(options, os.environ)
    except ConfigInvalid as error:
        return _report_failure("\n".join((f"error loading configuration: {error}", *error.details)))
    certificates = generate_certificates(options.dev_tls_cert_dir, options.dev_tls_sans) if options.dev_tls else None
    if certificates is not None:
        plan = replace(plan, config=with_tls(plan.config, certificates))
        plan = replace(plan, config=replace(plan.config, api_addr=plan.config.api_addr.replace("http:", "https:", 1)))
    try:
        log = ServerLog(build_log_settings(plan.config), get_tenant_id=get_tenant_id)
    except OSError as error:
        return _report_failure(f"error opening the log file {plan.config.log_file}: {error.strerror}")
    log.install()
    if not options.dev:
        process_memory.disable_core_dumps()
    install_exit_handler()
    pid_file = PidFile(plan.config.pid_file)
    try:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner, _limit_exit_after_error():
            return runner.run(_serve_node(options, plan, log, certificates, pid_file))
    except (StorageError, ConfigInvalid, TLSInvalid, OSError) as error:
        return _report_failure(f"error starting the server: {_format_error(error)}")
    except MemoryError:
        _log.error("out of memory; exiting", error=MemoryError.__name__)
        return _report_failure(_OUT_OF_MEMORY)
    finally:
        pid_file.remove()
        if certificates is not None:
            certificates.remove()
        log.uninstall()
        log.close()


@contextmanager
def _limit_exit_after_error() -> Iterator[None]:
    """Start the exit deadline if the block fails, because closing the event loop waits for tasks and threads."""
    try:
        yield
    except Exception:
        start_exit_deadline()
        raise


def _fail_without_memory(loop: asyncio.AbstractEventLoop, node: ServerNode) -> None:
    """Stop the node if a callback raises a MemoryError, as a cgroup's limit would.

    That includes receiving a request. A node that survived it would keep leading, and drop every large request.
    """
    log_exception = loop.get_exception_handler()

    def handle_exception(_loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        if isinstance(context.get("exception"), MemoryError):
            node.fail_out_of_memory()
        if log_exception is not None:
            log_exception(loop, context)

    loop.set_exception_handler(handle_exception)


async def _serve_node(
    options: ServerOptions, plan: ServerPlan, log: ServerLog, certificates: DevCertificates | None, pid_file: PidFile
) -> int:
    loop = asyncio.get_running_loop()
    log.capture_loop_exceptions(loop)
    reload_requested = asyncio.Event()

    def defer_reload() -> None:
        log.reopen()
        reload_requested.set()  # the node may already serve requests, with the configuration that it read earlier

    # The loop may have queued the handler before the phase changes, so one handler serves all phases.
    handle_hangup: Callable[[], None] = defer_reload
    loop.add_signal_handler(signal.SIGHUP, lambda: handle_hangup())  # noqa: PLW0108 -- it is reassigned
    pid_file.write()  # only now, because without a handler a SIGHUP to this PID would kill the process
    for notice in plan.loaded.notices:
        _log.warning(str(notice))
    watchdog_seconds = read_watchdog_seconds(os.environ)
    root_token = (options.dev_root_token_id or generate_root_token()) if options.dev else ""
    node = ServerNode(options, plan, log, root_token, await _check_initialize_stanzas(plan))
    _fail_without_memory(loop, node)
    registration_tasks = LoopSupervisor()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signal_number, node.shutdown_requested.set)
    try:
        registrations = dict(create_publishers(node.config, create_state_reader(node.core), os.environ))
        unseal_key = await start_unless_stopped(node)
        if unseal_key is not None:
            for kind, publisher in registrations.items():
                registration_tasks.start(f"registration {kind}", publisher.run)
            handle_hangup = partial(_reload_node, node)
            tuning.tune_interpreter()
            notify(READY)  # systemd's sd_notify
            if SOCKET_VARIABLE in os.environ:
                read_status = partial(_read_status, node)
                registration_tasks.start("systemd", partial(report_status, read_status, watchdog_seconds))
            _print_banner(node, unseal_key, root_token, certificates)
            if reload_requested.is_set():
                _reload_node(node)
            await node.shutdown_requested.wait()
        notify(STOPPING)  # this also stops the watchdog
        notify(build_status_message(""))
        _print_line(banner.SHUTDOWN)
    except Exception:
        start_exit_deadline()
        raise
    finally:
        handle_hangup = log.reopen  # a reload would use components that have stopped
        await registration_tasks.stop()  # first, so that clients are no longer routed here
        await node.stop()
    return _report_result(node)


def _report_result(node: ServerNode) -> int:
    """Return the exit status of a node that has stopped, and print the reason for a failure."""
    if isinstance(node.failure, MemoryError):
        return _report_failure(_OUT_OF_MEMORY)
    if node.failure is not None:
        return _report_failure(f"storage failed: {node.failure}")
    if node.self_init_failure is not None:
        return _report_failure(f"error initializing the server: {node.self_init_failure}")
    return 0


async def _check_initialize_stanzas(plan: ServerPlan) -> ValueEvaluator | None:
    if not plan.config.initialize:
        return None
    from strongroom_node.server.self_init.polling import precheck_stanzas  # noqa: PLC0415 -- rarely needed

    return await precheck_stanzas(plan.config, os.environ)


async def start_unless_stopped(node: ServerNode) -> str | None:
    """Start the node, and return the unseal key for the dev mode banner.

    Return None if a signal stops the node before it is ready, such as while it waits for a KMS.
    """
    loop = asyncio.get_running_loop()
    start_task = loop.create_task(node.start())
    stop_task = loop.create_task(node.shutdown_requested.wait())
    try:
        await asyncio.wait((start_task, stop_task), return_when=asyncio.FIRST_COMPLETED)
        return await start_task if start_task.done() else None
    finally:
        start_task.cancel()
        stop_task.cancel()
        await asyncio.gather(start_task, stop_task, return_exceptions=True)


def _print_banner(node: ServerNode, unseal_key: str, root_token: str, certificates: DevCertificates | None) -> None:
    rows = banner.build_configuration_rows(
        node.config, sorted(os.environ), platform.python_version(), is_memory_locked=node.is_memory_locked
    )
    _print_line(banner.format_configuration(rows))
    _print_line(banner.STARTED)
    if not node.options.dev:
        return
    if node.options.dev_stores_token:
        _save_root_token(root_token)
    ca_file = "" if certificates is None else str(certificates.ca)
    _print_line(banner.format_dev_banner(node.address, unseal_key, root_token, ca_file, has_ui=node.config.ui))


def _save_root_token(root_token: str) -> None:
    home = os.environ.get("HOME", "")
    if not home:
        return
    try:
        FileTokenHelper(os.path.join(home, TOKEN_FILE)).store(root_token)  # noqa: PTH118 -- the helper takes a str
    except TokenHelperFailed as error:
        _log.warning("cannot save the root token for the CLI", reason=str(error))


def _read_status(node: ServerNode) -> str:
    notes = [*sorted(node.core.store.conditions.read()), *node.reload_problems.values()]
    return format_status(create_state_reader(node.core)(), notes)


def _reload_node(node: ServerNode) -> None:
    _print_line(banner.RELOAD)
    notify(build_reloading_message())
    try:
        node.reload()
        notify(build_status_message(_read_status(node)))
    finally:
        notify(READY)


def _print_line(text: str, stream: TextIO | None = None) -> None:
    """Print a line, ignoring a closed, broken or blocked stream."""
    if stream := stream or sys.stdout:  # None if the process started without the descriptor
        LogOutput(stream).write(f"{text}\n")


def _format_error(error: Exception) -> str:
    """Format an error. For an OSError, include the file name and omit the errno."""
    if not isinstance(error, OSError) or not error.strerror:
        return str(error)
    return f"{error.filename}: {error.strerror}" if error.filename else error.strerror


def _report_failure(reason: str) -> int:
    reason = add_unit_hint(reason)
    notify(build_status_message(reason))
    _print_line(add_priority(reason, "error") if is_journal(sys.stderr) else reason, sys.stderr)
    return 1
