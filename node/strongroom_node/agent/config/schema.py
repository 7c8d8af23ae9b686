"""The configuration of the agent and the proxy as frozen values. Durations are in seconds."""

import signal
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Literal, TypeAlias

from strongroom_node.agent.config import values as agent_values
from strongroom_node.config import values
from strongroom_node.config.decode import setting
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.report import SourceLocation
from strongroom_node.config.telemetry import TelemetryConfig

Program: TypeAlias = Literal["agent", "proxy"]

RETRIES_DEFAULT: Final = 12
COMMAND_TIMEOUT_SECONDS: Final = 30.0
SINK_MODE: Final = 0o640
SERVICE_ACCOUNT_TOKEN_PATH: Final = "/var/run/secrets/kubernetes.io/serviceaccount/token"

_UNKNOWN_LOCATION: Final = SourceLocation("the configuration")
"""Locations are excluded from comparison, so that a reload leaves a block alone if it only moved."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VaultConfig:
    """The `vault` block: how to reach the server."""

    address: str = setting(values.read_string, "")
    namespace: str = setting(values.read_string, "")
    ca_cert: str = setting(values.read_string, "")
    ca_path: str = setting(values.read_string, "")
    client_cert: str = setting(values.read_string, "")
    client_key: str = setting(values.read_string, "")
    tls_server_name: str = setting(values.read_string, "")
    tls_skip_verify: bool = setting(values.read_boolean, default=False)
    retries_max: int = RETRIES_DEFAULT
    """`retry { num_retries }`, resolved: 0 means no retries."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MethodConfig:
    """The `method` block of `auto_auth`."""

    type: str = setting(values.read_string, "")
    mount_path: str = setting(values.read_string, "")
    namespace: str = setting(values.read_string, "")
    wrap_ttl: float = setting(values.read_duration, 0.0)
    min_backoff: float = setting(values.read_duration, 1.0)
    max_backoff: float = setting(values.read_duration, 300.0)
    exit_on_err: bool = setting(values.read_boolean, default=False)
    settings: Mapping[str, Any] = field(default_factory=dict, repr=False)
    """The `config` block, with the defaults of `methods.METHODS`."""
    location: SourceLocation = field(default=_UNKNOWN_LOCATION, compare=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class SinkFile:
    """The `config` block of a file sink. A mode of 0, or an ID of -1, keeps the value of the existing file."""

    path: str = setting(values.read_string, "")
    mode: int = setting(agent_values.read_file_mode, SINK_MODE)
    uid: int = setting(values.read_integer, -1, aliases=("owner",))
    gid: int = setting(values.read_integer, -1, aliases=("group",))


@dataclass(frozen=True, slots=True, kw_only=True)
class SinkConfig:
    """A `sink` block of `auto_auth`."""

    type: str = setting(values.read_string, "")
    wrap_ttl: float = setting(values.read_duration, 0.0)
    dh_type: str = setting(values.read_string, "")
    dh_path: str = setting(values.read_string, "")
    derive_key: bool = setting(values.read_boolean, default=False)
    aad: str = setting(values.read_string, "", is_secret=True)
    aad_env_var: str = setting(values.read_string, "")
    file: SinkFile = field(default_factory=SinkFile)
    location: SourceLocation = field(default=_UNKNOWN_LOCATION, compare=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class AutoAuthConfig:
    """The `auto_auth` block."""

    method: MethodConfig
    sinks: tuple[SinkConfig, ...] = ()
    enable_reauth_on_new_credentials: bool = setting(values.read_boolean, default=False)


@dataclass(frozen=True, slots=True)
class Wait:
    """Write a file once its output has been stable for `min`, but at most `max` after the first change."""

    min: float
    max: float


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandEnvironment:
    """The `env` block of a template's `exec`: which variables the command inherits, and which it gets in addition."""

    pristine: bool = setting(values.read_boolean, default=False)
    custom: tuple[str, ...] = setting(agent_values.read_assignments, (), is_secret=True)
    allowlist: tuple[str, ...] = setting(values.read_strings, (), aliases=("whitelist",))
    denylist: tuple[str, ...] = setting(values.read_strings, (), aliases=("blacklist",))


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandConfig:
    """A template's `exec` block, or its older `command` and `command_timeout`. A timeout of 0 means no limit."""

    command: tuple[str, ...] = setting(agent_values.read_command, ())
    timeout: float = setting(values.read_duration, COMMAND_TIMEOUT_SECONDS)
    splay: float = setting(values.read_duration, 0.0)
    env: CommandEnvironment = field(default_factory=CommandEnvironment)


@dataclass(frozen=True, slots=True, kw_only=True)
class TemplateConfig:
    """A `template` block, or an `env_template` block if `variable` is set."""

    source: str = setting(values.read_string, "")
    contents: str | None = setting(values.read_string, None, is_secret=True)
    left_delimiter: str = setting(values.read_string, "")
    right_delimiter: str = setting(values.read_string, "")
    error_on_missing_key: bool = setting(values.read_boolean, default=False)
    error_fatal: bool = setting(values.read_boolean, default=True)
    """False exempts this template's errors from `exit_on_retry_failure`."""
    function_denylist: tuple[str, ...] = setting(values.read_strings, (), aliases=("function_blacklist",))

    destination: str = setting(values.read_string, "")
    create_dest_dirs: bool = setting(values.read_boolean, default=True)
    perms: int = setting(agent_values.read_file_mode, 0)
    user: str = setting(values.read_string, "", aliases=("uid",))
    group: str = setting(values.read_string, "", aliases=("gid",))
    backup: bool = setting(values.read_boolean, default=False)
    sandbox_path: str = setting(values.read_string, "")
    wait: Wait | None = None
    command: CommandConfig | None = None

    variable: str = ""
    location: SourceLocation = field(default=_UNKNOWN_LOCATION, compare=False)
    contents_location: SourceLocation = field(default=_UNKNOWN_LOCATION, compare=False)
    """The location of the first line of `contents`."""
    is_heredoc: bool = field(default=False, compare=False)
    """Whether each line of `contents` is a line of the configuration file."""

    @property
    def name(self) -> str:
        """Return the name for logs and metrics: the destination, or the environment variable."""
        return self.variable or self.destination


@dataclass(frozen=True, slots=True, kw_only=True)
class TemplateSettings:
    """The `template_config` block. `watch` and `change_splay` are not in Vault."""

    exit_on_retry_failure: bool = setting(values.read_boolean, default=False)
    static_secret_render_interval: float = setting(values.read_duration, 300.0)
    max_connections_per_host: int = setting(values.read_integer, 10)
    lease_renewal_threshold: float = setting(agent_values.read_fraction, 0.9)
    watch: bool = setting(values.read_boolean, default=True)
    change_splay: float = setting(values.read_duration, 0.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecConfig:
    """The top-level `exec` block: the child process that receives the `env_template` variables."""

    command: tuple[str, ...] = setting(agent_values.read_arguments, ())
    restart_on_secret_changes: str = setting(values.read_string, "always")
    restart_stop_signal: signal.Signals = setting(agent_values.read_signal_name, signal.SIGTERM)
    child_process_stdout: str = setting(values.read_string, "")
    child_process_stderr: str = setting(values.read_string, "")


@dataclass(frozen=True, slots=True, kw_only=True)
class PersistConfig:
    """The `persist` block of `cache`."""

    type: str = setting(values.read_string, "")
    path: str = setting(values.read_string, "")
    keep_after_import: bool = setting(values.read_boolean, default=False)
    exit_on_err: bool = setting(values.read_boolean, default=False)
    service_account_token_file: str = setting(values.read_string, SERVICE_ACCOUNT_TOKEN_PATH)


@dataclass(frozen=True, slots=True, kw_only=True)
class APIProxyConfig:
    """The `api_proxy` block. Loading moves the older settings of the same names here from `cache`."""

    use_auto_auth_token: agent_values.TokenUse = setting(agent_values.read_token_use, "never")
    enforce_consistency: str = setting(values.read_string, "")
    when_inconsistent: str = setting(values.read_string, "")
    prepend_configured_namespace: bool = setting(values.read_boolean, default=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class CacheConfig:
    """The `cache` block."""

    use_auto_auth_token: agent_values.TokenUse = setting(agent_values.read_token_use, "never")
    enforce_consistency: str = setting(values.read_string, "")
    when_inconsistent: str = setting(values.read_string, "")
    cache_static_secrets: bool = setting(values.read_boolean, default=False)
    disable_caching_dynamic_secrets: bool = setting(values.read_boolean, default=False)
    static_secret_token_capability_refresh_interval: float = setting(values.read_duration, 300.0)
    static_secret_token_capability_refresh_behavior: str = setting(values.read_string, "optimistic")
    persist: PersistConfig | None = None


@dataclass(frozen=True, slots=True)
class AgentListener:
    """A `listener` block: the server's listener settings, plus `agent_api` or `proxy_api`."""

    config: ListenerConfig
    enable_quit: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class AgentConfig:
    """The merged configuration of `strongroom agent` or `strongroom proxy`."""

    program: Program = "agent"
    pid_file: str = setting(values.read_string, "")
    exit_after_auth: bool = setting(values.read_boolean, default=False)
    disable_idle_connections: frozenset[str] = setting(agent_values.read_subsystems, frozenset())
    disable_keep_alives: frozenset[str] = setting(agent_values.read_subsystems, frozenset())
    """Subsets of `auto-auth`, `proxying` and `templating`."""

    log_level: str = setting(values.read_string, "")
    log_format: str = setting(values.read_string, "")
    log_file: str = setting(values.read_string, "")
    log_rotate_bytes: int = setting(values.read_size, 0)
    log_rotate_duration: float = setting(values.read_duration, 86_400.0)
    log_rotate_max_files: int = setting(values.read_integer, 0)

    vault: VaultConfig = field(default_factory=VaultConfig)
    auto_auth: AutoAuthConfig | None = None
    templates: tuple[TemplateConfig, ...] = ()
    env_templates: tuple[TemplateConfig, ...] = ()
    template_config: TemplateSettings = field(default_factory=TemplateSettings)
    exec: ExecConfig | None = None
    listeners: tuple[AgentListener, ...] = ()
    cache: CacheConfig | None = None
    api_proxy: APIProxyConfig | None = None
    telemetry: TelemetryConfig = field(default_factory=TelemetryConfig)
