"""The reference of the agent's and the proxy's configuration."""

from collections.abc import Iterator

from docs.generator.settings import Setting, format_parameters, format_rows, format_settings
from strongroom_node.agent.config import connections, schema, templates
from strongroom_node.agent.config.methods import METHODS
from strongroom_node.manual.markdown import format_names


def build_agent_page() -> Iterator[str]:
    """Yield the paragraphs of the page."""
    yield "# Agent and proxy configuration"
    yield (
        "These are the settings of the [agent](agent.md) and the [proxy](proxy.md). Values are written as in the"
        " [server's configuration](configuration.md). [Flags](cli.md#agent) override environment variables, which"
        " override files."
    )
    yield "## Top level"
    yield format_settings(schema.AgentConfig)
    yield (
        "A `telemetry` block takes the [server's settings](configuration.md#telemetry) for names, filters and"
        " collectors. A listener always offers the Prometheus format, and its names never contain the hostname."
    )
    yield "## `vault`"
    yield format_settings(schema.VaultConfig)
    yield "### `retry` in `vault`"
    yield format_parameters(connections._RETRY_PARAMETERS)
    yield from build_auto_auth_sections()
    yield from build_template_sections()
    yield from build_proxy_sections()


def build_auto_auth_sections() -> Iterator[str]:
    """Yield the paragraphs about `auto_auth`."""
    yield "## `auto_auth`"
    yield "It holds one `method` block and any number of `sink` blocks."
    yield format_settings(schema.AutoAuthConfig)
    yield "### `method`"
    yield format_settings(schema.MethodConfig)
    for method, settings in METHODS.items():
        yield f'### `config` in `method "{method}"`'
        yield format_rows(
            Setting(name, read, description and description + " Required." * is_required, default)
            for name, (read, description, default, is_required) in settings.items()
        )
    yield "### `sink`"
    yield format_settings(schema.SinkConfig)
    yield "### `config` in `sink`"
    yield format_settings(schema.SinkFile)


def build_template_sections() -> Iterator[str]:
    """Yield the paragraphs about templates and the child process."""
    yield "## `template`"
    yield "[Templates](templates.md) describes the language."
    yield format_settings(schema.TemplateConfig)
    yield "### `wait` in `template`"
    yield 'The short form is `wait = "MIN:MAX"`.'
    yield format_parameters(templates._WAIT_PARAMETERS)
    yield "### `exec` in `template`"
    yield "The older form is `command` and `command_timeout` in the template itself."
    yield format_settings(schema.CommandConfig)
    yield f"Accepted without effect: {format_names(templates._IGNORED_COMMAND_SETTINGS)}."
    yield "### `env` in a template's `exec`"
    yield format_settings(schema.CommandEnvironment)
    yield "## `template_config`"
    yield format_settings(schema.TemplateSettings)
    yield "## `env_template`"
    yield (
        "The label names an environment variable of the program in `exec`. The block takes the settings of `template`,"
        f" except {format_names(sorted(templates._FILE_TEMPLATE_SETTINGS))}."
    )
    yield "## `exec`"
    yield format_settings(schema.ExecConfig)


def build_proxy_sections() -> Iterator[str]:
    """Yield the paragraphs about listeners, the API proxy and the cache."""
    yield "## `listener`"
    prefixes = format_names(sorted((*connections._SERVER_LISTENER_SETTINGS, "tls_pki_")))
    yield (
        "It takes the settings of a [server's listener](configuration.md#listener), except those that start with"
        f" {prefixes}."
    )
    yield "### `agent_api` or `proxy_api` in `listener`"
    yield format_parameters(connections._API_BLOCK_PARAMETERS)
    yield "## `api_proxy`"
    yield format_settings(schema.APIProxyConfig)
    yield "## `cache`"
    yield format_settings(schema.CacheConfig)
    yield "### `persist` in `cache`"
    yield format_settings(schema.PersistConfig)
    yield "## `broker`"
    yield "Only the proxy has it. See [the credential broker](../operations/broker.md#a-shared-broker)."
