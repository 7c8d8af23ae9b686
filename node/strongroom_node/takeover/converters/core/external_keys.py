"""OpenBao's external keys: HSM configurations, their keys, and the mounts allowed to use them. No HSM is contacted."""

from typing import Any, Final

from strongroom_client.common.extras import format_install_hint
from strongroom_node.external_keys.provider import Provider, parse_settings
from strongroom_node.external_keys.records import CONFIGS, KEYS, KeyMapping, ProviderConfig
from strongroom_node.external_keys.registry import BUILTIN, import_provider
from strongroom_node.system.external_keys import CONFIGS_MAX, GRANTS_MAX, KEYS_MAX
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_SOURCE_PREFIX: Final = "sys/external-keys/"


def convert_external_keys(namespace: SourceNamespace) -> None:
    """Convert each configuration, and then its keys if the configuration was converted.

    Call this after the omitted mounts have been removed from the mount table, so that their grants are dropped.
    """
    view = namespace.components.external_keys.view
    for count, record in enumerate(namespace.scan(f"{_SOURCE_PREFIX}configs/")):
        name = record.name
        path = f"{_SOURCE_PREFIX}configs/{record.name}"
        with namespace.item(path, "external_key_configs") as item:
            if count >= CONFIGS_MAX:
                raise Omitted(f"there are more than {CONFIGS_MAX} configs")
            fields = item.read_json(record)
            config = ProviderConfig(plugin=fields.text("plugin"), values=_read_values(fields))
            provider = _check_config(namespace, item, config)
            CONFIGS.put(item.tx.for_view(view), name, None, config)
        if item.is_converted:
            _convert_keys(namespace, name, provider)
        else:
            namespace.omit(f"{path}/keys/", "their config is omitted", f"{_SOURCE_PREFIX}keys/{name}/")


def _read_values(fields: JSONFields) -> dict[str, Any]:
    return {name: value for name, value in (fields.raw("values") or {}).items() if value is not None}


def _check_config(namespace: SourceNamespace, item: Item, config: ProviderConfig) -> Provider:
    if config.plugin not in BUILTIN:
        raise Omitted("its plugin is not supported")
    if config.plugin == "pkcs11":
        if not namespace.namespace.is_root:
            raise Omitted("only the root namespace may use pkcs11")
        item.report_change("its lib must be a name in the server's pkcs11_libraries")
    try:
        provider = import_provider(config.plugin)
    except ImportError:
        raise Omitted(f"a library is missing: {format_install_hint(config.plugin)}") from None
    with omit_on_error("it has settings that its plugin does not support"):
        parse_settings(provider.config_fields, config.values)
    return provider


def _convert_keys(namespace: SourceNamespace, config_name: str, provider: Provider) -> None:
    components = namespace.components
    for count, record in enumerate(namespace.scan(f"{_SOURCE_PREFIX}keys/{config_name}/")):
        with namespace.item(f"{_SOURCE_PREFIX}configs/{config_name}/keys/{record.name}", "external_keys") as item:
            fields = item.read_json(record)
            values = _read_values(fields)
            paths = fields.raw("grants") or {}
            if count >= KEYS_MAX or len(paths) > GRANTS_MAX:
                raise Omitted(f"there are more than {KEYS_MAX} keys, or {GRANTS_MAX} grants")
            with omit_on_error("it has settings that its plugin does not support"):
                parse_settings(provider.key_fields, values)
            grants = {path: mount.uuid for path in paths if (mount := components.mounts.get(path)) is not None}
            if len(grants) < len(paths):
                item.report_change("its grants for paths without a mount are dropped")
            key = KeyMapping(values=values, grants=grants)
            KEYS.put(item.tx.for_view(components.external_keys.view), f"{config_name}/{record.name}", None, key)
