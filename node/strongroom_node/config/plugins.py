"""`plugin "TYPE" "NAME"`: external plugins that the configuration declares, as in OpenBao."""

import re
from typing import Final

from strongroom_node.config import values
from strongroom_node.config.availability import find_replacement
from strongroom_node.config.decode import Parameter, build_parameter_readers, decode_block
from strongroom_node.config.report import NoticeCollector
from strongroom_node.hcl import Block, HCLError, ObjectValue
from strongroom_node.plugin_host.binary import PluginBinary

_KINDS: Final = ("auth", "database", "secret")
_SHA256: Final = re.compile(r"[0-9a-f]{64}")

PARAMETERS: Final = {
    "type": Parameter(values.read_string, "`auth`, `database` or `secret`, usually written as the first label."),
    "name": Parameter(values.read_string, "The name in the catalog, usually written as the second label."),
    "command": Parameter(values.read_string, "The name of a file in `plugin_directory`. Required."),
    "sha256sum": Parameter(values.read_string, "The file's SHA-256. Required."),
    "version": Parameter(values.read_string, "The version to register."),
    "args": Parameter(values.read_verbatim_strings, "The plugin's arguments."),
    "env": Parameter(values.read_verbatim_strings, "The plugin's environment variables, as `KEY=value`."),
    "image": Parameter(values.read_string, None),
    "binary_name": Parameter(values.read_string, None),
}


def decode_plugin(block: Block, collector: NoticeCollector) -> PluginBinary | None:
    """Decode one stanza. An unusable one causes a notice and returns None, because Vault ignores all of them."""
    try:
        return _decode_binary(block.labels, block.body, collector)
    except HCLError as error:
        collector.warn(f"plugin stanza is ignored: {error.reason}", error.position)
        return None


def _decode_binary(labels: tuple[str, ...], body: ObjectValue, collector: NoticeCollector) -> PluginBinary:
    settings = decode_block(build_parameter_readers(PARAMETERS), body, collector)
    settings = dict(zip(("type", "name"), labels, strict=False)) | settings
    binary = PluginBinary(
        name=settings.get("name", ""),
        kind=settings.get("type", ""),
        command=settings.get("command", "").removeprefix("./"),
        sha256=settings.get("sha256sum", "").lower(),
        args=settings.get("args", ()),
        env=settings.get("env", ()),
        version=settings.get("version", ""),
    )
    checks = (
        (not settings.get("image"), "images are not downloaded; place the binary in plugin_directory and set command"),
        (binary.kind in _KINDS and binary.name, f"it needs a type ({', '.join(_KINDS)}) and a name"),
        (binary.command and "/" not in binary.command, "command must name a file directly in plugin_directory"),
        (_SHA256.fullmatch(binary.sha256), "sha256sum must have 64 hexadecimal digits"),
        (all(variable.find("=") > 0 for variable in binary.env), "each item of env must have the form KEY=value"),
    )
    for is_valid, reason in checks:
        if not is_valid:
            raise HCLError(body.position, reason)
    if settings.get("binary_name"):
        collector.warn("binary_name of plugin has no effect", body.position, find_replacement("binary_name"))
    return binary
