"""Decoding and validation of the `listener "tcp"` and `listener "unix"` stanzas."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from strongroom_node.config import values
from strongroom_node.config.addresses import AddressInvalid, expand_template, split_address
from strongroom_node.config.cipher_suites import RETIRED_SUITES, SUPPORTED_SUITES, TLS_13_SUITES
from strongroom_node.config.decode import (
    build_dataclass_readers,
    decode_block,
    iter_stanzas,
    list_secret_fields,
    setting,
)
from strongroom_node.config.report import NoticeCollector
from strongroom_node.config.values import Network
from strongroom_node.hcl import Block, HCLError, Position, to_plain

REQUEST_BYTES_MAX: Final = 33_554_432
"""Vault's default request size limit. A configured 0 selects it, and a negative value means no limit."""

_TLS_VERSIONS: Final = ("tls10", "tls11", "tls12", "tls13")
_CERTIFICATE_DECODERS: Final = ("URL", "BASE64", "DER", "ENVOY")
_DECODER_ALIASES: Final = {"RFC9440": "BASE64", "PEM": "DER"}
_HEADER_NAME: Final = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)
_PROXY_BEHAVIORS: Final = ("", "use_always", "allow_authorized", "deny_unauthorized")


@dataclass(frozen=True, slots=True)
class ListenerTelemetry:
    """`telemetry { }` in a listener."""

    unauthenticated_metrics_access: bool = setting(values.read_boolean, default=False)
    """Serve `sys/metrics` without a token."""
    disallow_metrics: bool = setting(values.read_boolean, default=False)
    """Respond to `sys/metrics` with 404."""
    metrics_only: bool = setting(values.read_boolean, default=False)
    """Serve only the metrics."""
    metrics_path: str = setting(values.read_string, "")
    """The URL path of the metrics, instead of `/v1/sys/metrics`. It needs `metrics_only`."""


@dataclass(frozen=True, slots=True)
class ListenerProfiling:
    """`profiling { }` in a listener."""

    unauthenticated_pprof_access: bool = setting(values.read_boolean, default=False)


@dataclass(frozen=True, slots=True)
class ListenerInFlightLogging:
    """`inflight_requests_logging { }` in a listener."""

    unauthenticated_in_flight_requests_access: bool = setting(values.read_boolean, default=False)
    """Serve `sys/in-flight-req` without a token."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenerConfig:
    """One listener. Durations are seconds."""

    type: str = setting(values.read_string, "tcp")
    """`tcp` or `unix`, usually written as the block's label. A Unix socket never uses TLS."""
    address: str = setting(values.read_string, "")
    """The host and port to bind, or the path of the socket."""
    cluster_address: str = setting(values.read_string, "")
    """The host and port to bind for other nodes; by default the port after `address`. Only the first `tcp` listener's
    is used."""
    refuse_when_unhealthy: bool = setting(values.read_boolean, default=False)
    """Refuse connections while the node fails its health check, for a load balancer that has no HTTP health checks,
    such as open-source nginx. The first `tcp` listener must stay open, for unsealing and joining."""
    purpose: str = setting(values.read_string, "")
    role: str = setting(values.read_string, "default")
    """`default`, or `metrics_only` to serve only the metrics."""
    chroot_namespace: str = setting(values.read_string, "")
    """A namespace that is prepended to each request's namespace, so that clients reach only it and its descendants."""
    require_request_header: bool = setting(values.read_boolean, default=False)
    """Respond with 412 to API requests without `X-Vault-Request: true`, to prevent request forgery."""

    max_request_size: int = setting(values.read_size, REQUEST_BYTES_MAX)
    """A larger body gets 413. 0 selects the default, and a negative value means no limit."""
    max_request_json_memory: int = setting(values.read_size, 0)
    """If positive, limits the estimated memory of an authenticated request's decoded JSON body."""
    max_request_json_strings: int = setting(values.read_integer, 0)
    """The maximum number of strings in a JSON body. 0 selects 250,000, and a negative value means no limit."""
    max_request_duration: float = setting(values.read_duration, 0.0)
    """The time limit of a request; 0 selects the server's `default_max_request_duration`."""
    http_read_timeout: float = setting(values.read_duration, 30.0)
    """The timeout for reading a request's body."""
    http_read_header_timeout: float = setting(values.read_duration, 10.0)
    """The timeout for reading a request's headers."""
    http_write_timeout: float = setting(values.read_duration, 0.0)
    """Close a connection whose client stalls a response for this long; 0 selects 60 seconds."""
    http_idle_timeout: float = setting(values.read_duration, 300.0)
    """Close a connection that has had no request for this long."""

    tls_disable: bool = setting(values.read_boolean, default=False)
    """Serve plain HTTP, so that tokens and secrets travel unencrypted."""
    tls_cert_file: str = setting(values.read_string, "")
    """The PEM file of the certificate, followed by its chain. SIGHUP reloads it."""
    tls_key_file: str = setting(values.read_string, "")
    """The PEM file of the certificate's private key. SIGHUP reloads it."""
    tls_auto_reload: bool = setting(values.read_boolean, default=False)
    """Reload the certificate, key and client CA files when their content changes."""
    tls_auto_reload_interval: float = setting(values.read_duration, 0.0)
    """How often `tls_auto_reload` reads the files; 0 selects 30 seconds."""
    tls_min_version: str = setting(values.read_string, "tls12")
    """The oldest TLS version to accept: `tls10`, `tls11`, `tls12` or `tls13`. The first two cause a warning."""
    tls_max_version: str = setting(values.read_string, "tls13")
    """The newest TLS version to accept: `tls10`, `tls11`, `tls12` or `tls13`."""
    tls_cipher_suites: tuple[str, ...] = setting(values.read_strings, ())
    """The cipher suites up to TLS 1.2, by IANA name, such as `TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384`."""
    tls_key_exchange_preferences: tuple[str, ...] = setting(values.read_strings, ())
    """The only key exchanges to accept, by Go's name, such as `X25519MLKEM768`, `X25519` or `CurveP384`. Those that
    OpenSSL lacks are skipped; if none remains, the server does not start."""
    tls_prefer_server_cipher_suites: bool = setting(values.read_boolean, default=False)
    tls_require_and_verify_client_cert: bool = setting(values.read_boolean, default=False)
    """Reject clients without a certificate from a CA in `tls_client_ca_file`."""
    tls_client_ca_file: str = setting(values.read_string, "")
    """The PEM file of the CAs that client certificates are verified with."""
    tls_disable_client_certs: bool = setting(values.read_boolean, default=False)
    """Do not request client certificates. The `cert` auth method then cannot be used on this listener."""
    tls_pki_path: str = setting(values.read_string, "")
    """A path in this cluster that signs the listener's certificate, such as `pki/sign/node`. It replaces
    `tls_cert_file` and `tls_key_file`."""
    tls_pki_names: tuple[str, ...] = setting(values.read_strings, ())
    """Host names and IP addresses for the certificate signed at `tls_pki_path`."""
    tls_acme_domains: tuple[str, ...] = setting(values.read_strings, ())
    """Host names for a certificate from an ACME CA, such as Let's Encrypt, whose terms you thereby accept.
    `tls_cert_file` and `tls_pki_path` take precedence."""
    tls_acme_ca_directory: str = setting(values.read_string, "")
    """The URL of the CA's ACME directory; by default that of Let's Encrypt."""
    tls_acme_test_ca_directory: str = setting(values.read_string, "")
    tls_acme_ca_root: str = setting(values.read_string, "")
    """The PEM file of the CAs that the directory's server is verified with; by default the system's."""
    tls_acme_cache_path: str = setting(values.read_string, "")
    """This node's persistent directory for its ACME keys, certificates and orders; by default the storage's `path`."""
    tls_acme_account_key_file: str = setting(values.read_string, "")
    """The PEM file of an ACME account key that the nodes behind a load balancer share. Protect it like a TLS key. By
    default, each node generates its own."""
    tls_acme_eab_key_id: str = setting(values.read_string, "")
    """The key ID of an external account binding, which some CAs require."""
    tls_acme_eab_mac_key: str = setting(values.read_string, "", is_secret=True)
    """The MAC key of the external account binding, in base64url."""
    tls_acme_key_type: str = setting(values.read_string, "")
    """The key of the ACME certificate: `p256` (the default), `p384`, `rsa2048`, `rsa4096` or `rsa8192`."""
    tls_acme_email: str = setting(values.read_string, "")
    """The contact address of the ACME account."""
    tls_acme_challenge_host: str = setting(values.read_string, "")
    """The host to bind for HTTP-01 challenges; by default all interfaces."""
    tls_acme_http_challenge_port: int = setting(values.read_integer, 0)
    """The port to bind for HTTP-01 challenges; 0 selects 80. The CA always connects to port 80."""
    tls_acme_alpn_challenge_port: int = setting(values.read_integer, 0)
    tls_acme_disable_http_challenge: bool = setting(values.read_boolean, default=False)
    """Must be false on a listener that uses ACME, because HTTP-01 is the only supported challenge."""
    tls_acme_disable_alpn_challenge: bool = setting(values.read_boolean, default=False)

    proxy_protocol_behavior: str = setting(values.read_string, "")
    """Take the client's address from a PROXY protocol header. `use_always` expects one on every connection.
    `allow_authorized` expects one from `proxy_protocol_authorized_addrs`, and serves other peers directly.
    `deny_unauthorized` disconnects other peers."""
    proxy_protocol_authorized_addrs: tuple[Network, ...] = setting(values.read_networks, ())
    """The load balancers that send a PROXY protocol header. Required unless the behavior is `use_always`."""
    x_forwarded_for_authorized_addrs: tuple[Network, ...] = setting(values.read_networks, ())
    """The proxies whose `X-Forwarded-For` gives the client's address. Without any, the header is ignored."""
    x_forwarded_for_hop_skips: int = setting(values.read_integer, 0)
    """The number of addresses to skip at the end of `X-Forwarded-For`."""
    x_forwarded_for_reject_not_present: bool = setting(values.read_boolean, default=True)
    """If proxies are authorized, respond with 400 to a request without `X-Forwarded-For`. Unless this is set
    explicitly, the node's status and the requests of joining nodes are exempt."""
    x_forwarded_for_reject_not_authorized: bool = setting(values.read_boolean, default=True)
    """If proxies are authorized, respond with 400 to `X-Forwarded-For` from any other peer, instead of ignoring it.
    Unless this is set explicitly, the node's status and the requests of joining nodes are exempt."""
    x_forwarded_for_client_cert_header: str = setting(values.read_string, "")
    """The header in which the authorized proxies pass on a client's certificate. Their own TLS client certificates
    then identify no client."""
    x_forwarded_for_client_cert_decoders: tuple[str, ...] = setting(values.read_strings, ())
    """OpenBao's name for `x_forwarded_for_client_cert_header_decoders`."""
    x_forwarded_for_client_cert_header_decoders: tuple[str, ...] = setting(values.read_strings, ())
    """The steps that decode the certificate's header, in order: `URL`, `BASE64` or `RFC9440`, `DER` or `PEM`, and
    `Envoy`. nginx needs `URL,DER`. Without any, the header is base64."""
    x_forwarded_for_client_cert_keep_not_forwarded: bool = setting(values.read_boolean, default=False)
    x_forwarded_for_client_cert_keep_unauthorized: bool = setting(values.read_boolean, default=False)

    cors_enabled: bool = setting(values.read_boolean, default=False)
    """Allow cross-origin requests by this listener's `cors_*` settings, which replace `sys/config/cors`."""
    cors_allowed_origins: tuple[str, ...] = setting(values.read_strings, ())
    """The origins that may call the API, or `*` for all."""
    cors_allowed_headers: tuple[str, ...] = setting(values.read_strings, ())
    """The request headers to allow in addition to the API's own."""
    cors_allow_credentials: bool = setting(values.read_boolean, default=False)
    """Send `Access-Control-Allow-Credentials`, unless the origins include `*`."""
    custom_response_headers: Mapping[str, Mapping[str, str]] = setting(values.read_response_headers, {})
    """Headers to add, keyed by `default`, a class such as `2xx`, or a status. `X-Vault-*` cannot be set."""

    disable_unauthed_rekey_endpoints: bool = setting(values.read_boolean, default=False)
    """Turn off the unauthenticated endpoints for a rekey."""
    disable_unauthed_generate_root_endpoints: bool = setting(values.read_boolean, default=False)
    """Turn off the unauthenticated endpoints that generate a root token or a DR operation token."""
    disable_replication_status_endpoints: bool = setting(values.read_boolean, default=False)
    """Turn off the replication status endpoints, which need no token."""
    disable_request_limiter: bool = setting(values.read_boolean, default=False)
    redact_addresses: bool = setting(values.read_boolean, default=False)
    """Hide the addresses in `sys/leader` and the warnings in `sys/seal-status`, even from a caller with a token."""
    redact_cluster_name: bool = setting(values.read_boolean, default=False)
    """Hide the cluster's name in `sys/health` and the seal status."""
    redact_version: bool = setting(values.read_boolean, default=False)
    """Hide the version and build date in `sys/health` and the seal status, but not in the OpenAPI document."""

    consistency_fallback_behavior: str = setting(values.read_string, "")
    consistency_max_index_wait: str = setting(values.read_string, "")
    consistency_missing_header_forward: bool = setting(values.read_boolean, default=False)

    socket_mode: int = setting(values.read_file_mode, 0)
    """The mode of a Unix socket; 0 selects 0600."""
    socket_user: str = setting(values.read_string, "")
    """The owner of a Unix socket."""
    socket_group: str = setting(values.read_string, "")
    """The group of a Unix socket."""

    telemetry: ListenerTelemetry = field(default_factory=ListenerTelemetry)
    profiling: ListenerProfiling = field(default_factory=ListenerProfiling)
    inflight_requests_logging: ListenerInFlightLogging = field(default_factory=ListenerInFlightLogging)
    sanitized: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)
    """The stanza as it was written, without secrets."""
    has_only_acme_source: bool = False
    """Whether the stanza configures ACME, and names neither certificate files nor `tls_pki_path`."""

    @property
    def uses_acme(self) -> bool:
        """Return whether an ACME CA issues the listener's certificate."""
        return self.has_only_acme_source and self.type == "tcp" and not self.tls_disable

    @property
    def acme_names(self) -> tuple[str, ...]:
        """Return `tls_acme_domains` in canonical form and order."""
        return tuple(sorted({name.strip().lower().removesuffix(".") for name in self.tls_acme_domains}))

    @property
    def host(self) -> str:
        """Return the host that a TCP listener binds, or an empty string for all interfaces."""
        return split_address(self.address)[0]

    @property
    def port(self) -> int:
        """Return the port that a TCP listener binds."""
        return split_address(self.address)[1]

    def is_explicit(self, name: str) -> bool:
        """Return whether the stanza has a value for a setting that is not secret."""
        return any(key.lower() == name and value is not None for key, value in self.sanitized.items())


_READERS: Final = build_dataclass_readers(ListenerConfig)
_NESTED_BLOCKS: Final[dict[str, type[Any]]] = {
    "telemetry": ListenerTelemetry,
    "profiling": ListenerProfiling,
    "inflight_requests_logging": ListenerInFlightLogging,
}
_FORWARDED_FOR_REJECTIONS: Final = {
    "x_forwarded_for_reject_not_present": "without X-Forwarded-For",
    "x_forwarded_for_reject_not_authorized": "with X-Forwarded-For from other peers",
}
_PKI_SIGN_PATH: Final = re.compile(r"[^/\s](\S*[^/\s])?/sign/[^/\s]+")
_DEFAULT_ADDRESSES: Final = {"tcp": "127.0.0.1:8200", "unix": "/run/vault.sock"}
_SECRET_SETTINGS: Final = list_secret_fields(ListenerConfig)


def decode_listener(block: Block, collector: NoticeCollector) -> ListenerConfig:
    """Decode one `listener` stanza. Raises HCLError."""
    settings = decode_block(_READERS, block.body, collector, _NESTED_BLOCKS)
    for name, config_class in _NESTED_BLOCKS.items():
        for nested_block in iter_stanzas(block.body, name, labels=0):
            settings[name] = config_class(
                **decode_block(build_dataclass_readers(config_class), nested_block.body, collector)
            )
    if block.labels:
        settings["type"] = block.labels[0]
    if "type" not in settings:
        raise HCLError(block.position, "listener type must be specified")
    settings["type"] = settings["type"].lower()
    if settings["type"] not in _DEFAULT_ADDRESSES:
        raise HCLError(block.position, "unsupported listener type; valid types: tcp, unix")
    settings["address"] = settings.get("address") or _DEFAULT_ADDRESSES[settings["type"]]
    if "tls_cipher_suites" in settings:
        settings["tls_cipher_suites"] = _filter_cipher_suites(settings["tls_cipher_suites"], block, collector)
    listener = ListenerConfig(
        **settings, sanitized={k: v for k, v in to_plain(block.body).items() if k.lower() not in _SECRET_SETTINGS}
    )
    listener = replace(listener, has_only_acme_source=_has_only_acme_source(listener))
    _check_listener(listener, block.position)
    _warn_of_default_rejections(listener, block, collector)
    try:
        return _apply_defaults(listener)
    except AddressInvalid as error:
        raise HCLError(block.position, str(error)) from None


def _warn_of_default_rejections(listener: ListenerConfig, block: Block, collector: NoticeCollector) -> None:
    for name, requests in _FORWARDED_FOR_REJECTIONS.items():
        if listener.x_forwarded_for_authorized_addrs and not listener.is_explicit(name):
            effect = f"requests {requests} get 400, except for the node's status and joining nodes"
            collector.warn(
                f"{name} is not set, so {effect}; set it to false to serve them, as Vault does", block.position
            )


def _filter_cipher_suites(suites: tuple[str, ...], block: Block, collector: NoticeCollector) -> tuple[str, ...]:
    """Drop retired suites with a warning. Raises HCLError for an unknown name, or if all suites are retired."""
    value = block.body.find("tls_cipher_suites")
    position = block.position if value is None else value.position
    names = tuple(suite.strip() for suite in suites)
    unknown_suites = [
        name
        for name in names
        if name not in SUPPORTED_SUITES and name not in TLS_13_SUITES and name not in RETIRED_SUITES
    ]
    if unknown_suites:
        raise HCLError(
            position, f"tls_cipher_suites: entry {names.index(unknown_suites[0]) + 1} is an unsupported cipher suite"
        )
    retired_suites = [name for name in names if name in RETIRED_SUITES]
    if not retired_suites:
        return names
    if len(retired_suites) == len(names):
        raise HCLError(position, f"tls_cipher_suites: none of these suites is supported: {', '.join(retired_suites)}")
    collector.warn(
        f"tls_cipher_suites: ignoring suites that are no longer supported: {', '.join(retired_suites)}", position
    )
    return tuple(name for name in names if name not in RETIRED_SUITES)


def _check_listener(listener: ListenerConfig, position: Position) -> None:
    checks = (
        (listener.tls_min_version in _TLS_VERSIONS, f"tls_min_version must be one of {', '.join(_TLS_VERSIONS)}"),
        (listener.tls_max_version in _TLS_VERSIONS, f"tls_max_version must be one of {', '.join(_TLS_VERSIONS)}"),
        (
            listener.tls_min_version <= listener.tls_max_version,
            "tls_min_version must not be greater than tls_max_version",
        ),
        (
            listener.proxy_protocol_behavior in _PROXY_BEHAVIORS,
            "proxy_protocol_behavior must be use_always, allow_authorized or deny_unauthorized",
        ),
        (
            listener.proxy_protocol_behavior in ("", "use_always") or listener.proxy_protocol_authorized_addrs,
            "proxy_protocol_authorized_addrs must be set, unless proxy_protocol_behavior is use_always",
        ),
        (listener.type == "tcp" or not listener.refuse_when_unhealthy, "refuse_when_unhealthy requires a tcp listener"),
        (listener.role in ("default", "metrics_only", ""), "role must be default or metrics_only"),
        (
            not any(
                name.lower().startswith("x-vault-")
                for names in listener.custom_response_headers.values()
                for name in names
            ),
            "custom_response_headers: X-Vault headers cannot be set",
        ),
        (
            all(key == "default" or not key.startswith("default") for key in listener.custom_response_headers),
            'custom_response_headers: the headers of all responses must be under "default"',
        ),
        (
            not (listener.tls_require_and_verify_client_cert and listener.tls_disable),
            "tls_require_and_verify_client_cert cannot apply with tls_disable; remove one of them",
        ),
        (listener.x_forwarded_for_hop_skips >= 0, "x_forwarded_for_hop_skips cannot be negative"),
        (
            not (listener.tls_require_and_verify_client_cert and listener.tls_disable_client_certs),
            "tls_disable_client_certs and tls_require_and_verify_client_cert are mutually exclusive",
        ),
        (
            not listener.telemetry.metrics_path or listener.telemetry.metrics_only,
            "metrics_path requires metrics_only",
        ),
    )
    for is_valid, reason in checks:
        if not is_valid:
            raise HCLError(position, reason)
    if listener.tls_pki_path or listener.tls_pki_names:
        _check_tls_pki_settings(listener, position)
    elif listener.type == "tcp" and not listener.tls_disable and not listener.uses_acme:
        for name in ("tls_cert_file", "tls_key_file"):
            if not getattr(listener, name):
                raise HCLError(position, f"'{name}' must be set, or tls_disable = true")


def _check_tls_pki_settings(listener: ListenerConfig, position: Position) -> None:
    if listener.tls_cert_file or listener.tls_key_file:
        raise HCLError(position, "tls_pki_path and tls_cert_file are mutually exclusive")
    if _PKI_SIGN_PATH.fullmatch(listener.tls_pki_path) is None:
        raise HCLError(position, "tls_pki_path must be MOUNT/sign/ROLE, such as pki/sign/node")
    if not listener.tls_pki_names or not all(name and name.isascii() for name in listener.tls_pki_names):
        raise HCLError(
            position, "tls_pki_names must list the host names and IP addresses that clients use for this node"
        )


def _has_only_acme_source(listener: ListenerConfig) -> bool:
    if listener.tls_cert_file or listener.tls_key_file or listener.tls_pki_path:
        return False
    return bool(listener.tls_acme_email or listener.tls_acme_domains or listener.tls_acme_ca_directory)


def _apply_defaults(listener: ListenerConfig) -> ListenerConfig:
    """Expand address templates, and fill in the default request size limit and cluster address (the next port)."""
    listener = replace(listener, max_request_size=listener.max_request_size or REQUEST_BYTES_MAX)
    if listener.type == "unix":
        return listener
    address = expand_template(listener.address)
    host, port = split_address(address)
    url_host = f"[{host}]" if ":" in host else host
    return replace(
        listener,
        address=f"{url_host}:{port}",
        cluster_address=expand_template(listener.cluster_address) or f"{url_host}:{port + 1}",
        x_forwarded_for_client_cert_header=listener.x_forwarded_for_client_cert_header.strip(),
    )


def resolve_certificate_decoders(listener: ListenerConfig) -> tuple[str, ...]:
    """Return the steps from a proxy's certificate header to DER, or nothing if the header must not be trusted."""
    return () if _explain_unusable_header(listener) else _list_decoder_settings(listener)[0]


def iter_certificate_header_warnings(listener: ListenerConfig) -> Iterator[str]:
    """Yield a warning if the certificate header admits no client.

    It is not an error, because Vault starts with any values.
    """
    if not (
        listener.x_forwarded_for_client_cert_header
        or listener.x_forwarded_for_client_cert_header_decoders
        or listener.x_forwarded_for_client_cert_decoders
    ):
        return
    if reason := _explain_unusable_header(listener):
        yield f"the listener on {listener.address} accepts no client certificate from a proxy: {reason}"


def _list_decoder_settings(listener: ListenerConfig) -> list[tuple[str, ...]]:
    settings = (listener.x_forwarded_for_client_cert_header_decoders, listener.x_forwarded_for_client_cert_decoders)
    return [_normalize_decoders(names) for names in settings if names] or [("BASE64",)]


def _normalize_decoders(names: tuple[str, ...]) -> tuple[str, ...]:
    """Replace aliases, and add the last step where it is implied."""
    decoders = tuple(_DECODER_ALIASES.get(name, name) for name in map(str.upper, map(str.strip, names)))
    return decoders + {"URL": ("BASE64",), "ENVOY": ("DER",)}.get(decoders[-1], ())


def _explain_unusable_header(listener: ListenerConfig) -> str:
    if _HEADER_NAME.fullmatch(listener.x_forwarded_for_client_cert_header) is None:
        return "x_forwarded_for_client_cert_header must be the name of a header"
    if listener.type != "tcp" or not listener.x_forwarded_for_authorized_addrs:
        return "x_forwarded_for_client_cert_header needs a tcp listener with x_forwarded_for_authorized_addrs"
    if any(network.prefixlen == 0 for network in listener.x_forwarded_for_authorized_addrs):
        return "any peer could log in with another's certificate; list only proxies in x_forwarded_for_authorized_addrs"
    if listener.proxy_protocol_behavior == "use_always":
        return 'proxy_protocol_behavior "use_always" lets any peer claim a proxy\'s address; use "deny_unauthorized"'
    return _explain_invalid_decoders(_list_decoder_settings(listener))


def _explain_invalid_decoders(settings: list[tuple[str, ...]]) -> str:
    if settings[0] != settings[-1]:
        return "x_forwarded_for_client_cert_header_decoders and x_forwarded_for_client_cert_decoders differ; remove one"
    if any(name not in _CERTIFICATE_DECODERS for name in settings[0]):
        valid_names = ", ".join((*_CERTIFICATE_DECODERS, *_DECODER_ALIASES))
        return f"unknown decoder; valid decoders: {valid_names}"
    return ""
