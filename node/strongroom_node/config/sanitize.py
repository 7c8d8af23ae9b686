"""The configuration without secrets, in the shape of sys/config/state/sanitized."""

from dataclasses import asdict
from typing import Any, Final

from strongroom_node.config.decode import list_secret_fields
from strongroom_node.config.schema import SCALARS, ServerConfig
from strongroom_node.config.telemetry import TelemetryConfig

_OUTPUT_NAMES: Final = {"ui": "enable_ui", "disable_sscts": "disable_ssct_tokens"}
_NANOSECONDS_PER_SECOND: Final = 1_000_000_000
_TELEMETRY_DURATIONS: Final = ("lease_metrics_epsilon", "prometheus_retention_time", "usage_gauge_period")


def sanitize_config(config: ServerConfig) -> dict[str, Any]:
    """Return the configuration as JSON values. As in Vault, durations are seconds, but nanoseconds in `telemetry`."""
    sanitized: dict[str, Any] = {}
    for name, _ in SCALARS.values():
        value = getattr(config, name)
        if isinstance(value, float):
            value = int(value)
        sanitized[_OUTPUT_NAMES.get(name, name)] = list(value) if isinstance(value, tuple) else value
    sanitized["listeners"] = [
        {"type": listener.type, "config": dict(listener.sanitized)} for listener in config.listeners
    ]
    sanitized["seals"] = [{"type": seal.type, "disabled": seal.disabled} for seal in config.seals] or [
        {"type": "shamir", "disabled": False}
    ]
    for name in ("storage", "ha_storage"):
        stanza = getattr(config, name)
        if stanza is not None:
            sanitized[name] = {
                "type": stanza.type,
                "redirect_addr": config.api_addr,
                "cluster_addr": config.cluster_addr,
                "disable_clustering": config.disable_clustering,
            }
    sanitized["telemetry"] = _sanitize_telemetry(config.telemetry)
    if config.service_registration:
        sanitized["service_registration"] = {"type": ",".join(config.service_registration)}
    return sanitized


def _sanitize_telemetry(telemetry: TelemetryConfig) -> dict[str, Any]:
    secret_fields = list_secret_fields(TelemetryConfig)
    sanitized = {name: "" if name in secret_fields else value for name, value in asdict(telemetry).items()}
    for name in _TELEMETRY_DURATIONS:
        sanitized[name] = int(sanitized[name] * _NANOSECONDS_PER_SECOND)
    return {name: list(value) if isinstance(value, tuple) else value for name, value in sanitized.items()}
