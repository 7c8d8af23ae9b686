"""Merge the configuration that SIGHUP reloads into the running agent's configuration. No I/O."""

from dataclasses import fields, replace
from typing import Any, Final

from strongroom_node.agent.config.schema import AgentConfig

_RELOADABLE_FIELDS: Final = frozenset({"log_level", "templates", "env_templates"})
_RELOADABLE_TEMPLATE_FIELDS: Final = frozenset(
    {"exit_on_retry_failure", "static_secret_render_interval", "lease_renewal_threshold", "change_splay"}
)


def merge_reloaded(current: AgentConfig, reloaded: AgentConfig) -> tuple[AgentConfig, list[str]]:
    """Return the configuration to continue with, and the names of the changed settings that need a restart."""
    reloadable = _RELOADABLE_FIELDS
    if (current.exec is None) != (reloaded.exec is None) or current.auto_auth is None:
        reloadable = frozenset({"log_level"})  # the new templates would have no child process, or no token
    settings, template_needs_restart = _merge(
        current.template_config, reloaded.template_config, _RELOADABLE_TEMPLATE_FIELDS
    )
    config, needs_restart = _merge(replace(current, template_config=reloaded.template_config), reloaded, reloadable)
    return replace(config, template_config=settings), needs_restart + template_needs_restart


def _merge(current: Any, reloaded: Any, reloadable: frozenset[str]) -> tuple[Any, list[str]]:
    changed = [field.name for field in fields(current) if getattr(current, field.name) != getattr(reloaded, field.name)]
    merged = replace(current, **{name: getattr(reloaded, name) for name in changed if name in reloadable})
    return merged, [name for name in changed if name not in reloadable]
