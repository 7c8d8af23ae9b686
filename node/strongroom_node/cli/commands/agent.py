"""`agent` and `proxy`: parse the flags and pass them to the `agent` package."""

import sys
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Literal

from strongroom_client.common.durations import SECOND
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, USAGE_ERROR, CommandFailed, UsageFailed
from strongroom_node.cli.flags import LOG_FLAGS, Flag
from strongroom_node.cli.http_flags import build_client_settings

if TYPE_CHECKING:
    from strongroom_node.agent.options import AgentOptions
    from strongroom_node.broker.config import SharedBrokerConfig

FLAGS: Final = (
    Flag("check", "Validate the configuration and its templates, report all errors, and exit.", kind="bool"),
    Flag(
        "config",
        "A configuration file, or a directory of .hcl and .json files. May be repeated.",
        kind="strings",
        completion="files",
    ),
    Flag("exit-after-auth", "Exit with 0 once every sink and template is written.", kind="bool"),
    *LOG_FLAGS,
)


def _build_options(context: Context, program: Literal["agent", "proxy"]) -> AgentOptions:
    from strongroom_node.agent.options import AgentOptions

    flags = context.flags
    if not flags.get_list("config"):
        raise UsageFailed("Must specify at least one config path using -config")
    overrides: dict[str, Any] = {
        "log_file": flags.get_string("log-file"),
        "log_format": flags.get_string("log-format"),
        "log_level": flags.get_string("log-level"),
        "log_rotate_bytes": flags.get_int("log-rotate-bytes"),
        "log_rotate_duration": flags.get_int("log-rotate-duration") / SECOND,
        "log_rotate_max_files": flags.get_int("log-rotate-max-files"),
        "exit_after_auth": flags.get_bool("exit-after-auth"),
    }
    return AgentOptions(
        program=program,
        config_paths=tuple(flags.get_list("config")),
        environ=context.environment,
        overrides={
            name: value for name, value in overrides.items() if value or flags.is_provided(name.replace("_", "-"))
        },
        parse_settings=partial(build_client_settings, flags),
    )


def _list_broker_errors(config: SharedBrokerConfig) -> list[str]:
    """List the placeholders that `run` would reject for every caller, and a certificate that does not load."""
    from strongroom_node.broker.errors import BrokerFailed
    from strongroom_node.broker.shared import load_listener_context
    from strongroom_node.cli.secret_files.reserved_names import find_effect

    errors = [
        f'the env of the service "{service.name}" cannot list {name}, which {effect}'
        for service in config.services
        for name in service.placeholder_names
        if (effect := find_effect(name))
    ]
    try:
        load_listener_context(config)
    except BrokerFailed as error:
        errors.append(str(error))
    return errors


def run_agent_or_proxy(context: Context, program: Literal["agent", "proxy"]) -> int:
    """Load the configuration, then check it or run the agent or the proxy until it exits."""
    if sys.platform == "win32":
        raise UsageFailed(f'The {program} needs Linux or macOS. To give secrets to a program: "{context.program} run"')
    from strongroom_node.agent.errors import AgentFailed
    from strongroom_node.agent.plan import load_plan
    from strongroom_node.agent.run import run

    options = _build_options(context, program)
    plan = load_plan(options)  # the effective configuration, with its warnings and errors
    errors = [*plan.errors, *(_list_broker_errors(plan.config.broker) if plan.config.broker else ())]
    if errors or context.flags.get_bool("check"):
        for warning in plan.notices:
            context.streams.print_stderr(f"Warning: {warning}")
        for error in errors:
            context.streams.print_stderr(f"Error: {error}")
        if not errors:
            context.streams.print_line("Success! The configuration is valid.")
        return USAGE_ERROR if errors else OK
    try:
        return run(plan, options)
    except AgentFailed as error:
        raise CommandFailed(f"Error: {error}", USAGE_ERROR) from None


AGENT: Final = Command(
    "[options]",
    """Starts an agent. It logs in, keeps its token valid, and delivers secrets as files or as the
environment of a child process. It accepts the configuration of Vault Agent.

    $ vault agent -config=/etc/vault/agent.hcl
    $ vault agent -config=/etc/vault/agent.hcl -check

To generate a configuration from existing secrets, see "vault agent generate-config -h".""",
    partial(run_agent_or_proxy, program="agent"),
    flags=FLAGS,
)

PROXY: Final = Command(
    "[options]",
    """Starts an API proxy. It forwards requests to the server, and can add a token of its own and
cache logins and secrets. It accepts the configuration of Vault Proxy. With a broker block, it
also adds API keys to the HTTPS requests of callers whose policies allow it.

    $ vault proxy -config=/etc/vault/proxy.hcl
    $ vault proxy -config=/etc/vault/proxy.hcl -check""",
    partial(run_agent_or_proxy, program="proxy"),
    flags=FLAGS,
)
