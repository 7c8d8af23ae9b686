"""`service_registration`: where a node publishes whether it is active and whether it is sealed."""

from collections.abc import Mapping
from typing import Any, Final

from strongroom_node.config import values
from strongroom_node.config.decode import Parameter, build_parameter_readers, decode_block, list_ignored_settings
from strongroom_node.config.report import NoticeCollector
from strongroom_node.config.storage import CONSUL_PARAMETERS
from strongroom_node.hcl import Block, HCLError
from strongroom_node.registration.registry import BUILTIN

_PARAMETERS: Final[Mapping[str, Mapping[str, Parameter]]] = {
    "consul": CONSUL_PARAMETERS,
    "kubernetes": {
        "namespace": Parameter(values.read_string, "The pod's namespace. Required, here or as `VAULT_K8S_NAMESPACE`."),
        "pod_name": Parameter(values.read_string, "The pod's name. Required, here or as `VAULT_K8S_POD_NAME`."),
    },
}


def decode_registration(block: Block, collector: NoticeCollector) -> dict[str, Mapping[str, Any]]:
    """Decode one stanza into `{type: settings}`; an unknown type yields a warning and `{}`. Raises HCLError."""
    kind = block.labels[0].lower() if block.labels else ""
    if not kind:
        raise HCLError(block.position, "service_registration type must be specified")
    if kind not in BUILTIN:
        collector.warn(f'service_registration "{kind}" is not available in this version', block.position)
        return {}
    settings = decode_block(build_parameter_readers(_PARAMETERS[kind]), block.body, collector)
    for name in list_ignored_settings(_PARAMETERS[kind], settings):
        collector.warn(f'{name} of service_registration "{kind}" has no effect in this version', block.position)
    return {kind: settings}
