"""Conversion of listener configuration to HTTP settings, and reporting of certificate validity."""

import datetime as dt
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import structlog

from strongroom_node.config.listener import ListenerConfig, resolve_certificate_decoders
from strongroom_node.http.server.listener import Listener
from strongroom_node.http.server.tls import ServerContext
from strongroom_node.http.settings import (
    CORSSettings,
    ForwardedFor,
    JSONLimits,
    ListenerSettings,
    ProxyProtocol,
    Timeouts,
    TLSSettings,
)
from strongroom_node.namespaces.names import normalize_namespace_path
from strongroom_node.telemetry.metrics import MetricReading

_log = structlog.get_logger("server")

_NO_LIMIT: Final = 1 << 62

_NOT_BEFORE_METRIC: Final = "listener.certificate.begins"
_NOT_AFTER_METRIC: Final = "listener.certificate.ends"
"""The gauges that report a listener certificate's `not_before` and `not_after`, in Unix seconds."""


def iter_certificates(listeners: Iterable[Listener]) -> Iterator[tuple[str, float, float]]:
    """Yield the label of each TLS listener, with the validity of the first certificate of its chain to expire."""
    for listener in listeners:
        if isinstance(listener.tls_context, ServerContext) and listener.tls_context.chain_validity is not None:
            yield listener.settings.label, *listener.tls_context.chain_validity


def collect_certificate_metrics(listeners: Iterable[Listener]) -> Iterator[MetricReading]:
    """Yield metrics for the start and end of each listener certificate's validity."""
    for label, not_before, not_after in iter_certificates(listeners):
        yield MetricReading(_NOT_BEFORE_METRIC, not_before, (("listener", label),))
        yield MetricReading(_NOT_AFTER_METRIC, not_after, (("listener", label),))


def has_invalid_certificate(listeners: Collection[Listener], api_addr: str, now: float) -> bool:
    """Return whether clients reject the certificate of the listener at the port of `api_addr`, or else of any other.

    A listener that serves only metrics does not count.
    """
    for listener in listeners:
        context = listener.tls_context
        if not isinstance(context, ServerContext) or context.validity is None:
            continue
        is_invalid = not context.validity[0] <= now <= context.validity[1] or _has_lost_all_names(context, api_addr)
        # This runs many times a second, so the listeners are selected only once a certificate is invalid.
        if is_invalid and listener in _list_client_listeners(listeners, api_addr):
            return True
    return False


def _list_client_listeners(listeners: Iterable[Listener], api_addr: str) -> list[Listener]:
    candidates = [listener for listener in listeners if not listener.settings.metrics_only]
    advertised = [listener for listener in candidates if api_addr.rstrip("/").endswith(f":{listener.settings.port}")]
    return advertised or candidates


def _has_lost_all_names(context: ServerContext, api_addr: str) -> bool:
    """Return whether a reload has replaced the certificate for `api_addr` with one for entirely different names.

    A certificate that merely lacks that host may be right, because clients may use only a load balancer's name.
    """
    old, new = context.initial_names, context.names
    if old == new or not (old and new):
        return False
    if any(_covers(new, name) for name in old) or any(_covers(old, name) for name in new):
        return False
    try:
        return _covers(old, urlsplit(api_addr).hostname or "")
    except ValueError:
        return False


def _covers(names: frozenset[str], host: str) -> bool:
    return host in names or f"*.{host.partition('.')[2]}" in names


def log_unusable_certificates(listeners: Iterable[Listener], now: float) -> None:
    """Warn about each certificate that is expired or not yet valid. Clients reject it, but the server keeps serving."""
    for listener in listeners:
        context = listener.tls_context
        if not isinstance(context, ServerContext) or context.validity is None:
            continue
        not_before, not_after = (
            dt.datetime.fromtimestamp(timestamp, dt.UTC).isoformat() for timestamp in context.validity
        )
        if now > context.validity[1]:
            _log.warning(
                "listener certificate has expired; clients cannot connect",
                listener=listener.settings.label,
                not_after=not_after,
            )
        elif now < context.validity[0]:
            _log.warning(
                "listener certificate is not valid yet according to the system clock",
                listener=listener.settings.label,
                not_before=not_before,
                clock=dt.datetime.fromtimestamp(now, dt.UTC).isoformat(timespec="seconds"),
            )


def build_listener_settings(config: ListenerConfig, default_request_timeout_seconds: float) -> ListenerSettings:
    """Build one listener's HTTP settings.

    `default_request_timeout_seconds` is the request timeout from the server's `default_max_request_duration` setting.
    """
    is_unix = config.type == "unix"
    return ListenerSettings(
        host="" if is_unix else config.host,
        port=0 if is_unix else config.port,
        path=Path(config.address) if is_unix else None,
        socket_mode=config.socket_mode or None,
        socket_user=config.socket_user,
        socket_group=config.socket_group,
        tls=None if is_unix or config.tls_disable else _build_tls_settings(config),
        proxy_protocol=_build_proxy_protocol(config),
        forwarded_for=ForwardedFor(
            config.x_forwarded_for_authorized_addrs,
            config.x_forwarded_for_hop_skips,
            config.x_forwarded_for_reject_not_present,
            config.x_forwarded_for_reject_not_authorized,
            config.x_forwarded_for_client_cert_header,
            resolve_certificate_decoders(config),
            exempts_absent=not config.is_explicit("x_forwarded_for_reject_not_present"),
            exempts_unauthorized=not config.is_explicit("x_forwarded_for_reject_not_authorized"),
        ),
        timeouts=_build_timeouts(config),
        json_limits=_build_json_limits(config),
        request_bytes_max=config.max_request_size if config.max_request_size > 0 else _NO_LIMIT,
        request_timeout_seconds=config.max_request_duration or default_request_timeout_seconds,
        chroot_namespace=normalize_namespace_path(config.chroot_namespace),
        refuses_when_unhealthy=config.refuse_when_unhealthy,
        requires_request_header=config.require_request_header,
        custom_headers={status: dict(headers) for status, headers in config.custom_response_headers.items()},
        cors=_build_cors_settings(config),
        metrics_unauthenticated=config.telemetry.unauthenticated_metrics_access,
        metrics_disallowed=config.telemetry.disallow_metrics,
        metrics_only=config.telemetry.metrics_only or config.role == "metrics_only",
        metrics_path=config.telemetry.metrics_path,
        allows_unauthenticated_in_flight_access=config.inflight_requests_logging.unauthenticated_in_flight_requests_access,
        rekey_disabled=config.disable_unauthed_rekey_endpoints,
        replication_status_disabled=config.disable_replication_status_endpoints,
        generate_root_disabled=config.disable_unauthed_generate_root_endpoints,
        redacted_fields=_list_redacted_fields(config),
    )


def _list_redacted_fields(config: ListenerConfig) -> tuple[str, ...]:
    return (
        *(("leader_address", "leader_cluster_address") if config.redact_addresses else ()),
        *(("cluster_name",) if config.redact_cluster_name else ()),
        *(("version", "build_date") if config.redact_version else ()),
    )


def _build_tls_settings(config: ListenerConfig) -> TLSSettings:
    return TLSSettings(
        certificate=Path(config.tls_cert_file),
        key=Path(config.tls_key_file),
        version_min=config.tls_min_version,
        version_max=config.tls_max_version,
        cipher_suites=config.tls_cipher_suites,
        key_exchanges=config.tls_key_exchange_preferences,
        client_ca=Path(config.tls_client_ca_file) if config.tls_client_ca_file else None,
        requires_client_certificate=config.tls_require_and_verify_client_cert,
        requests_client_certificate=not config.tls_disable_client_certs,
    )


def _build_timeouts(config: ListenerConfig) -> Timeouts:
    """Build the timeouts.

    A write timeout of 0 selects our default, so a stalled client cannot hold a socket forever.
    """
    defaults = Timeouts()
    return Timeouts(
        head=config.http_read_header_timeout,
        body=config.http_read_timeout,
        idle=config.http_idle_timeout,
        write=config.http_write_timeout or defaults.write,
    )


def _build_json_limits(config: ListenerConfig) -> JSONLimits:
    """Build the JSON limits. 0 selects the built-in limit, and a negative value means no limit."""
    defaults = JSONLimits()
    strings = config.max_request_json_strings or defaults.strings
    return JSONLimits(strings=max(strings, 0), memory_bytes=max(config.max_request_json_memory, 0))


def _build_proxy_protocol(config: ListenerConfig) -> ProxyProtocol | None:
    if not config.proxy_protocol_behavior:
        return None
    return ProxyProtocol(config.proxy_protocol_behavior, config.proxy_protocol_authorized_addrs)


def _build_cors_settings(config: ListenerConfig) -> CORSSettings | None:
    if not config.cors_enabled:
        return None
    return CORSSettings(config.cors_allowed_origins, config.cors_allowed_headers, config.cors_allow_credentials)
