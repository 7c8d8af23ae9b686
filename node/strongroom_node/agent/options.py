"""The flags and environment of `strongroom agent` or `strongroom proxy`, combined with the configuration files."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from strongroom_client.environment import get_variable
from strongroom_client.settings import Settings, settings_from_environment
from strongroom_node.agent.config.schema import AgentConfig, Program

_IGNORED_VARIABLES: Final = frozenset({"BAO_AGENT_ADDR", "VAULT_AGENT_ADDR", "BAO_WRAP_TTL", "VAULT_WRAP_TTL"})
"""Variables that are meant for the agent's clients, which often share its environment.

If the agent applied them, it would send its requests to itself or receive wrapped responses.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class AgentOptions:
    """What the command line passes to the agent."""

    program: Program = "agent"
    config_paths: tuple[str, ...]
    environ: Mapping[str, str] = field(repr=False)
    overrides: Mapping[str, Any] = field(default_factory=dict)
    """Fields of `AgentConfig` that flags or their environment variables set."""
    parse_settings: Callable[[Mapping[str, str]], Settings] = settings_from_environment
    """Builds the client's settings from environment variables, and applies flags such as `-address`."""


def apply_overrides(config: AgentConfig, options: AgentOptions) -> AgentConfig:
    """Apply the flags and `VAULT_MAX_RETRIES`, which take precedence over the files."""
    retries = get_variable(options.environ, "MAX_RETRIES")
    vault = replace(config.vault, retries_max=int(retries)) if retries.isdecimal() else config.vault
    return replace(config, vault=vault, **options.overrides)


def _build_environment(config: AgentConfig, environ: Mapping[str, str]) -> dict[str, str]:
    """Return the environment with the `vault` block as the default of each connection variable."""
    vault = config.vault
    has_ca = any(get_variable(environ, name) for name in ("CACERT", "CACERT_BYTES", "CAPATH"))
    defaults = {
        "ADDR": vault.address,
        "NAMESPACE": vault.namespace or (config.auto_auth.method.namespace if config.auto_auth else ""),
        "CACERT": "" if has_ca else vault.ca_cert,
        "CAPATH": "" if has_ca else vault.ca_path,
        "CLIENT_CERT": vault.client_cert,
        "CLIENT_KEY": vault.client_key,
        "TLS_SERVER_NAME": vault.tls_server_name,
        "SKIP_VERIFY": "true" if vault.tls_skip_verify else "",
    }
    added = {f"VAULT_{name}": value for name, value in defaults.items() if value and not get_variable(environ, name)}
    return {**environ, **added}


def build_settings(config: AgentConfig, options: AgentOptions) -> Settings:
    """Return the settings for connections to the server. Raises SettingsInvalid."""
    environ = _build_environment(config, options.environ)
    return options.parse_settings({name: value for name, value in environ.items() if name not in _IGNORED_VARIABLES})


def build_connection_variables(settings: Settings) -> dict[str, str]:
    """Return the variables with which a template's command reaches the agent's server."""
    values = {
        "ADDR": settings.address,
        "CACERT": settings.ca_cert,
        "CAPATH": settings.ca_path,
        "CLIENT_CERT": settings.client_cert,
        "CLIENT_KEY": settings.client_key,
        "TLS_SERVER_NAME": settings.tls_server_name,
        "SKIP_VERIFY": "true" if settings.skip_verify else "",
    }
    return {f"VAULT_{name}": value for name, value in values.items() if value}
