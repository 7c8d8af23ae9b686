"""Decoding of `template`, `env_template`, `template_config` and `exec`."""

from dataclasses import replace
from typing import Any, Final

from strongroom_node.agent.config import values as agent_values
from strongroom_node.agent.config.blocks import decode_fields, decode_strictly, list_blocks
from strongroom_node.agent.config.schema import (
    CommandConfig,
    CommandEnvironment,
    ExecConfig,
    TemplateConfig,
    TemplateSettings,
    Wait,
)
from strongroom_node.config import values
from strongroom_node.config.decode import Parameter, build_dataclass_readers, build_parameter_readers
from strongroom_node.config.report import NoticeCollector
from strongroom_node.hcl import Block, HCLError, Kind, Literal, ObjectValue, Position

_TEMPLATE_READERS: Final = {
    **build_dataclass_readers(TemplateConfig),
    "command": ("command", agent_values.read_command),
    "command_timeout": ("timeout", values.read_duration),
}
_FILE_TEMPLATE_SETTINGS: Final = frozenset(
    {
        "backup", "command", "command_timeout", "create_dest_dirs", "destination", "exec", "gid", "group", "perms",
        "sandbox_path", "uid", "user", "wait",
    }
)  # fmt: skip
_WAIT_PARAMETERS: Final = {
    "min": Parameter(values.read_duration, "Write the file once its output has not changed for this long."),
    "max": Parameter(
        values.read_duration, "Write the file at most this long after the first change; four times `min` by default."
    ),
    "enabled": Parameter(values.read_boolean, "Set to false to disable this block."),
}
_WAIT_MAX_FACTOR: Final = 4
"""Without `max`, consul-template waits for up to four times `min`."""
_IGNORED_COMMAND_SETTINGS: Final = ("enabled", "kill_signal", "kill_timeout", "reload_signal")
"""consul-template's settings for a supervised process, which its schema also allows for a template's command."""


def decode_template(block: Block, collector: NoticeCollector) -> TemplateConfig:
    """Decode a `template` block. Raises HCLError."""
    fields = decode_strictly(_TEMPLATE_READERS, block.body, collector, ("exec", "wait"))
    command = CommandConfig(**{name: fields.pop(name) for name in ("command", "timeout") if name in fields})
    for exec_block in list_blocks(block.body, "exec"):
        command = _decode_command(exec_block, command, collector)
    template = _build_template(block, fields, collector, "template")
    if not template.destination:
        raise HCLError(block.position, 'template requires a "destination"')
    return replace(template, wait=_decode_wait(block.body, collector), command=command if command.command else None)


def decode_env_template(block: Block, collector: NoticeCollector) -> TemplateConfig:
    """Decode an `env_template` block. Raises HCLError."""
    if len(block.labels) != 1 or not block.labels[0] or any(char in block.labels[0] for char in "=\0"):
        raise HCLError(
            block.position, 'env_template requires exactly one variable name, as in env_template "DB_PASSWORD" { }'
        )
    for item in block.body.items:
        if item.name.lower() in _FILE_TEMPLATE_SETTINGS:
            raise HCLError(item.position, f'"{item.name}" is not allowed in env_template')
    fields = decode_strictly(_TEMPLATE_READERS, block.body, collector)
    return _build_template(block, {**fields, "variable": block.labels[0]}, collector, "env_template")


def _build_template(block: Block, fields: dict[str, Any], collector: NoticeCollector, name: str) -> TemplateConfig:
    template = TemplateConfig(**fields, location=collector.locate(block.position))
    if template.source and template.contents:
        raise HCLError(block.position, f'{name} cannot have both "source" and "contents"')
    if template.source:
        return replace(template, contents=None)
    if not template.contents:
        raise HCLError(block.position, f'{name} requires "source" or "contents"')
    literal = block.body.find("contents")
    position = block.position if literal is None else literal.position
    is_heredoc = isinstance(literal, Literal) and literal.kind is Kind.HEREDOC
    first_line = Position(position.line + 1, 1) if is_heredoc else position
    return replace(template, contents_location=collector.locate(first_line), is_heredoc=is_heredoc)


def _decode_command(block: Block, base: CommandConfig, collector: NoticeCollector) -> CommandConfig:
    fields = decode_strictly(
        build_dataclass_readers(CommandConfig), block.body, collector, ("env", *_IGNORED_COMMAND_SETTINGS)
    )
    for item in block.body.items:
        if item.name.lower() in _IGNORED_COMMAND_SETTINGS:
            hint = "it runs after each change, and gets SIGKILL at its timeout; the top-level exec supervises a process"
            collector.warn(f"{item.name} has no effect on a template's command", item.position, hint)
    for env in list_blocks(block.body, "env"):
        fields["env"] = CommandEnvironment(
            **decode_strictly(build_dataclass_readers(CommandEnvironment), env.body, collector)
        )
    return replace(base, **fields)


def _decode_wait(body: ObjectValue, collector: NoticeCollector) -> Wait | None:
    """Decode `wait { min max }` or `wait = "min:max"`."""
    value = body.find("wait")
    if value is None:
        return None
    fields: dict[str, Any] = {}
    if isinstance(value, Literal):
        for name, text in zip(("min", "max"), value.text.split(":", 1), strict=False):
            fields[name] = values.read_duration("wait", Literal(Kind.STRING, text, text.strip(), value.position))
    else:
        for block in list_blocks(body, "wait"):
            fields = decode_strictly(build_parameter_readers(_WAIT_PARAMETERS), block.body, collector)
    if not fields.get("enabled", True) or not fields.get("min"):
        return None
    wait = Wait(fields["min"], fields.get("max") or fields["min"] * _WAIT_MAX_FACTOR)
    if wait.max < wait.min:
        raise HCLError(value.position, "wait: min cannot be greater than max")
    return wait


def decode_template_settings(block: Block, collector: NoticeCollector) -> TemplateSettings:
    """Decode the `template_config` block. As in Vault, an interval of 0 selects the default. Raises HCLError."""
    fields = decode_fields(TemplateSettings, block.body, collector)
    if not fields.get("static_secret_render_interval"):
        fields.pop("static_secret_render_interval", None)
    if fields.get("max_connections_per_host", 0) < 0:
        raise HCLError(block.position, "max_connections_per_host cannot be negative")
    return TemplateSettings(**fields)


def decode_exec(block: Block, collector: NoticeCollector) -> ExecConfig:
    """Decode the top-level `exec` block. Raises HCLError."""
    config = ExecConfig(**decode_strictly(build_dataclass_readers(ExecConfig), block.body, collector))
    if not config.command:
        raise HCLError(block.position, 'exec requires a non-empty "command"')
    if config.restart_on_secret_changes not in ("", "always", "never"):
        raise HCLError(block.position, 'restart_on_secret_changes must be "always" or "never"')
    return config
