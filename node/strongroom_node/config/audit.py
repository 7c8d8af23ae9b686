"""`audit "TYPE" "PATH"`: audit devices that the configuration declares."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import path_exists
from strongroom_node.audit.declared import DeviceDeclaration
from strongroom_node.audit.devices import file, registry
from strongroom_node.audit.table import DEVICES_MAX, PATH_CHARACTERS_MAX
from strongroom_node.config import values
from strongroom_node.config.decode import Parameter, SettingReaders, build_parameter_readers, decode_block, iter_stanzas
from strongroom_node.config.report import ConfigInvalid, NoticeCollector
from strongroom_node.hcl import Block, HCLError, ObjectValue
from strongroom_node.sdk.errors import BadRequest

_PARAMETERS: Final = {
    "type": Parameter(values.read_string, "The device's type, usually written as the block's first label."),
    "path": Parameter(
        values.read_string, "The device's name in `sys/audit`, usually written as the block's second label."
    ),
    "description": Parameter(values.read_string, "A description, shown by `audit list`."),
    "local": Parameter(
        values.read_boolean, "Reported by `sys/audit` as in Vault. The device is replicated either way."
    ),
}
READERS: Final[SettingReaders] = build_parameter_readers(_PARAMETERS)

_INVALID_STANZA_ADVICE: Final = (
    "Vault ignores audit stanzas: remove this one to use only the devices from `audit enable`, or correct it in the"
    ' form audit "file" "main" { options { file_path = "/var/log/strongroom/audit.log" } }'
)


def decode_audit_devices(tree: ObjectValue, collector: NoticeCollector) -> list[DeviceDeclaration]:
    """Decode and validate a file's stanzas, without opening their devices. Raises HCLError.

    With only a warning, as in Vault, the node would serve requests that its operator believes to be audited.
    """
    try:
        return [_decode_device(block, collector) for block in iter_stanzas(tree, "audit", labels=2)]
    except HCLError as error:
        raise HCLError(error.position, error.reason, _INVALID_STANZA_ADVICE) from None


def _decode_device(block: Block, collector: NoticeCollector) -> DeviceDeclaration:
    settings = dict(zip(("type", "path"), block.labels, strict=False))
    settings |= decode_block(READERS, block.body, collector, ("options",))
    kind = settings.get("type", "")
    path = settings.get("path", "").strip("/")
    if not kind or not path or len(block.labels) > 2:
        raise HCLError(block.position, "audit stanza requires a type and a path")
    if len(path) > PATH_CHARACTERS_MAX or not path.isprintable() or {"", ".", ".."} & set(path.split("/")):
        raise HCLError(block.position, "audit stanza has an invalid path")
    if kind not in registry.BUILTIN:
        raise HCLError(block.position, f"unknown audit device type; valid types: {', '.join(registry.BUILTIN)}")
    options = _decode_options(kind, block.body, collector)
    try:
        sink_options, directories = _resolve_file(options) if kind == "file" else (options, file.AllowedDirectories())
        registry.check_options(kind, sink_options, directories)
    except (BadRequest, OSError, ValueError) as error:  # the last two come from resolving a path
        raise HCLError(block.position, f'audit "{kind}" "{path}": {error}') from None
    return DeviceDeclaration(
        path=f"{path}/",
        type=kind,
        description=settings.get("description", ""),
        options=options,
        local=bool(settings.get("local")),
        sink_options=sink_options,
        directories=directories,
        location=str(collector.locate(block.position)),
    )


def check_audit_devices(declarations: Sequence[DeviceDeclaration], *, allows_prefix: bool) -> None:
    """Raise ConfigInvalid if the stanzas conflict with each other or with `allow_audit_log_prefixing`."""
    for index, declaration in enumerate(declarations):
        subject = f'{declaration.location}: audit device "{declaration.path}"'
        if index == DEVICES_MAX:
            raise ConfigInvalid(f"{subject} exceeds the limit of {DEVICES_MAX} devices")
        if declaration.options.get("prefix") and not allows_prefix:
            raise ConfigInvalid(f"{subject} has a prefix, which requires allow_audit_log_prefixing = true")
        for earlier_declaration in declarations[:index]:
            if earlier_declaration.path.startswith(declaration.path) or declaration.path.startswith(
                earlier_declaration.path
            ):
                raise ConfigInvalid(
                    f"{subject} conflicts with the path of the device at {earlier_declaration.location}"
                )


def _decode_options(kind: str, body: ObjectValue, collector: NoticeCollector) -> dict[str, str]:
    names = registry.COMMON_OPTIONS | registry.OPTIONS[kind]
    readers = {name: (name, values.read_string) for name in names}
    options: dict[str, str] = {}
    for block in iter_stanzas(body, "options", labels=0):
        options |= decode_block(readers, block.body, collector)
    return options


def _resolve_file(options: Mapping[str, str]) -> tuple[Mapping[str, str], file.AllowedDirectories]:
    """Return the options with an absolute `file_path`, and the deepest existing directory above that file.

    The configuration is trusted, so its path may be relative, lead through symlinks, and lie outside `audit_file_dirs`.
    """
    configured_path = file.get_file_path(options)
    if not configured_path:
        return options, file.AllowedDirectories()
    path = Path(configured_path).resolve()
    directory = next((parent for parent in path.parents if path_exists(parent)), path)
    return {**options, "file_path": str(path)}, file.AllowedDirectories((directory,))
