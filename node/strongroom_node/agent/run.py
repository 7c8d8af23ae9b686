"""The agent as a process: its log, PID file, signals and exit code."""

import asyncio
import signal
from contextlib import ExitStack
from typing import Final

import structlog

from strongroom_client.common.clock import SystemClock
from strongroom_client.settings import redact_address
from strongroom_node.agent.errors import AgentFailed, describe_error
from strongroom_node.agent.options import AgentOptions
from strongroom_node.agent.plan import AgentPlan
from strongroom_node.agent.runtime import FORWARDED_SIGNALS
from strongroom_node.agent.service import Agent
from strongroom_node.process.notify import READY, STOPPING, build_reloading_message, notify
from strongroom_node.process.pid_file import PidFile
from strongroom_node.telemetry.log import ServerLog
from strongroom_node.telemetry.log_format import format_exception

_log: Final = structlog.get_logger("agent")


def run(plan: AgentPlan, options: AgentOptions) -> int:
    """Run the agent and return its exit code. Raises AgentFailed if it cannot start.

    `plan` is the configuration with flags and environment applied, and must have no errors.
    """
    with ExitStack() as cleanup:
        try:
            log = ServerLog(plan.log)
        except OSError as error:
            raise AgentFailed(f"cannot open the log file: {describe_error(error)}") from None
        cleanup.callback(log.close)
        log.install()
        cleanup.callback(log.uninstall)
        for notice in plan.notices:
            _log.warning(notice)
        return asyncio.run(_serve(plan, options, log))


async def _serve(plan: AgentPlan, options: AgentOptions, log: ServerLog) -> int:
    log.capture_loop_exceptions(asyncio.get_running_loop())
    agent = Agent(plan, options, SystemClock())
    _handle_signals(agent, log)  # before the PID file exists, so that no signal is missed
    pid_file = PidFile(plan.config.pid_file)
    try:
        pid_file.write()
    except OSError as error:
        raise AgentFailed(f"cannot write the PID file: {describe_error(error)}") from None
    _log.info(f"{options.program} started", server=redact_address(plan.settings.address), templates=len(plan.templates))
    notify(READY, options.environ)
    try:
        code = await agent.run()
    except AgentFailed as error:
        _log.error("exiting after an error", error=str(error))
        return 1
    except Exception as error:  # noqa: BLE001  -- a traceback would print messages, which may hold secrets
        _log.error("exiting after an internal error", trace=format_exception(error))
        return 1
    finally:
        notify(STOPPING, options.environ)
        pid_file.remove()
    _log.info(f"{options.program} stopped")
    return code


def _handle_signals(agent: Agent, log: ServerLog) -> None:
    def reload() -> None:
        notify(build_reloading_message())
        log.reopen()
        if (plan := agent.reload()) is not None:
            log.configure_level(plan.log.level)
        notify(READY)

    def forward(signal_number: int) -> None:
        if agent.supervisor is not None:
            agent.supervisor.forward_signal(signal_number)

    loop = asyncio.get_running_loop()
    for signal_number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(signal_number, agent.stop)
    loop.add_signal_handler(signal.SIGHUP, reload)
    for signal_number in FORWARDED_SIGNALS:
        loop.add_signal_handler(signal_number, forward, signal_number)
