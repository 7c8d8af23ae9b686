"""The settings that SIGHUP reloads in a running server, and those that need a restart. No I/O."""

from dataclasses import dataclass, fields, replace
from typing import Final

from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.schema import ServerConfig

RELOADABLE_SETTINGS: Final = frozenset(
    {
        "audit_devices",
        "audit_file_dirs",
        "allow_audit_log_prefixing",
        "enable_multiseal",
        "enable_unauthenticated_access",
        "initialize",  # only read at startup, and meant to be removed afterwards
        "introspection_endpoint",
        "log_level",
        "log_requests_level",
        "plugin_auto_register",
        "plugins",
        "seals",
        "unsafe_allow_api_audit_creation",
        "user_lockout",
    }
)
"""Top-level settings that a reload applies. A changed seal is loaded but not yet used: see `server/seals.py`."""

RELOADABLE_LISTENER_SETTINGS: Final = frozenset(
    {
        "cors_allow_credentials",
        "cors_allowed_headers",
        "cors_allowed_origins",
        "cors_enabled",
        "custom_response_headers",
        "has_only_acme_source",
        *(setting.name for setting in fields(ListenerConfig) if setting.name.startswith("tls_acme_")),
        "tls_cert_file",
        "tls_client_ca_file",
        "tls_key_file",
        "tls_pki_names",
        "tls_pki_path",
    }
)
"""Listener settings that a reload applies. Certificate files are reread even if their paths are unchanged."""


@dataclass(frozen=True, slots=True)
class ReloadPlan:
    """The result of comparing two configurations. Settings are identified by name."""

    config: ServerConfig
    """The old configuration with the changes that need no restart."""
    changed: tuple[str, ...] = ()
    """Top-level settings whose new value is in `config`."""
    listeners: tuple[ListenerConfig, ...] = ()
    """The TCP listeners with TLS, whose certificates must be reloaded."""
    needs_restart: tuple[str, ...] = ()
    """Settings that differ and keep their old value."""


def plan_reload(old: ServerConfig, new: ServerConfig) -> ReloadPlan:
    """Compare a running configuration with a freshly loaded one."""
    reloaded_settings: list[str] = []
    needs_restart: list[str] = []
    for config_field in fields(ServerConfig):
        name = config_field.name
        if name == "listeners" or getattr(old, name) == getattr(new, name):
            continue
        (reloaded_settings if name in RELOADABLE_SETTINGS else needs_restart).append(name)
    listeners, listener_needs_restart = _plan_listener_reload(old, new)
    config = replace(old, listeners=listeners, **{name: getattr(new, name) for name in reloaded_settings})
    return ReloadPlan(
        config,
        tuple(reloaded_settings),
        tuple(listener for listener in listeners if listener.type == "tcp" and not listener.tls_disable),
        (*needs_restart, *listener_needs_restart),
    )


def _plan_listener_reload(old: ServerConfig, new: ServerConfig) -> tuple[tuple[ListenerConfig, ...], list[str]]:
    """Return the running listeners with the reloadable changes applied, and the changes that need a restart."""
    new_listeners = {(listener.type, listener.address): listener for listener in new.listeners}
    running_listeners: list[ListenerConfig] = []
    needs_restart: list[str] = []
    for listener in old.listeners:
        new_listener = new_listeners.pop((listener.type, listener.address), None)
        if new_listener is None:
            needs_restart.append(f"listener {listener.address}: removed")
            running_listeners.append(listener)
            continue
        changes = {
            config_field.name: getattr(new_listener, config_field.name)
            for config_field in fields(ListenerConfig)
            if config_field.compare and getattr(listener, config_field.name) != getattr(new_listener, config_field.name)
        }
        needs_restart += [
            f"listener {listener.address}: {name}" for name in changes if name not in RELOADABLE_LISTENER_SETTINGS
        ]
        running_listeners.append(
            replace(listener, **{k: v for k, v in changes.items() if k in RELOADABLE_LISTENER_SETTINGS})
        )
    needs_restart += [f"listener {address}: added" for _, address in new_listeners]
    return tuple(running_listeners), needs_restart
