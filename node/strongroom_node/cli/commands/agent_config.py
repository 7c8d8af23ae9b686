"""`agent generate-config`: write a configuration that passes KV secrets to a program as environment variables."""

import json
import os
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from strongroom_client.common.files import write_atomically
from strongroom_client.environment import get_variable
from strongroom_client.request import clean_path
from strongroom_client.settings import Settings
from strongroom_node.cli.bulk import BulkClient, Call, open_job
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.kv_folder import build_data_path, join_path, list_folder
from strongroom_node.cli.commands.kv_path import KVPath, find_kv_mount
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, SERVER_ERROR, CommandFailed, UsageFailed
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.http_flags import build_client_settings

_EXIT_FILE_ERROR: Final = 3
_CONFIG_TEMPLATE: Final = """\
auto_auth {{
  method {{
    type = "token_file"

    config {{
      token_file_path = {token_path}
    }}
  }}
}}

template_config {{
  static_secret_render_interval = "5m"
  exit_on_retry_failure         = true
  max_connections_per_host      = 10
}}

vault {{
  address = {address}
{connection_settings}}}

{templates}
exec {{
  command                   = [{command}]
  restart_on_secret_changes = "always"
  restart_stop_signal       = "SIGTERM"
}}
"""
_ENV_TEMPLATE_STANZA: Final = """\
env_template {name} {{
  contents             = {contents}
  error_on_missing_key = true
}}
"""


def _generate_config(context: Context) -> int:
    config_type = context.flags.get_string("type")
    if config_type != "env-template":
        problem = (
            f'"{config_type}" is not a supported configuration type' if config_type else "Please specify a -type flag"
        )
        raise UsageFailed(f'{problem}; currently only -type="env-template" is supported.')
    try:
        command = shlex.split(context.flags.get_string("exec")) or ["env"]
    except ValueError as error:
        raise UsageFailed(f"Invalid -exec: {error}") from None
    settings = build_client_settings(context.flags, context.environment)
    home = context.environment.get("HOME") or os.path.expanduser("~")  # noqa: PTH111  -- pathlib raises without a home
    text = _CONFIG_TEMPLATE.format(
        token_path=_quote_hcl(get_variable(context.environment, "TOKEN_PATH") or f"{home}/.vault-token"),
        address=_quote_hcl(settings.address),
        connection_settings="".join(
            f"  {name} = {_quote_hcl(value)}\n" for name, value in _list_connection_settings(settings)
        ),
        templates="".join(_build_templates(context)),
        command=", ".join(map(_quote_hcl, command)),
    )
    path = context.arguments[0] if context.arguments else "agent.hcl"
    try:
        write_atomically(path, text.encode(), 0o644)
    except OSError as error:
        raise CommandFailed(
            f'Could not create configuration file "{path}": {error.strerror}', _EXIT_FILE_ERROR
        ) from None
    context.streams.print_line(f'Successfully generated "{path}" configuration file!')
    context.streams.print_stderr(
        "Warning: the generated file uses 'token_file' authentication method, "
        "which is not suitable for production environments."
    )
    if not context.flags.get_list("path"):
        context.streams.print_stderr("Warning: without -path, the file has no env_template. Add one before you use it.")
    return OK


def _list_connection_settings(settings: Settings) -> list[tuple[str, str]]:
    """Return the CLI's TLS and namespace settings, which the agent needs to reach the same secrets."""
    paths = {name: getattr(settings, name) for name in ("ca_cert", "ca_path", "client_cert", "client_key")}
    values = {name: str(Path(path).absolute()) for name, path in paths.items() if path}
    values |= {"namespace": settings.namespace, "tls_server_name": settings.tls_server_name}
    return [(name, value) for name, value in values.items() if value]


def _build_templates(context: Context) -> Iterator[str]:
    """Yield an `env_template` for each field of each secret. Duplicate variable names get a numeric suffix."""
    names: set[str] = set()
    with open_job(context) as bulk:
        arguments = context.flags.get_list("path")
        secrets = list(dict.fromkeys(secret for path in arguments for secret in _expand_path(context, bulk, path)))
        calls = [
            Call(f'Error: could not read secret at "{path}"', "GET", path) for path in map(build_data_path, secrets)
        ]
        responses = list(bulk.read_all(calls, "secrets"))
    for secret, response in zip(secrets, responses, strict=True):
        path = build_data_path(secret)
        prefix = ".Data.data" if secret.version == 2 else ".Data"
        data = response.data()
        for field in sorted((data.get("data") or {}) if secret.version == 2 else data):
            name = base = "_".join(re.findall(r"[^\W_]+", f"{secret.key.rpartition('/')[2]} {field}")).upper() or "_"
            number = 1
            while name in names:
                number += 1
                name = f"{base}_{number}"
            names.add(name)
            is_identifier = field.isascii() and field.isidentifier()
            value = f"{prefix}.{field}" if is_identifier else f"index {prefix} {_quote_json(field)}"
            contents = f"{{{{ with secret {_quote_json(path)} }}}}{{{{ {value} }}}}{{{{ end }}}}"
            yield _ENV_TEMPLATE_STANZA.format(name=_quote_hcl(name), contents=_quote_hcl(contents))


def _expand_path(context: Context, bulk: BulkClient, argument: str) -> list[KVPath]:
    """Return the secret at a path, or every secret below a path that ends in `/*`."""
    path = clean_path(argument)
    is_recursive = path.endswith("/*")
    path = path.removesuffix("/*")
    if "*" in path:
        reason = "cannot contain '*' wildcard characters except as the last element of the path"
        raise CommandFailed(f'Error: the path "{argument}" {reason}', SERVER_ERROR)
    mount, version = find_kv_mount(context, path)
    mount = mount or path.partition("/")[0]
    key = path[len(mount) :].strip("/")
    if version == 2 and key.partition("/")[0] in ("data", "metadata"):
        key = key.partition("/")[2]
    secret = KVPath(mount, key, version)
    if not is_recursive:
        return [secret]
    if not (names := list_folder(bulk, secret)):
        raise CommandFailed(f'Error: could not list "{path}": no secrets found')
    return [join_path(secret, name) for name in names]


def _quote_json(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)


def _quote_hcl(text: str) -> str:
    """Quote a string for HCL. Escape `${`, because HCL does not decode escape sequences inside an interpolation."""
    return _quote_json(text).replace("${", "\\u0024{")


GENERATE_CONFIG: Final = Command(
    "[options] [path/to/config.hcl]",
    """Generates an agent configuration that starts a program with KV secrets in its environment.
Each field becomes a variable named after the secret and the field. The file is agent.hcl by default.

    $ vault agent generate-config -type=env-template -exec="./my-app arg1" -path="secret/my-app/*"

The configuration logs in with the token that "vault login" stored. Change that for production.""",
    _generate_config,
    flags=(
        Flag("exec", "The command that the agent runs.", default="env"),
        Flag(
            "path", "A KV secret, or a path that ends in /* for all secrets below it. May be repeated.", kind="strings"
        ),
        Flag("type", 'The type of configuration; only "env-template" is supported.', choices=("env-template",)),
    ),
    arguments_max=1,
    argument_completions=("files",),
)
