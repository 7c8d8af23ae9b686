"""Rules that involve several blocks, checked after all files are merged."""

import os
from collections.abc import Iterator, Mapping

from strongroom_node.agent.config.schema import AgentConfig
from strongroom_node.config.report import SourceLocation


def find_errors(config: AgentConfig, locations: Mapping[str, SourceLocation]) -> list[str]:
    """Return a message for each violated rule. `locations` has the location of each top-level block.

    A rule is a tuple: a value that is true if the rule is violated, the name of the block, and the message.
    """
    rules = (*_list_proxy_rules(config), *_list_auth_rules(config), *_list_exec_rules(config))
    errors = [
        f"{locations[block]}: {reason}" if block in locations else reason
        for is_violated, block, reason in rules
        if is_violated
    ]
    return errors + list(_find_duplicates(config))


def _list_proxy_rules(config: AgentConfig) -> Iterator[tuple[object, str, str]]:
    has_templates = config.templates or config.env_templates
    yield (
        config.cache and not config.listeners and not has_templates,
        "cache",
        "cache requires at least one listener" + (" or template" if config.program == "agent" else ""),
    )
    yield config.api_proxy and not config.listeners, "api_proxy", "api_proxy requires at least one listener"
    if uses_auto_auth_token(config):
        yield not config.auto_auth, "api_proxy", "use_auto_auth_token requires an auto_auth block"
        yield (
            config.auto_auth and config.auto_auth.method.wrap_ttl,
            "api_proxy",
            "use_auto_auth_token cannot be combined with wrap_ttl on the auth method",
        )
    if config.cache and config.cache.cache_static_secrets:
        yield not config.auto_auth, "cache", "cache_static_secrets requires an auto_auth block"
    elif config.cache:
        yield (
            config.cache.static_secret_stale_if_error,
            "cache",
            "static_secret_stale_if_error requires cache_static_secrets",
        )


def _list_auth_rules(config: AgentConfig) -> Iterator[tuple[object, str, str]]:
    has_templates = config.templates or config.env_templates
    if config.auto_auth is None:
        has_component = config.cache or config.listeners or config.broker
        yield not has_component, "", "no auto_auth, cache, or listener block found in config"
        yield config.broker, "broker", "broker requires an auto_auth block, whose token reads the secrets"
        yield has_templates, "template" if config.templates else "env_template", "templates require an auto_auth block"
        return
    caches_static_secrets = config.cache and config.cache.cache_static_secrets
    uses_token = has_templates or uses_auto_auth_token(config) or caches_static_secrets or config.broker
    yield config.broker and config.auto_auth.method.wrap_ttl, "auto_auth", "broker cannot use a wrapped token"
    yield (
        not (config.auto_auth.sinks or uses_token),
        "auto_auth",
        "auto_auth requires at least one sink or at least one template or api_proxy.use_auto_auth_token=true",
    )
    yield (
        has_templates and config.auto_auth.method.wrap_ttl,
        "auto_auth",
        "templates cannot use a wrapped token; set wrap_ttl on the sink instead of the method",
    )


def _list_exec_rules(config: AgentConfig) -> Iterator[tuple[object, str, str]]:
    yield config.env_templates and not config.exec, "env_template", "env_template requires a top-level exec block"
    yield config.exec and not config.env_templates, "exec", "exec requires at least one env_template"
    yield config.env_templates and config.templates, "template", "template cannot be combined with env_template"
    yield config.env_templates and config.api_proxy, "api_proxy", "api_proxy cannot be combined with env_template"


def uses_auto_auth_token(config: AgentConfig) -> bool:
    """Return whether the proxy adds the agent's token to requests."""
    return config.api_proxy is not None and config.api_proxy.use_auto_auth_token != "never"


def _find_duplicates(config: AgentConfig) -> Iterator[str]:
    """Report templates that share a variable or a destination: each would overwrite the other's output."""
    first_locations: dict[str, SourceLocation] = {}
    for template in (*config.templates, *config.env_templates):
        name = template.variable or os.path.abspath(template.destination)  # noqa: PTH100  -- must not follow links
        if name in first_locations:
            yield f'{template.location}: "{name}" is already rendered by the template at {first_locations[name]}'
        first_locations.setdefault(name, template.location)
