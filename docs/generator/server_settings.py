"""The reference of the server's configuration."""

from collections.abc import Iterator

from docs.generator.settings import format_parameters, format_settings
from strongroom_node.config import (
    audit,
    availability,
    environment,
    listener,
    plugins,
    registration,
    schema,
    seal,
    storage,
    telemetry,
)
from strongroom_node.config.load import _LOCKOUT_PARAMETERS
from strongroom_node.manual.markdown import format_names

INITIALIZE = """\
Each named stanza holds named `request` blocks, which \
[configure a new cluster](../operations/initialize.md#from-the-configuration). A request has an `operation` (`create`, \
`update`, `patch`, `read`, `list`, `scan` or `delete`) and a `path`. It may have `data`, `headers`, `allow_failure`, \
and a `token` instead of the root token. `when = false` skips a request or a stanza.

Any value may be `{ eval_source = "SOURCE", eval_type = "TYPE", ... }`. The types are `string`, `int`, `float64`, \
`bool`, `[]string`, `map` and `any`.

| Source | Parameters |
|---|---|
| `env` | `env_var`, `require_present` |
| `file` | `path` of up to 1 MiB of text. A final line break is part of the value |
| `request`, `response` | `initialize_name`, `request_name` or `response_name`, and a `field_selector` such as \
`["data", "id"]` |
| `template` | `template` and `data`. A Go template also sees `.requests` and `.responses`, by stanza and request |"""


def build_configuration_page() -> Iterator[str]:
    """Yield the paragraphs of the configuration reference."""
    yield "# Configuration reference"
    yield (
        "[Configure a server](../operations/configure.md) has an example. A duration is a number of seconds or a"
        " string such as `1h30m` or `5d`. A size is a number of bytes or a string such as `10mib`. A list can also be"
        " a comma-separated string. An environment variable overrides the files, and `BAO_NAME` overrides `VAULT_NAME`."
    )
    yield "## Top level"
    variables = {setting: name for name, setting in environment._SETTINGS_BY_VARIABLE.items()}
    yield format_settings(schema.ServerConfig, tuple(availability.IGNORED_SETTINGS), variables)
    yield f"These blocks are also accepted without effect: {format_names(sorted(availability.IGNORED_BLOCKS))}."
    yield "## `listener`"
    addresses = " and ".join(f"`{address}` for `{kind}`" for kind, address in listener._DEFAULT_ADDRESSES.items())
    yield f"The default `address` is {addresses}."
    yield format_settings(listener.ListenerConfig, availability.IGNORED_LISTENER_PREFIXES)
    for name, kind in listener._NESTED_BLOCKS.items():
        yield f"### `{name}` in a listener"
        yield "Accepted without effect." if kind is listener.ListenerProfiling else format_settings(kind)
    yield from build_storage_sections()
    yield "## `seal`"
    yield "[Seals](seals.md) lists the settings and environment variables of each type. All types also take these:"
    yield format_parameters(seal._COMMON_PARAMETERS)
    yield "## `audit`"
    yield "See [audit logging](../operations/audit-logging.md#declare-devices-in-the-configuration)."
    yield format_parameters(audit._PARAMETERS)
    yield "## `plugin`"
    yield "See [external plugins](plugins.md#register-and-mount-a-plugin). A stanza with an `image` is ignored."
    yield format_parameters(plugins.PARAMETERS)
    yield "## `initialize`"
    yield INITIALIZE
    yield "## `telemetry`"
    yield format_settings(telemetry.TelemetryConfig, availability.IGNORED_TELEMETRY_PREFIXES)
    yield "## `user_lockout`"
    yield "The label is `all`, `userpass`, `ldap` or `approle`. See [user lockout](auth/userpass.md#user-lockout)."
    yield format_parameters(_LOCKOUT_PARAMETERS)
    for name, parameters in registration._PARAMETERS.items():
        yield f'## `service_registration "{name}"`'
        yield "See [service registration](service-registration.md)."
        yield format_parameters(parameters)


def build_storage_sections() -> Iterator[str]:
    """Yield the paragraphs about the storage stanzas."""
    yield '## `storage "raft"`'
    variables = {setting: name for name, (setting, _) in environment._RAFT_SETTINGS_BY_VARIABLE.items()}
    yield format_settings(storage.RaftConfig, availability.IGNORED_RAFT_PREFIXES, variables)
    yield "### `retry_join`"
    yield "See [adding nodes](../operations/nodes.md). `VAULT_RAFT_RETRY_JOIN` takes a JSON list of these blocks."
    yield format_settings(storage.RetryJoin)
    yield '## `storage "postgresql"`'
    yield "See [PostgreSQL storage](../operations/database-storage.md)."
    yield format_parameters(storage._PARAMETERS["postgresql"], storage.DATABASE_CREDENTIAL_VARIABLES["postgresql"])
    yield '## `storage "mysql"`'
    yield "See [MySQL storage](../operations/database-storage.md#mysql)."
    yield format_parameters(storage._PARAMETERS["mysql"], storage.DATABASE_CREDENTIAL_VARIABLES["mysql"])
    yield (
        '`ha_storage "consul"` needs one of these two. It takes the settings of `service_registration "consul"`,'
        " but registers no service."
    )
    yield '## `storage "file"` and `storage "inmem"`'
    yield "`inmem` has no settings and loses all data when the server stops. `file` has one:"
    yield format_parameters(storage._PARAMETERS["file"])
