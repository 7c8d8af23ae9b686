import time
from dataclasses import fields
from ipaddress import ip_network
from pathlib import Path
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs
from support.samples.certificates import DAY, SampleCA

from strongroom_node.config.listener import ListenerConfig, ListenerTelemetry
from strongroom_node.http.deferred_body import DeferredBody
from strongroom_node.http.server.tls import create_tls_context, reload_certificates
from strongroom_node.http.settings import JSONLimits, Timeouts
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.server.diagnosis.network import _check_certificate
from strongroom_node.server.listeners import (
    build_listener_settings,
    collect_certificate_metrics,
    has_invalid_certificate,
    log_unusable_certificates,
)
from strongroom_node.telemetry.metrics import MetricReading


def test_plaintext_listener_gets_the_default_limits():
    settings = build_listener_settings(ListenerConfig(address="127.0.0.1:8200", tls_disable=True), 90.0)
    assert (settings.host, settings.port, settings.path, settings.tls) == ("127.0.0.1", 8200, None, None)
    assert settings.timeouts == Timeouts()
    assert settings.json_limits == JSONLimits()
    assert settings.request_timeout_seconds == 90.0
    assert settings.proxy_protocol is None
    assert settings.cors is None


def test_tls_proxy_and_limit_settings_are_passed_to_the_listener():
    settings = build_listener_settings(
        ListenerConfig(
            address="[::1]:1",
            tls_cert_file="/c",
            tls_key_file="/k",
            tls_client_ca_file="/ca",
            tls_require_and_verify_client_cert=True,
            tls_min_version="tls13",
            proxy_protocol_behavior="allow_authorized",
            proxy_protocol_authorized_addrs=(ip_network("10.0.0.0/8"),),
            x_forwarded_for_authorized_addrs=(ip_network("10.0.0.0/8"),),
            x_forwarded_for_hop_skips=1,
            max_request_size=-1,
            max_request_json_strings=-1,
            max_request_duration=5.0,
            http_idle_timeout=7.0,
            cors_enabled=True,
            cors_allowed_origins=("*",),
            telemetry=ListenerTelemetry(unauthenticated_metrics_access=True),
            disable_unauthed_rekey_endpoints=True,
            require_request_header=True,
        ),
        90.0,
    )
    assert settings.host == "::1"
    assert settings.tls is not None
    assert (settings.tls.certificate, settings.tls.client_ca, settings.tls.version_min) == (
        Path("/c"),
        Path("/ca"),
        "tls13",
    )
    assert settings.tls.requires_client_certificate
    assert settings.forwarded_for.hop_skips == 1
    assert settings.proxy_protocol is not None
    assert settings.request_bytes_max > 1 << 60
    assert settings.json_limits.strings == 0
    assert settings.request_timeout_seconds == 5.0
    assert settings.timeouts.idle == 7.0
    assert settings.cors is not None
    assert settings.metrics_unauthenticated
    assert settings.rekey_disabled
    assert settings.requires_request_header


def test_unix_socket_listener_has_no_tls_and_keeps_its_mode():
    settings = build_listener_settings(ListenerConfig(type="unix", address="/run/s.sock", socket_mode=0o660), 90.0)
    assert (settings.path, settings.socket_mode, settings.tls) == (Path("/run/s.sock"), 0o660, None)


def test_every_http_timeout_is_configurable():
    names = {field.name for field in fields(ListenerConfig)}
    assert {"http_read_timeout", "http_read_header_timeout", "http_write_timeout", "http_idle_timeout"} <= names


def test_certificate_validity_metrics_follow_a_reload(tmp_path):
    def write_certificate(days):
        issued = SampleCA(days=400).issue(days=days)
        (tmp_path / "crt").write_text(issued.pem)
        (tmp_path / "key").write_text(issued.key_pem)
        not_before, not_after = issued.certificate.not_valid_before_utc, issued.certificate.not_valid_after_utc
        return not_before.timestamp(), not_after.timestamp()

    first = write_certificate(30)
    config = ListenerConfig(address="127.0.0.1:8200", tls_cert_file=f"{tmp_path}/crt", tls_key_file=f"{tmp_path}/key")
    settings = build_listener_settings(config, 90.0)
    tls_listener, plain = (
        SimpleNamespace(tls_context=create_tls_context(settings.tls), settings=settings),
        SimpleNamespace(tls_context=None),
    )
    label = (("listener", "127.0.0.1:8200"),)
    assert list(collect_certificate_metrics([tls_listener, plain])) == [
        MetricReading("listener.certificate.begins", first[0], label),
        MetricReading("listener.certificate.ends", first[1], label),
    ]
    second = write_certificate(60)
    reload_certificates(tls_listener.tls_context, settings.tls)
    assert [reading.value for reading in collect_certificate_metrics([tls_listener])] == list(second)
    assert second[1] >= first[1] + 29 * DAY.total_seconds()


def test_expired_or_not_yet_valid_certificate_is_logged(tmp_path):
    issued = SampleCA(days=400).issue(days=30)
    (tmp_path / "crt").write_text(issued.pem)
    (tmp_path / "key").write_text(issued.key_pem)
    config = ListenerConfig(address="127.0.0.1:8200", tls_cert_file=f"{tmp_path}/crt", tls_key_file=f"{tmp_path}/key")
    settings = build_listener_settings(config, 90.0)
    listeners = [
        SimpleNamespace(tls_context=create_tls_context(settings.tls), settings=settings),
        SimpleNamespace(tls_context=None),
    ]
    not_before, not_after = (
        getattr(issued.certificate, f"not_valid_{time_point}_utc") for time_point in ("before", "after")
    )
    events = {}
    for time_point in (not_before - DAY, not_before + DAY, not_after + DAY):
        with capture_logs() as logs:
            log_unusable_certificates(listeners, time_point.timestamp())
        events[time_point] = logs
    assert events[not_before + DAY] == []
    ((early,), (late,)) = events[not_before - DAY], events[not_after + DAY]
    assert (early["event"], early["not_before"]) == (
        "listener certificate is not valid yet according to the system clock",
        not_before.isoformat(),
    )
    assert (late["event"], late["not_after"]) == (
        "listener certificate has expired; clients cannot connect",
        not_after.isoformat(),
    )


async def test_max_request_json_memory_also_limits_a_short_body():
    config = ListenerConfig(address="127.0.0.1:8200", tls_disable=True, max_request_json_memory=200)
    limits = build_listener_settings(config, 90.0).json_limits
    assert await DeferredBody(b'{"a":1}', "", limits).decode(is_authenticated=True) == {"a": 1}
    with pytest.raises(BadRequest, match="more than 200 bytes of estimated memory"):
        await DeferredBody(b'{"a":[{}]}', "", limits).decode(is_authenticated=True)


@pytest.mark.parametrize(
    ("names", "first"),
    [("short", "short"), ("upper renewed", "upper"), ("renewed short", "leaf"), ("renewed unrelated", "leaf")],
)
def test_first_certificate_of_the_chain_to_expire_is_reported(tmp_path, names, first):
    now = time.time()
    upper = SampleCA("Upper", SampleCA(now=now, days=400), now, days=7)
    short = SampleCA("Issuing", upper, now, days=5)
    issued = {"upper": upper, "short": short, "leaf": short.issue(days=300), "unrelated": SampleCA("Other")}
    issued["renewed"] = SampleCA("Issuing", upper, now, short.key, days=400)
    (tmp_path / "crt").write_text("".join(issued[name].pem for name in ("leaf", *names.split())))
    (tmp_path / "key").write_text(issued["leaf"].key_pem)
    config = ListenerConfig(address="127.0.0.1:8200", tls_cert_file=f"{tmp_path}/crt", tls_key_file=f"{tmp_path}/key")
    settings = build_listener_settings(config, 90.0)
    listener = SimpleNamespace(tls_context=create_tls_context(settings.tls), settings=settings)
    _, not_after = collect_certificate_metrics([listener])
    assert not_after.value == issued[first].certificate.not_valid_after_utc.timestamp()
    assert len(list(_check_certificate(config, ""))) == (first != "leaf")
    assert not has_invalid_certificate([listener], "", now + 10 * DAY.total_seconds())
