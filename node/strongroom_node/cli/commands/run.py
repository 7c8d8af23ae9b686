"""`run`: start a program with secrets in its environment."""

import os
import sys
from typing import Final

from strongroom_client.common.paths import path_exists
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.http_flags import build_client_settings
from strongroom_node.cli.launcher.program import find_program
from strongroom_node.cli.launcher.reader import SourceReader
from strongroom_node.cli.launcher.variables import EnvironmentBuilder, Source, parse_source
from strongroom_node.process.tree.execution import restore_locale


def _get_broker_flag(context: Context, name: str) -> str:
    """Return the value of `-broker` or `-aws`, which both keep the token from the program."""
    value = context.flags.get_string(name)
    if context.flags.is_provided(name) and not value:
        raise UsageFailed(f"-{name} is empty")
    if value and context.flags.get_bool("pass-token"):
        raise UsageFailed(
            f"-pass-token cannot be combined with -{name}: with your token, the program could read the keys"
        )
    return value


def _parse_aws_path(text: str) -> str:
    try:
        source = parse_source(text)
    except ValueError as error:
        raise UsageFailed(f'invalid value "{text}" for flag -aws: {error}') from error
    if source.prefix or source.path.endswith("/"):
        raise UsageFailed(f'invalid value "{text}" for flag -aws: it must be one path, such as aws/sts/ROLE')
    return source.path


def _select_secrets(context: Context, *, has_broker: bool) -> tuple[list[Source], list[str]]:
    """Return the sources and the excluded names, from the flags and the project file."""
    excluded_names = list(context.flags.get_list("exclude"))
    sources = []
    for text in context.flags.get_list("path"):
        try:
            sources.append(parse_source(text))
        except ValueError as error:
            raise UsageFailed(f'invalid value "{text}" for flag -path: {error}') from error
    environment = context.flags.get_string("env")
    if context.flags.is_provided("env") and not environment:  # an unset shell variable must not select the default
        raise UsageFailed("-env is empty")
    # Without -env, a broker ignores the project file, in which a clone could name the broker's own secret.
    if (sources or has_broker) and not environment:
        return sources, excluded_names
    from strongroom_node.cli.launcher.project import load_selection

    selection = load_selection(environment)
    return selection.sources + sources, selection.excluded_names + excluded_names


def _list_allowed_names(context: Context) -> list[str]:
    names = list(context.flags.get_list("allow"))
    home = context.home
    directories = (context.environment.get("XDG_CONFIG_HOME", ""), f"{home}/.config" if home else "")
    directory = next(filter(os.path.isabs, directories), "")  # a relative one would be inside the clone
    path = f"{directory}/strongroom/run.hcl"
    if directory and path_exists(path, follow_symlinks=False, on_error=False):  # HOME may belong to another user
        from strongroom_node.cli.launcher.allowances import load_allowed_names

        names += load_allowed_names(path)
    return names


def _run_program(context: Context) -> int:
    flags = context.flags
    for name in ("output-curl-string", "output-policy", "wrap-ttl"):
        if flags.is_set(name):
            raise UsageFailed(f'-{name} does not apply to this command. Use it with "kv get" or "read".')
    broker = _get_broker_flag(context, "broker")
    aws = _get_broker_flag(context, "aws")
    aws_path = _parse_aws_path(aws) if aws else ""
    has_broker = bool(broker or aws)
    sources, excluded_names = _select_secrets(context, has_broker=has_broker)
    program = find_program(context.arguments, context.environment)
    client = context.create_client()
    reader = SourceReader(client)
    is_windows = sys.platform == "win32"
    builder = EnvironmentBuilder(
        restore_locale(context.environment),
        allowed_names=_list_allowed_names(context),
        excluded_names=excluded_names,
        token=client.token if flags.get_bool("pass-token") else "",
        ignores_case=is_windows,
    )
    mounts = [reader.find_mount(source) for source in sources]
    needs_renewals = has_broker or flags.get_bool("pass-token") or not all(mount.is_kv for mount in mounts)
    if not needs_renewals and not flags.get_bool("watch") and not is_windows:
        readings = reader.read_kv(sources)
        layers = [builder.convert(source, reading.secrets) for source, reading in zip(sources, readings, strict=True)]
        program.replace_process(builder.build(layers))
    context.client_cache.stop_reusing_connections()  # repeating the read of a dynamic secret would create another
    from strongroom_client.session import Session
    from strongroom_node.cli.launcher.supervisor import Launch, supervise

    launch = Launch(program, sources, reader, builder, restarts_on_change=flags.get_bool("watch"))
    if has_broker:
        from strongroom_node.cli.launcher.broker import list_brokers

        launch = launch._replace(brokers=list_brokers(broker, aws_path, client.token))
    session = Session(build_client_settings(flags, context.environment))
    supervise(launch, session, client.token, context.streams.print_stderr)


RUN: Final = Command(
    "[options] -- PROGRAM [ARGUMENTS...]",
    """Runs a program with each key of the given secrets as an environment variable. A later
path wins. A path that ends in a slash is a folder. If a path is missing or denied, nothing
is started.

    $ vault run -path=secret/shop/common -path=secret/shop/prod -- ./app

PREFIX=PATH prefixes the keys and writes them in upper case, here as DB_USERNAME and
DB_PASSWORD. Leases are renewed while the program runs, and revoked when it exits.

    $ vault run -path=DB_=database/creds/shop -- ./app

Without -path, or with -env, the paths come from the nearest .strongroom.hcl:

    $ vault run -env=staging -- ./app

With -broker, the program gets the use of an API key, but not the key. A proxy adds it to the
program's HTTPS requests. This prevents accidents: a program of your user can still read your
token file.

    $ vault run -broker=broker.hcl -- my-agent

With -aws, the AWS SDKs get short-lived credentials from a role, and refresh them by themselves.
Other AWS credentials and ~/.aws are hidden from the program, so set the region in a variable.

    $ vault run -aws=aws/sts/deploy -- terraform apply

The exit code is the program's, or 126 or 127 if it cannot be executed or found.""",
    _run_program,
    flags=(
        Flag(
            "allow",
            "A variable that a secret may set although it can control the program, such as PATH or NODE_OPTIONS, or"
            " although shells do not accept its name. May be repeated, or kept in ~/.config/strongroom/run.hcl.",
            kind="strings",
        ),
        Flag(
            "aws",
            "A path that issues AWS STS credentials, such as aws/sts/ROLE. The project file is then read only with"
            " -env.",
        ),
        Flag(
            "broker",
            "A file with a broker block, or the URL of a shared broker. The project file is then read only with -env.",
            completion="files",
        ),
        Flag("env", "An environment of the project file. Its paths come before those of -path."),
        Flag("exclude", "A variable, with its prefix, to omit from the secrets. May be repeated.", kind="strings"),
        Flag("pass-token", "Give the program your token in VAULT_TOKEN, and renew it.", kind="bool"),
        Flag("path", "A secret or a folder, as PATH or PREFIX=PATH. May be repeated.", kind="strings"),
        Flag("watch", "Restart the program when a secret changes or a lease cannot be extended.", kind="bool"),
    ),
    arguments_min=1,
    arguments_max=UNLIMITED,
    argument_completions=("files",),
    starts_program=True,
)
