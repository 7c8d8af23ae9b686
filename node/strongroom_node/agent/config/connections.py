"""Decoding of the blocks about connections: `vault`, `listener`, `api_proxy` and `cache`."""

from typing import Any, Final

from strongroom_node.agent.config.blocks import decode_fields, drop_items, find_block, list_blocks, read_type
from strongroom_node.agent.config.schema import (
    RETRIES_DEFAULT,
    AgentListener,
    APIProxyConfig,
    CacheConfig,
    PersistConfig,
    VaultConfig,
)
from strongroom_node.config import values
from strongroom_node.config.decode import Parameter, build_parameter_readers, decode_block
from strongroom_node.config.listener import decode_listener
from strongroom_node.config.report import NoticeCollector
from strongroom_node.hcl import Block, HCLError

_RETRY_PARAMETERS: Final = {
    "num_retries": Parameter(
        values.read_integer,
        "Number of retries before `exit_on_retry_failure` applies; 12 by default, and -1 for none. Also limits "
        "the retries of the API proxy.",
    ),
}
_API_BLOCK_PARAMETERS: Final = {
    "enable_quit": Parameter(values.read_boolean, "Enable the `quit` endpoint, which is unauthenticated."),
}
_API_BLOCKS: Final = ("agent_api", "proxy_api")
_SERVER_LISTENER_SETTINGS: Final = (
    *("chroot_namespace", "cluster_address", "cors_", "disable_", "inflight_", "max_request_duration"),
    *("max_request_json_", "profiling", "proxy_protocol_", "redact_", "telemetry", "tls_acme_", "x_forwarded_for_"),
    *("consistency_", "refuse_when_unhealthy", "tls_auto_reload"),
)
"""Prefixes of the listener settings that the agent and the proxy do not use."""
_CHOICES: Final = {
    "enforce_consistency": ("never", "always"),
    "when_inconsistent": ("fail", "retry", "forward"),
    "static_secret_token_capability_refresh_behavior": ("optimistic", "pessimistic"),
}


def decode_vault(block: Block, collector: NoticeCollector) -> VaultConfig:
    """Decode the `vault` block. `num_retries` is 0 for the default and -1 for none. Raises HCLError."""
    fields = decode_fields(VaultConfig, block.body, collector, ("retry",))
    retry = find_block(block.body, "retry")
    retries = (
        0
        if retry is None
        else decode_block(build_parameter_readers(_RETRY_PARAMETERS), retry.body, collector).get("num_retries", 0)
    )
    return VaultConfig(**fields, retries_max=max(retries or RETRIES_DEFAULT, 0))


def decode_agent_listener(block: Block, collector: NoticeCollector) -> AgentListener:
    """Decode a `listener` block. Raises HCLError."""
    fields: dict[str, Any] = {}
    for name in _API_BLOCKS:
        for api in list_blocks(block.body, name):
            fields |= decode_block(build_parameter_readers(_API_BLOCK_PARAMETERS), api.body, collector)
    config = decode_listener(block._replace(body=drop_items(block.body, _API_BLOCKS)), collector)
    if config.tls_pki_path:
        raise HCLError(block.position, "tls_pki_path is supported only in a server listener; use tls_cert_file")
    if config.chroot_namespace:
        hint = "remove it, and give the clients tokens of that namespace"
        raise HCLError(block.position, "chroot_namespace confines only the clients of a server's listener", hint)
    for item in block.body.items:
        if item.name.lower().startswith(_SERVER_LISTENER_SETTINGS):
            collector.warn(f"{item.name} has an effect only in a server's listener", item.position)
    return AgentListener(config, **fields)


def decode_api_proxy(block: Block, collector: NoticeCollector) -> APIProxyConfig:
    """Decode the `api_proxy` block. Raises HCLError."""
    fields = decode_fields(APIProxyConfig, block.body, collector)
    _check_choices(fields, block)
    return APIProxyConfig(**fields)


def decode_cache(block: Block, collector: NoticeCollector) -> CacheConfig:
    """Decode the `cache` block. Raises HCLError."""
    fields = decode_fields(CacheConfig, block.body, collector, ("persist",))
    _check_choices(fields, block)
    persist = find_block(block.body, "persist", labels=1)
    return CacheConfig(**fields, persist=None if persist is None else _decode_persist(persist, collector))


def _decode_persist(block: Block, collector: NoticeCollector) -> PersistConfig:
    fields = decode_fields(PersistConfig, block.body, collector)
    fields["type"] = read_type(block, fields, "persist")
    if fields["type"] != "kubernetes":
        raise HCLError(block.position, 'unknown persist type; use "kubernetes"')
    if not fields.get("path"):
        raise HCLError(block.position, 'persist requires a "path"')
    return PersistConfig(**fields)


def _check_choices(fields: dict[str, Any], block: Block) -> None:
    for name, choices in _CHOICES.items():
        if fields.get(name) and fields[name] not in choices:
            raise HCLError(block.position, f"{name} must be one of {', '.join(choices)}")
