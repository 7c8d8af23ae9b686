"""The credential broker as a component of `strongroom proxy`, with its log."""

import time
from typing import Final

import structlog

from strongroom_client.session import Session
from strongroom_node.agent.errors import AgentFailed
from strongroom_node.agent.proxy.listener import reserve_files
from strongroom_node.broker.caller import RequestRecord
from strongroom_node.broker.config import SharedBrokerConfig
from strongroom_node.broker.errors import BrokerFailed, Cause
from strongroom_node.broker.shared import SharedBroker

PATH_LENGTH_MAX: Final = 512
"""The part of a path that is logged. A caller without a token must not be able to write 64 KiB per request."""

_log: Final = structlog.get_logger("agent.broker")


class BrokerService:
    """A bound broker. It needs as many files as each of the `listener_count` listeners."""

    def __init__(self, config: SharedBrokerConfig, session: Session, listener_count: int) -> None:
        """Load the keys and bind the address. Raises AgentFailed."""
        reserve_files(listener_count + 1)
        self._config = config
        try:
            self._broker = SharedBroker(config, session, log_request=_log_request, warn=_log_warning)
        except BrokerFailed as error:
            raise AgentFailed(str(error)) from None

    async def run(self) -> None:
        """Serve callers until cancelled."""
        _log.info("listening", address=self._config.address.with_port, tls=bool(self._config.tls_cert_file))
        await self._broker.run()

    def reload_tls(self) -> bool:
        """Reload the listener's certificate, and return whether it loaded."""
        try:
            self._broker.reload_tls()
        except BrokerFailed as error:
            _log.error("cannot reload the certificates", error=str(error))
            return False
        return True

    def close(self) -> None:
        """Close the socket."""
        self._broker.close()


def _log_warning(message: str) -> None:
    _log.warning("broker credential", reason=message)


def _log_request(record: RequestRecord) -> None:
    fields = {
        "remote_address": record.remote_address,
        "service": record.service,
        "method": record.method,
        "host": record.host,
        "path": record.path[:PATH_LENGTH_MAX],
        "status": record.status,
        "duration_ms": round((time.monotonic() - record.started_at) * 1000),
    }
    log = _log.info
    if (error := record.error) is not None:
        fields |= {"error": error.cause.code, "reason": str(error), "detail": error.detail}
        if error.cause.status >= 500 or error.cause is Cause.SECRET_DENIED:  # no caller can correct these
            log = _log.warning
    log("broker request", **{name: value for name, value in fields.items() if value != ""})
