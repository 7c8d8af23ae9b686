"""`config/access`: the Consul agent, and the token with which the engine manages other tokens."""

from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from strongroom_client.common.urls import is_https
from strongroom_node.engines.consul.engine import (
    ACCESS_CONFIG,
    INVALID_TLS_MESSAGE,
    UNIX_PREFIX,
    Config,
    ConsulEngine,
    describe_failure,
)
from strongroom_node.sdk.api import BadRequest, Request, Response, Text, WebRequestFailed, apply_request_fields
from strongroom_node.sdk.internal.recipients import Recipient, require_sudo_for_new_recipients
from strongroom_node.sdk.internal.unused_certificates import reject_certificates_without_tls
from strongroom_node.sdk.records import RecordCheck

FIELDS: Final = {
    "address": Text("Address of a Consul agent, as host:port or unix://PATH.", required=True, common=True),
    "scheme": Text("URI scheme of the address: http or https.", default="http", common=True, options=("http", "https")),
    "token": Text('Token with acl = "write". Without one, the engine bootstraps ACLs.', secret=True, common=True),
    "ca_cert": Text("CA certificates that verify the agent, in PEM. Default: the system's.", syntax="file"),
    "client_cert": Text("Client certificate, in PEM.", syntax="file"),
    "client_key": Text("Private key of the client certificate, in PEM.", secret=True, syntax="file"),
}


def parse_config(request: Request) -> Config:
    """Build and validate a configuration. A write replaces all fields. Raises BadRequest."""
    config = apply_request_fields(Config(address=""), request)
    config = replace(config, scheme=config.scheme or "http", token=config.token.removeprefix("\ufeff").strip())
    if config.scheme not in {"http", "https"}:
        raise BadRequest("scheme must be http or https")
    if not (config.token.isascii() and config.token.isprintable()):
        raise BadRequest("token must be one line of ASCII text")
    try:
        is_valid = config.base_url.count("://") == 1
    except ValueError:
        is_valid = False
    if not is_valid:
        raise BadRequest("address must be host:port, a URL without credentials or a query string, or unix://PATH")
    return config


def _list_warnings(config: Config, before: Config | None) -> list[str]:
    """Return a configuration's warnings. Raises BadRequest if invalid certificates would replace valid ones."""
    if config.has_certificates and not _is_tls_valid(config):
        if before is not None and before.has_certificates and _is_tls_valid(before):
            raise BadRequest(f"{INVALID_TLS_MESSAGE}; the stored certificates are valid, and were not replaced")
        return [f"{INVALID_TLS_MESSAGE}; connections with https will fail"]
    return []


def _require_tls_for_certificates(config: Config) -> None:
    if not is_https(config.base_url) and not config.address.startswith(UNIX_PREFIX):  # a socket stays on the node
        reject_certificates_without_tls("set scheme=https", ca_cert=config.ca_cert, client_cert=config.client_cert)


def _is_tls_valid(config: Config) -> bool:
    try:
        config.create_tls_context()
    except ValueError:
        return False
    return True


def _build_recipient(config: Config) -> Recipient:
    return Recipient.from_url(config.base_url, config.ca_cert)


async def _write_config(engine: ConsulEngine, request: Request) -> Response | None:
    """Store the configuration. The stored token is reused only for the same address, so it is never sent elsewhere."""
    config, before = parse_config(request), ACCESS_CONFIG.get(engine.view)
    _require_tls_for_certificates(config)
    warnings = await engine.system.run_blocking(_list_warnings, config, before)
    if config.address.startswith(UNIX_PREFIX):
        engine.system.require_host_identity("set a TCP address")
    if not config.token and before is not None and (before.address, before.scheme) == (config.address, config.scheme):
        require_sudo_for_new_recipients(request, [_build_recipient(before)], [_build_recipient(config)], "token")
        config = replace(config, token=before.token)
    elif not config.token:
        config = replace(config, token=await _bootstrap(engine, config))
    await ACCESS_CONFIG.update_from_request(engine, request, lambda _before, _request: config)
    await engine.system.retry_revocations()
    return Response(warnings=warnings) if warnings else None


async def _bootstrap(engine: ConsulEngine, config: Config) -> str:
    """Bootstrap Consul's ACLs, and return the management token. Consul allows this only once."""
    await engine.system.require_active()
    with engine.system.get_health_tracker().track_call("login"):
        response = await engine.send_request(config, "PUT", "acl/bootstrap", {})
    with suppress(WebRequestFailed, KeyError, TypeError):
        if response.status == 200:
            return str(response.json()["SecretID"])
    reason = describe_failure(response, config) if response.status in {401, 403, 500} else f"status {response.status}"
    raise BadRequest(f"token not provided and failed to bootstrap ACLs: {reason}")


RECORD_CHECK: Final = RecordCheck("config/access", ACCESS_CONFIG, _require_tls_for_certificates)

PATHS = ACCESS_CONFIG.paths(
    "config/access",
    fields=FIELDS,
    write=_write_config,
    describe=lambda config: {"address": config.address, "scheme": config.scheme},
    setting=False,  # a write replaces the certificates, which a read omits
    allowed_during_takeover_hold=True,
    help="Configure the connection to Consul.",
    title="Connection",
)
