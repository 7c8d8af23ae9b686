"""Tables of settings. A setting that has an effect must have a description, which must name its allowed values."""

import ast
import inspect
import re
import signal
from collections.abc import Callable, Iterable, Mapping
from dataclasses import MISSING, fields
from itertools import pairwise
from typing import Any, NamedTuple

from strongroom_node.agent.config import connections
from strongroom_node.agent.config import values as agent_values
from strongroom_node.config import listener, schema, telemetry, values
from strongroom_node.config.decode import Parameter
from strongroom_node.manual.markdown import ManualInvalid, format_names, format_table
from strongroom_node.sdk.parsing.durations import format_duration

Reader = Callable[..., Any]
TYPES: Mapping[Reader, str] = {
    agent_values.read_arguments: "list or string",
    agent_values.read_assignments: "list",
    agent_values.read_command: "list or string",
    agent_values.read_file_mode: "octal mode",
    agent_values.read_fraction: "number above 0, up to 1",
    agent_values.read_signal_name: "signal name",
    agent_values.read_subsystems: "list",
    agent_values.read_auto_auth_token_mode: "bool or `force`",
    values.read_boolean: "bool",
    values.read_duration: "duration",
    values.read_mapping: "block",
    values.read_networks: "list of CIDRs",
    values.read_file_mode: "octal mode",
    values.read_response_headers: "block",
    values.read_size: "size",
    values.read_string: "string",
    values.read_strings: "list",
    values.read_verbatim_strings: "list",
    values.read_integer: "integer",
    schema._parse_log_format: "`standard` or `json`",
    schema._parse_log_level: "`trace`, `debug`, `info`, `warn` or `error`",
    schema._parse_libraries: "block",
    schema._parse_memory_limit: "size",
    schema._parse_format_limit: "integer",
    schema._parse_workers: f"`auto`, or 0 to {schema.WORKERS_MAX}",
    telemetry._parse_duration_or_none: "duration or `none`",
}
SPELLINGS = {(schema._parse_workers, -1): "auto", (agent_values.read_auto_auth_token_mode, "never"): "false"}
"""The defaults that a file spells differently from the decoded value."""
CHOICES: Mapping[str, Iterable[str]] = {
    "proxy_protocol_behavior": listener._PROXY_BEHAVIORS,
    "tls_max_version": listener._TLS_VERSIONS,
    **connections._CHOICES,
}
"""The values that validation allows for a string setting."""


class Setting(NamedTuple):
    """One row of a table. `description` is None for a setting without effect."""

    name: str
    read: Reader
    description: str | None
    default: Any = None
    aliases: tuple[str, ...] = ()


def read_field_docstrings(kind: type) -> dict[str, str]:
    """Return the docstrings of a dataclass's fields, which Python does not keep at run time."""
    body = ast.parse(inspect.getsource(kind)).body[0].body
    return {
        field.target.id: " ".join(following.value.value.split())
        for field, following in pairwise(body)
        if isinstance(field, ast.AnnAssign) and isinstance(following, ast.Expr)
    }


def format_default(read: Reader, default: Any) -> str:
    """Format a default as it is written in a configuration file."""
    if default in (MISSING, None, "", (), frozenset()):
        return ""
    if isinstance(default, signal.Signals):
        return default.name
    if isinstance(default, float) and read is not agent_values.read_fraction:
        return re.sub(r"(?<=[hm])(0[ms])+$", "", format_duration(default))
    if TYPES[read] == "octal mode" and default:
        return f'"{default:04o}"'
    return SPELLINGS.get((read, default), str(default).lower() if isinstance(default, bool) else str(default))


def format_row(setting: Setting, variable: str | None) -> tuple[str, str, str]:
    """Return the cells of a setting. Raises ManualInvalid."""
    if not setting.description:
        raise ManualInvalid(f"the setting {setting.name} has no description; write one beside its declaration")
    for choice in filter(None, CHOICES.get(setting.name, ())):
        if f"`{choice}`" not in setting.description:
            raise ManualInvalid(f"the description of the setting {setting.name} lacks its value `{choice}`")
    default = format_default(setting.read, setting.default)
    sentences = (
        setting.description,
        default and f"Default: `{default}`.",
        variable and f"Variable: `VAULT_{variable}`.",
        setting.aliases and f"Also named {format_names(setting.aliases)}.",
    )
    return f"`{setting.name}`", TYPES[setting.read], " ".join(filter(None, sentences))


def format_rows(settings: Iterable[Setting], variables: Mapping[str, str] | None = None) -> str:
    """Format a table of settings, and list those without effect. `variables` maps settings to their variables."""
    ordered = sorted(settings, key=lambda setting: setting.name)
    effective = [setting for setting in ordered if setting.description is not None]
    rows = [format_row(setting, (variables or {}).get(setting.name)) for setting in effective]
    table = format_table(("Setting", "Type", "Meaning"), rows)
    names = format_names(setting.name for setting in ordered if setting.description is None)
    return f"{table}\n\nAccepted without effect: {names}." if names else table


def format_settings(kind: type, ignored: tuple[str, ...] = (), variables: Mapping[str, str] | None = None) -> str:
    """Format the settings of a dataclass. `ignored` holds the name prefixes of those without effect."""
    docstrings = read_field_docstrings(kind)
    settings = (
        Setting(
            field.name,
            field.metadata["read"],
            None if field.name.startswith(ignored) else docstrings.get(field.name, ""),
            field.default,
            field.metadata["aliases"],
        )
        for field in fields(kind)
        if field.metadata
    )
    return format_rows(settings, variables)


def format_parameters(parameters: Mapping[str, Parameter], variables: Mapping[str, str] | None = None) -> str:
    """Format the settings of a block that is decoded into a mapping."""
    return format_rows((Setting(name, *parameter) for name, parameter in parameters.items()), variables)
