"""The configuration of the agent and the proxy as frozen values. Durations are in seconds."""

import signal
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, Literal

from strongroom_node.agent.config import values as agent_values
from strongroom_node.config import values
from strongroom_node.config.decode import setting
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.report import SourceLocation
from strongroom_node.config.telemetry import TelemetryConfig

if TYPE_CHECKING:
    from strongroom_node.broker.config import SharedBrokerConfig

type Program = Literal["agent", "proxy"]

RETRIES_DEFAULT: Final = 12
COMMAND_TIMEOUT_SECONDS: Final = 30.0
SINK_FILE_MODE_DEFAULT: Final = 0o640
SERVICE_ACCOUNT_TOKEN_PATH: Final = "/var/run/secrets/kubernetes.io/serviceaccount/token"

_UNKNOWN_LOCATION: Final = SourceLocation("the configuration")
"""The default location. Locations are excluded from comparison, so that a reload ignores a block that only moved."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VaultConfig:
    """The `vault` block: how to reach the server."""

    address: str = setting(values.read_string, "")
    """The server's URL."""
    namespace: str = setting(values.read_string, "")
    """The namespace of the agent's own requests."""
    ca_cert: str = setting(values.read_string, "")
    """A PEM file with the CAs that verify the server."""
    ca_path: str = setting(values.read_string, "")
    """A directory of PEM files with the CAs that verify the server."""
    client_cert: str = setting(values.read_string, "")
    """A PEM file with a client certificate."""
    client_key: str = setting(values.read_string, "")
    """A PEM file with the client certificate's key."""
    tls_server_name: str = setting(values.read_string, "")
    """The name that the server's certificate must have, instead of the URL's host."""
    tls_skip_verify: bool = setting(values.read_boolean, default=False)
    """Do not verify the server's certificate, so that any server at that address receives the credentials."""
    retries_max: int = RETRIES_DEFAULT
    """The effective value of `retry { num_retries }`. Here 0 means no retries, unlike in the configuration file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MethodConfig:
    """The `method` block of `auto_auth`."""

    type: str = setting(values.read_string, "")
    """The auth method, usually written as the block's label."""
    mount_path: str = setting(values.read_string, "")
    """Where the method is mounted; `auth/TYPE` if not set. It may start with a namespace: `team/auth/approle`."""
    namespace: str = setting(values.read_string, "")
    """The namespace to log in to."""
    wrap_ttl: float = setting(values.read_duration, 0.0)
    """Wrap the login's response for this long. The agent then cannot renew or use the token, and needs exactly one
    sink."""
    min_backoff: float = setting(values.read_duration, 1.0)
    """The delay after the first failed login."""
    max_backoff: float = setting(values.read_duration, 300.0)
    """The longest delay between failed logins."""
    exit_on_err: bool = setting(values.read_boolean, default=False)
    """Exit with 1 when a login fails, instead of retrying."""
    settings: Mapping[str, Any] = field(default_factory=dict, repr=False)
    """The `config` block, with the defaults of `methods.METHODS`."""
    location: SourceLocation = field(default=_UNKNOWN_LOCATION, compare=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class SinkFile:
    """The `config` block of a file sink. A mode of 0, or an ID of -1, keeps the value of the existing file."""

    path: str = setting(values.read_string, "")
    """The file that receives the token. Its directory must exist. Required."""
    mode: int = setting(agent_values.read_file_mode, SINK_FILE_MODE_DEFAULT)
    """The file's mode; 0 keeps that of the existing file."""
    uid: int = setting(values.read_integer, -1, aliases=("owner",))
    """The ID of the file's owner; -1 leaves it unchanged."""
    gid: int = setting(values.read_integer, -1, aliases=("group",))
    """The ID of the file's group; -1 leaves it unchanged."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SinkConfig:
    """A `sink` block of `auto_auth`."""

    type: str = setting(values.read_string, "")
    """Must be `file`, usually written as the block's label."""
    wrap_ttl: float = setting(values.read_duration, 0.0)
    """Write JSON with a single-use wrapping token of this TTL, instead of the token."""
    dh_type: str = setting(values.read_string, "")
    """`curve25519` encrypts the token with AES-256-GCM for the public key in `dh_path`."""
    dh_path: str = setting(values.read_string, "")
    """A file with `{"curve25519_public_key": "BASE64"}`. The agent waits for it."""
    derive_key: bool = setting(values.read_boolean, default=False)
    """Derive the encryption key from the shared secret with HKDF-SHA256."""
    aad: str = setting(values.read_string, "", is_secret=True)
    """Additional data that the encryption authenticates."""
    aad_env_var: str = setting(values.read_string, "")
    """An environment variable whose value replaces `aad`."""
    file: SinkFile = field(default_factory=SinkFile)
    location: SourceLocation = field(default=_UNKNOWN_LOCATION, compare=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class AutoAuthConfig:
    """The `auto_auth` block."""

    method: MethodConfig
    sinks: tuple[SinkConfig, ...] = ()
    enable_reauth_on_new_credentials: bool = setting(values.read_boolean, default=False)
    """Log in again whenever a credential file is replaced, even if the token is still valid."""


@dataclass(frozen=True, slots=True)
class Wait:
    """A template's `wait` block: write once the output is stable for `min`, or `max` after the first change."""

    min: float
    max: float


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandEnvironment:
    """The `env` block of a template's `exec`: which variables the command inherits, and which it gets in addition."""

    pristine: bool = setting(values.read_boolean, default=False)
    """Inherit no variables from the agent."""
    custom: tuple[str, ...] = setting(agent_values.read_assignments, (), is_secret=True)
    """Additional variables, as `NAME=value`."""
    allowlist: tuple[str, ...] = setting(values.read_strings, (), aliases=("whitelist",))
    """Inherit only the variables that match one of these glob patterns."""
    denylist: tuple[str, ...] = setting(values.read_strings, (), aliases=("blacklist",))
    """Do not inherit the variables that match one of these glob patterns."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandConfig:
    """A template's `exec` block, or its older `command` and `command_timeout`. A timeout of 0 means no limit."""

    command: tuple[str, ...] = setting(agent_values.read_command, ())
    """The command to run after the file changed. A single string with spaces runs in `sh -c`."""
    timeout: float = setting(values.read_duration, COMMAND_TIMEOUT_SECONDS)
    """Stop the command after this long; 0 means no limit."""
    splay: float = setting(values.read_duration, 0.0)
    """Delay the command by a random time up to this."""
    env: CommandEnvironment = field(default_factory=CommandEnvironment)


@dataclass(frozen=True, slots=True, kw_only=True)
class TemplateConfig:
    """A `template` block, or an `env_template` block if `variable` is set."""

    source: str = setting(values.read_string, "")
    """The template's file. Either it or `contents` is required."""
    contents: str | None = setting(values.read_string, None, is_secret=True)
    """The template's text."""
    left_delimiter: str = setting(values.read_string, "")
    """Replaces `{{`."""
    right_delimiter: str = setting(values.read_string, "")
    """Replaces `}}`."""
    error_on_missing_key: bool | None = setting(values.read_boolean, None)
    """If not set, the template fails when it prints or formats a missing key. `true` also fails when it only tests
    one, and `false` prints `<no value>`."""
    error_fatal: bool = setting(values.read_boolean, default=True)
    """False exempts this template's errors from `exit_on_retry_failure`."""
    function_denylist: tuple[str, ...] = setting(values.read_strings, (), aliases=("function_blacklist",))
    """The template functions to disable. Names may have wildcards, such as `sprig_*`."""

    destination: str = setting(values.read_string, "")
    """The file to write. Required."""
    create_dest_dirs: bool = setting(values.read_boolean, default=True)
    """Create missing directories at each write."""
    perms: int = setting(agent_values.read_file_mode, 0)
    """The file's mode; 0 keeps that of the existing file. A new file then gets 0600, or 0644 in the container
    image. Set it and `user` if other users can create files in the directory."""
    user: str = setting(values.read_string, "", aliases=("uid",))
    """The name or ID of the file's owner; by default that of the existing file."""
    group: str = setting(values.read_string, "", aliases=("gid",))
    """The name or ID of the file's group; by default that of the existing file. Without `perms`, the named group gets
    read permission."""
    backup: bool = setting(values.read_boolean, default=False)
    """Keep the previous version as `DESTINATION.bak`."""
    sandbox_path: str = setting(values.read_string, "")
    """The only directory that the function `file` may read."""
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
    """Exit with 1 after a template error, or when a secret or a write has failed more than `num_retries` times.
    Printing a missing key counts only while the template has no file or variable."""
    static_secret_render_interval: float = setting(values.read_duration, 300.0)
    """The polling interval of secrets that are not watched. A modified or deleted destination is also restored at this
    interval."""
    max_connections_per_host: int = setting(values.read_integer, 10)
    """The most concurrent requests for secrets; 0 means no limit."""
    lease_renewal_threshold: float = setting(agent_values.read_fraction, 0.9)
    """The fraction of its TTL after which a non-renewable secret is replaced."""
    watch: bool = setting(values.read_boolean, default=True)
    """Learn of changes through `sys/watch`; false only polls. Not in Vault."""
    change_splay: float = setting(values.read_duration, 0.0)
    """Delay commands and restarts by a random time up to this, to spread them over a fleet. Not in Vault."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecConfig:
    """The top-level `exec` block: the child process that receives the `env_template` variables."""

    command: tuple[str, ...] = setting(agent_values.read_arguments, ())
    """The program and its arguments. A single string with spaces runs in `sh -c`, unless it is a program's path."""
    restart_on_secret_changes: str = setting(values.read_string, "always")
    """`always` restarts the program when a variable changes, and `never` does not."""
    restart_stop_signal: signal.Signals = setting(agent_values.read_signal_name, signal.SIGTERM)
    """The signal that stops the program. SIGKILL follows after 30 seconds."""
    child_process_stdout: str = setting(values.read_string, "")
    """A file to which the program's standard output is appended."""
    child_process_stderr: str = setting(values.read_string, "")
    """A file to which the program's standard error is appended."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PersistConfig:
    """The `persist` block of `cache`."""

    type: str = setting(values.read_string, "")
    """Must be `kubernetes`, usually written as the block's label."""
    path: str = setting(values.read_string, "")
    """The directory of `strongroom-cache.db`. Use a memory volume. Required."""
    keep_after_import: bool = setting(values.read_boolean, default=False)
    """Keep the file and continue to update it. Otherwise it is deleted after the import."""
    exit_on_err: bool = setting(values.read_boolean, default=False)
    """Exit with 1 if the file cannot be imported, instead of starting with a warning and an empty cache."""
    service_account_token_file: str = setting(values.read_string, SERVICE_ACCOUNT_TOKEN_PATH)
    """The file with the service account token. The cache file can be imported only with the token that was current
    when the cache file was written."""


@dataclass(frozen=True, slots=True, kw_only=True)
class APIProxyConfig:
    """The `api_proxy` block. The loader also copies the deprecated settings with these names from `cache`."""

    use_auto_auth_token: agent_values.AutoAuthTokenMode = setting(agent_values.read_auto_auth_token_mode, "never")
    """`true` adds the auto-auth token to requests without a token. `force` also replaces the client's token."""
    enforce_consistency: str = setting(values.read_string, "")
    """`always` sends the `X-Vault-Index` of the latest write with each request. The default is `never`."""
    when_inconsistent: str = setting(values.read_string, "")
    """After a 412, `retry` repeats the request for two seconds, and `forward` lets a standby forward it to the active
    node. The default, `fail`, returns the 412."""
    prepend_configured_namespace: bool = setting(values.read_boolean, default=False)
    """Put the `namespace` of the `vault` block before the request's namespace."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CacheConfig:
    """The `cache` block."""

    use_auto_auth_token: agent_values.AutoAuthTokenMode = setting(agent_values.read_auto_auth_token_mode, "never")
    """Deprecated: set it in `api_proxy`."""
    enforce_consistency: str = setting(values.read_string, "")
    """Deprecated: set `never` or `always` in `api_proxy`."""
    when_inconsistent: str = setting(values.read_string, "")
    """Deprecated: set `fail`, `retry` or `forward` in `api_proxy`."""
    cache_static_secrets: bool = setting(values.read_boolean, default=False)
    """Cache KV secrets. By default, a cached secret is served only while the server watches it for changes."""
    disable_caching_dynamic_secrets: bool = setting(values.read_boolean, default=False)
    """Do not cache logins and leases."""
    static_secret_token_capability_refresh_interval: float = setting(values.read_duration, 300.0)
    """The maximum age of a cached KV secret while the server responds."""
    static_secret_token_capability_refresh_behavior: str = setting(values.read_string, "optimistic")
    """`optimistic` or `pessimistic`. The setting has no effect; use `static_secret_stale_if_error`."""
    static_secret_stale_if_error: float = setting(values.read_duration, 0.0)
    """How long a cached KV secret is still served while the server cannot respond, but never after its token's expiry.
    The proxy cannot learn of a revocation during that time."""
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
    """A file that holds the process ID while the program runs."""
    exit_after_auth: bool = setting(values.read_boolean, default=False)
    """Exit with 0 once every sink and template is written and the commands have run, or with 1 if a template prints a
    missing key. No effect with `exec`."""
    disable_idle_connections: frozenset[str] = setting(agent_values.read_subsystems, frozenset())
    """Has the effect of `disable_keep_alives`."""
    disable_keep_alives: frozenset[str] = setting(agent_values.read_subsystems, frozenset())
    """The subsystems that use a new connection for each request: `auto-auth`, `proxying` and `templating`."""

    log_level: str = setting(values.read_string, "")
    """`trace`, `debug`, `info`, `warn` or `error`; `info` if not set. SIGHUP reloads it."""
    log_format: str = setting(values.read_string, "")
    """`standard` or `json`; `standard` if not set."""
    log_file: str = setting(values.read_string, "")
    """A file that receives the log, in addition to standard error."""
    log_rotate_bytes: int = setting(values.read_size, 0)
    """Rotate `log_file` at this size; 0 disables the limit."""
    log_rotate_duration: float = setting(values.read_duration, 86_400.0)
    """Rotate `log_file` at this age; 0 disables the limit."""
    log_rotate_max_files: int = setting(values.read_integer, 0)
    """The number of rotated files to keep; 0 keeps all, and -1 none."""

    vault: VaultConfig = field(default_factory=VaultConfig)
    auto_auth: AutoAuthConfig | None = None
    templates: tuple[TemplateConfig, ...] = ()
    env_templates: tuple[TemplateConfig, ...] = ()
    default_perms: int = 0
    """The value of STRONGROOM_TEMPLATE_PERMS: the mode of a template's new file without `perms`."""
    template_config: TemplateSettings = field(default_factory=TemplateSettings)
    exec: ExecConfig | None = None
    listeners: tuple[AgentListener, ...] = ()
    cache: CacheConfig | None = None
    api_proxy: APIProxyConfig | None = None
    broker: SharedBrokerConfig | None = None
    telemetry: TelemetryConfig = field(default_factory=TelemetryConfig)
