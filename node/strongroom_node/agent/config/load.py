"""Loading of an `AgentConfig`: decode each file, merge the files in order, apply the environment, then validate."""

import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from strongroom_node.agent.config import connections, templates
from strongroom_node.agent.config.auto_auth import decode_auto_auth
from strongroom_node.agent.config.blocks import decode_fields, drop_items, find_block, list_blocks
from strongroom_node.agent.config.schema import AgentConfig, APIProxyConfig, Program, TemplateConfig
from strongroom_node.agent.config.validate import find_errors
from strongroom_node.agent.config.values import parse_subsystems
from strongroom_node.config.report import ConfigInvalid, ConfigNotice, NoticeCollector, SourceLocation
from strongroom_node.config.sources import ConfigSource, drop_repeated_sources, read_path, read_variable
from strongroom_node.config.telemetry import TelemetryConfig, decode_telemetry
from strongroom_node.hcl import Block, HCLError, ObjectValue

_Decoder = Callable[[Block, NoticeCollector], Any]

_REPEATED_BLOCKS: Final[Mapping[str, tuple[str, int, _Decoder]]] = {
    "template": ("templates", 0, templates.decode_template),
    "env_template": ("env_templates", 1, templates.decode_env_template),
    "listener": ("listeners", 1, connections.decode_agent_listener),
}
"""Blocks that accumulate across files, with their field, number of labels and decoder."""
_AGENT_ONLY_BLOCKS: Final = frozenset({"template", "env_template", "template_config", "exec"})
_PROXY_ONLY_BLOCKS: Final = frozenset({"broker"})
_IGNORED_SETTINGS: Final = frozenset({"disable_mlock", "default_max_request_duration", "cluster_name"})
"""Settings that Vault's agent shares with its server and does not use."""
_PERMS_VARIABLE: Final = "STRONGROOM_TEMPLATE_PERMS"
_UNSUPPORTED_SINK_PREFIXES: Final = ("circonus_", "stackdriver_")
_IGNORED_TELEMETRY_PREFIXES: Final = (
    *_UNSUPPORTED_SINK_PREFIXES,
    *("add_", "lease_metrics_", "maximum_gauge_", "num_lease_", "usage_gauge_"),
)


@dataclass(frozen=True, slots=True)
class LoadedConfig:
    """A configuration with its warnings and errors. With errors, `config` holds only the valid blocks."""

    config: AgentConfig
    notices: tuple[ConfigNotice, ...]
    errors: tuple[str, ...]


def load_config(paths: Sequence[str], environ: Mapping[str, str], program: Program = "agent") -> LoadedConfig:
    """Load files and directories. Every invalid block is reported, so that one run shows all errors."""
    merger = _Merger(program, environ)
    sources = []
    for path in paths:
        try:
            sources += read_path(path, environ)
        except ConfigInvalid as error:
            merger.errors.append(str(error))
    for source in drop_repeated_sources(sources):
        merger.add_source(source)
    return merger.finish()


def _decode_broker(block: Block, _collector: NoticeCollector) -> object:
    from strongroom_node.broker.config import decode_shared_config  # noqa: PLC0415  -- most proxies have no broker

    return decode_shared_config(block)


class _Merger:
    """Merges files. `template`, `env_template` and `listener` accumulate; any other block replaces the earlier one."""

    def __init__(self, program: Program, environ: Mapping[str, str]) -> None:
        self._program = program
        self._environ = environ
        self._fields: dict[str, Any] = {}
        self._locations: dict[str, SourceLocation] = {}
        self._notices: list[ConfigNotice] = []
        self._explicit_api_proxy_settings: set[str] = set()
        """The names of the settings written in the `api_proxy` block, including those set to their default."""
        self.errors: list[str] = []
        self._single_block_decoders: dict[str, _Decoder] = {
            "vault": connections.decode_vault,
            "auto_auth": partial(decode_auto_auth, environ=environ),
            "cache": connections.decode_cache,
            "api_proxy": connections.decode_api_proxy,
            "broker": _decode_broker,
            "template_config": templates.decode_template_settings,
            "exec": templates.decode_exec,
            "telemetry": self._decode_telemetry,
        }

    def add_source(self, source: ConfigSource) -> None:
        collector = NoticeCollector(source.name)
        ignored = _IGNORED_SETTINGS | (_AGENT_ONLY_BLOCKS if self._program == "proxy" else _PROXY_ONLY_BLOCKS)
        for item in source.tree.items:
            if item.name.lower() in ignored:
                collector.warn(f"{item.name} has no effect in the {self._program}", item.position)
        tree = drop_items(source.tree, ignored)
        with self._collect_errors(collector):
            self._fields |= decode_fields(
                AgentConfig, tree, collector, (*self._single_block_decoders, *_REPEATED_BLOCKS)
            )
        for name in self._single_block_decoders:
            with self._collect_errors(collector):
                self._add_single(name, tree, collector)
        for name in _REPEATED_BLOCKS:
            with self._collect_errors(collector):
                self._add_repeated(name, tree, collector)
        self._notices += collector.notices

    def _decode_telemetry(self, block: Block, collector: NoticeCollector) -> TelemetryConfig:
        for item in block.body.items:
            if (name := item.name.lower()).startswith(_IGNORED_TELEMETRY_PREFIXES):
                hint = "set statsd_address, or scrape a listener" if name.startswith(_UNSUPPORTED_SINK_PREFIXES) else ""
                collector.warn(f"{name} of telemetry has no effect in the {self._program}", item.position, hint)
        return decode_telemetry(block.body, collector)

    def _add_single(self, name: str, tree: ObjectValue, collector: NoticeCollector) -> None:
        block = find_block(tree, name)
        if block is None:
            return
        value = self._single_block_decoders[name](block, collector)
        if name in self._fields and self._fields[name] != value:
            collector.warn(f"{name} overrides the entire block defined at {self._locations[name]}", block.position)
        self._fields[name] = value
        self._locations[name] = collector.locate(block.position)
        if name == "api_proxy":
            self._explicit_api_proxy_settings = {item.name.lower() for item in block.body.items}

    def _add_repeated(self, name: str, tree: ObjectValue, collector: NoticeCollector) -> None:
        field_name, label_count, decode_block = _REPEATED_BLOCKS[name]
        for block in list_blocks(tree, name, label_count):
            self._locations.setdefault(name, collector.locate(block.position))
            with self._collect_errors(collector):
                self._fields[field_name] = (*self._fields.get(field_name, ()), decode_block(block, collector))

    @contextmanager
    def _collect_errors(self, collector: NoticeCollector) -> Iterator[None]:
        try:
            yield
        except HCLError as error:
            self.errors.append(str(collector.build_error(error)))

    def finish(self) -> LoadedConfig:
        self._apply_environment()
        self._drop_repeated_templates()
        config = self._move_cache_settings(AgentConfig(program=self._program, **self._fields))
        # Skip validation after a decoding error, because it would report the invalid block as missing.
        errors = self.errors or find_errors(config, self._locations)
        return LoadedConfig(config, tuple(self._notices), tuple(errors))

    def _drop_repeated_templates(self) -> None:
        """Keep the first of several equal templates. Different ones with one destination fail validation."""
        unique_templates: dict[TemplateConfig, TemplateConfig] = {}
        for template in self._fields.get("templates", ()):
            normalized = replace(template, destination=os.path.abspath(template.destination))  # noqa: PTH100 -- must not follow links
            original = unique_templates.setdefault(normalized, template)
            if original is not template:
                hint = f"it repeats the template at {original.location}"
                self._notices.append(ConfigNotice("template is ignored", template.location, hint))
        self._fields["templates"] = tuple(unique_templates.values())

    def _apply_environment(self) -> None:
        for name in ("disable_idle_connections", "disable_keep_alives"):
            assignment = read_variable(self._environ, f"{self._program}_{name}".upper())
            if assignment is not None:
                try:
                    self._fields[name] = parse_subsystems(assignment[1].split(","))
                except ValueError as error:
                    self.errors.append(f"{assignment[0]}: {error}")
        perms = self._environ.get(_PERMS_VARIABLE) or "0"
        if re.fullmatch("0?[0-7]{1,3}", perms):
            self._fields["default_perms"] = int(perms, 8)
        else:
            self.errors.append(f"{_PERMS_VARIABLE} must be an octal file mode, such as 0644")

    def _move_cache_settings(self, config: AgentConfig) -> AgentConfig:
        """Move the proxy settings that older configurations have in `cache` to `api_proxy`."""
        if config.cache is None:
            return config
        defaults = APIProxyConfig()
        moved_settings = {
            name: getattr(config.cache, name)
            for name in ("use_auto_auth_token", "enforce_consistency", "when_inconsistent")
            if getattr(config.cache, name) != getattr(defaults, name)
        }
        if self._program == "proxy":
            self._warn_about_cache_settings(moved_settings)
            moved_settings = {
                name: value for name, value in moved_settings.items() if name not in self._explicit_api_proxy_settings
            }
        if not moved_settings:
            return config
        api_proxy = config.api_proxy or defaults
        for name in moved_settings:
            if getattr(api_proxy, name) != getattr(defaults, name):
                self.errors.append(f"{self._locations['cache']}: {name} is set in both cache and api_proxy")
        self._locations.setdefault("api_proxy", self._locations["cache"])
        return replace(config, api_proxy=replace(api_proxy, **moved_settings))

    def _warn_about_cache_settings(self, names: Iterable[str]) -> None:
        """Warn about `api_proxy` settings in the `cache` block of a proxy, because Vault Proxy ignores them there."""
        for name in names:
            text, hint = f"{name} in the cache block takes effect, unlike in Vault Proxy", "move it to api_proxy"
            if name in self._explicit_api_proxy_settings:
                text, hint = f"{name} has no effect in cache", "the value in api_proxy takes precedence"
            elif name == "use_auto_auth_token":
                hint = f"every client of a listener can use the proxy's token; remove it, or {hint}"
            self._notices.append(ConfigNotice(text, self._locations["cache"], hint))
