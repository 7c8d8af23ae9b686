"""Configure the Nomad address and management token (`config/access`), and the lease TTLs (`config/lease`)."""

from typing import Any, Final

import msgspec
from msgspec.structs import replace

from strongroom_client.common.urls import is_https
from strongroom_node.engines.nomad.engine import (
    ACCESS_CONFIG,
    INVALID_TLS_MESSAGE,
    Config,
    NomadEngine,
    Token,
    decode_response,
    describe_failure,
)
from strongroom_node.sdk.api import (
    BadRequest,
    Duration,
    Int,
    Records,
    Request,
    Response,
    Text,
    apply_request_fields,
    parse_base_url,
)
from strongroom_node.sdk.internal.recipients import Recipient, require_sudo_for_new_recipients
from strongroom_node.sdk.internal.unused_certificates import reject_certificates_without_tls
from strongroom_node.sdk.records import RecordCheck

NAME_BYTES_MAX: Final = 256
"""Nomad's limit for the name of a token."""
NAME_BYTES_MIN: Final = 32
"""Lower bound for `max_token_name_length`: a shorter name has no room for its unique suffix.

Every version of Nomad accepts at least 64 bytes.
"""


class LeaseConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The TTLs of all leases of the mount; 0 selects the mount's TTL."""

    ttl: float = 0.0
    max_ttl: float = 0.0


LEASE_CONFIG: Final = Records("config/lease", LeaseConfig)


def update_config(before: Config | None, request: Request) -> Config:
    """Apply a request to the configuration. The result has no token if ACLs must be bootstrapped. Raises BadRequest."""
    config = apply_request_fields(before or Config(address=""), request)
    config = replace(config, token=config.token.removeprefix("\ufeff").strip())
    if not (config.token.isascii() and config.token.isprintable()):
        raise BadRequest("token must be one line of ASCII text")
    try:
        base_url = parse_base_url(config.address)
    except ValueError:
        raise BadRequest("address must be an http or https URL without credentials or a query string") from None
    if before is None or "token" in request.fields:
        return config
    if base_url != parse_base_url(before.address):
        raise BadRequest(
            "address has changed: provide the token again, "
            "because the stored token is never sent to a different address"
        )
    require_sudo_for_new_recipients(request, [_build_recipient(before)], [_build_recipient(config)], "token")
    return config


def _build_recipient(config: Config) -> Recipient:
    return Recipient.from_url(parse_base_url(config.address), config.ca_cert)


def _list_warnings(config: Config, before: Config | None) -> list[str]:
    """Return a configuration's warnings. Raises BadRequest if invalid certificates would replace valid ones."""
    warnings = []
    if config.has_certificates and not _is_tls_valid(config):
        if before is not None and before.has_certificates and _is_tls_valid(before):
            raise BadRequest(f"{INVALID_TLS_MESSAGE}; the stored certificates are valid, and were not replaced")
        warnings.append(f"{INVALID_TLS_MESSAGE}; connections with https will fail")
    if 0 < config.max_token_name_length < NAME_BYTES_MIN:
        warnings.append(
            f"max_token_name_length is too small to keep token names unique; {NAME_BYTES_MIN} is used instead"
        )
    return warnings


def _require_tls_for_certificates(config: Config) -> None:
    if not is_https(parse_base_url(config.address)):
        reject_certificates_without_tls("use an https address", ca_cert=config.ca_cert, client_cert=config.client_cert)


def _is_tls_valid(config: Config) -> bool:
    try:
        config.create_tls_context()
    except ValueError:
        return False
    return True


async def _write_config(engine: NomadEngine, request: Request) -> Response | None:
    before = ACCESS_CONFIG.get(engine.view)
    config = update_config(before, request)
    _require_tls_for_certificates(config)
    warnings = await engine.system.run_blocking(_list_warnings, config, before)
    if config.token:
        await ACCESS_CONFIG.update_from_request(engine, request, update_config)
    else:
        config = replace(config, token=await _bootstrap(engine, config))
        await ACCESS_CONFIG.update_from_request(engine, request, lambda _before, _request: config)
    await engine.system.retry_revocations()
    return Response(warnings=warnings) if warnings else None


async def _bootstrap(engine: NomadEngine, config: Config) -> str:
    """Bootstrap Nomad's ACLs, and return the management token. Nomad allows this only once."""
    await engine.system.require_active()
    with engine.system.get_health_tracker().track_call("login"):
        response = await engine.send_request(config, "PUT", "acl/bootstrap")
        if response.status == 200 and (token := decode_response(response, Token).secret_id):
            return token
    reason = describe_failure(response, config) if response.status in {400, 403} else f"status {response.status}"
    raise BadRequest(f"Token not provided and failed to bootstrap ACLs: {reason}")


def _describe_config(config: Config) -> dict[str, Any]:
    return {name: getattr(config, name) for name in ("address", "max_token_name_length", "ca_cert", "client_cert")}


RECORD_CHECK: Final = RecordCheck("config/access", ACCESS_CONFIG, _require_tls_for_certificates)

PATHS = (
    *ACCESS_CONFIG.paths(
        "config/access",
        fields={
            "address": Text("URL of a Nomad agent, such as https://nomad.example.com:4646.", common=True),
            "token": Text("Management token. Without one, the engine bootstraps ACLs.", secret=True, common=True),
            "max_token_name_length": Int(f"Maximum length of token names, in bytes. Default: {NAME_BYTES_MAX}."),
            "ca_cert": Text("CA certificates that verify the agent, in PEM. Default: the system's.", syntax="file"),
            "client_cert": Text("Client certificate, in PEM.", syntax="file"),
            "client_key": Text("Private key of the client certificate, in PEM.", secret=True, syntax="file"),
        },
        write=_write_config,
        delete=ACCESS_CONFIG.delete,
        describe=_describe_config,
        has_create=True,
        allowed_during_takeover_hold=True,
        keeps_omitted_fields=True,
        help="Configure the connection to Nomad.",
        title="Connection",
    ),
    *LEASE_CONFIG.paths(
        "config/lease",
        fields={
            "ttl": Duration("Default lease TTL of tokens.", common=True),
            "max_ttl": Duration("Maximum lease TTL, including renewals.", common=True),
        },
        build_record=lambda _before, request: apply_request_fields(LeaseConfig(), request),
        delete=LEASE_CONFIG.delete,
        describe=msgspec.structs.asdict,
        help="Configure the leases of generated tokens.",
    ),
)
