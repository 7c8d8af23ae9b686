"""`enable`, `disable`, `list`, `tune` and `move`: the same commands for secrets engines and for auth methods."""

from collections.abc import Callable
from typing import Final, NamedTuple

from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.mounts import (
    build_enable_config,
    build_mount_options,
    build_mounts_table,
    build_tune_body,
    declare_enable_flags,
    declare_tune_flags,
    move_mount,
    print_mounts_json_or_yaml,
    read_mounts,
)
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK
from strongroom_node.cli.flags import FORMAT, Completion, Flag
from strongroom_node.cli.formats.go_format import format_go_value
from strongroom_node.cli.output import print_response_warnings

DETAILED: Final = Flag("detailed", "Print detailed information.", kind="bool", variable="DETAILED")


class MountKind(NamedTuple):
    """Secrets engine or auth method, with Vault's messages. `{}` in a message is the mount's type, such as `kv`."""

    noun: str
    enable_success_template: str
    """The template of the phrase after "Success! Enabled", such as `the {}`."""
    enable_error_prefix: str
    list_error_prefix: str
    api_path: str
    prefix: str
    """The path prefix on endpoints that both kinds share: `auth/` or empty."""
    columns: tuple[str, ...] = ("type", "accessor", "description")
    enable_flags: tuple[Flag, ...] = ()
    tune_flags: tuple[Flag, ...] = ()

    def enable(self, context: Context) -> int:
        """Run `enable`."""
        flags = context.flags
        mount_type = context.arguments[0].strip()
        name = flags.get_string("plugin-name") if mount_type == "plugin" else mount_type
        path = (flags.get_string("path").strip("/") or name) + "/"
        body = {
            "type": name,
            "description": flags.get_string("description"),
            "config": build_enable_config(context),
            "local": flags.get_bool("local"),
            "seal_wrap": flags.get_bool("seal-wrap"),
            "external_entropy_access": flags.get_bool("external-entropy-access"),
            "options": build_mount_options(context),
        }
        print_response_warnings(
            context, context.call(self.enable_error_prefix.format(mount_type), "POST", f"{self.api_path}/{path}", body)
        )
        subject = f"{mount_type} plugin" if mount_type == "plugin" else f"{mount_type} {self.noun}"
        context.streams.print_line(f"Success! Enabled {self.enable_success_template.format(subject)} at: {path}")
        return OK

    def disable(self, context: Context) -> int:
        """Run `disable`."""
        path = context.arguments[0].strip("/") + "/"
        print_response_warnings(
            context, context.call(f"Error disabling {self.noun} at {path}", "DELETE", f"{self.api_path}/{path}")
        )
        context.streams.print_line(f"Success! Disabled the {self.noun} (if it existed) at: {path}")
        return OK

    def list(self, context: Context) -> int:
        """Run `list`."""
        mounts = read_mounts(context, self.list_error_prefix, self.api_path)
        if context.format != "table":
            return print_mounts_json_or_yaml(context, mounts)
        if context.flags.get_bool("detailed"):
            context.streams.print_table(*build_mounts_table(mounts, has_token_type=self.prefix == "auth/"))
            return OK
        rows = [
            [path, *(format_go_value(mount.get(key) or "") for key in self.columns)] for path, mount in mounts.items()
        ]
        titles = (key.removeprefix("plugin_").capitalize() for key in self.columns)
        context.streams.print_table(("Path", *titles), rows)
        return OK

    def tune(self, context: Context) -> int:
        """Run `tune`."""
        path = context.arguments[0].strip("/") + "/"
        url = f"sys/mounts/{self.prefix}{path}tune"
        print_response_warnings(
            context, context.call(f"Error tuning {self.noun} {path}", "POST", url, build_tune_body(context))
        )
        context.streams.print_line(f"Success! Tuned the {self.noun} at: {path}")
        return OK

    def move(self, context: Context) -> int:
        """Run `move`."""
        return move_mount(context, self.noun, self.prefix)


def build_mount_commands(
    kind: MountKind, enable_help: str, disable_help: str, tune_help: str, move_help: str
) -> tuple[Command, ...]:
    """Build the `enable`, `disable`, `list`, `tune` and `move` commands of one kind of mount."""
    shared_flags = declare_tune_flags(kind.noun.split()[-1])

    types: Completion = "auth-types" if kind.prefix else "engine-types"
    mounts: Completion = "auth-methods" if kind.prefix else "engines"

    def build_command(usage: str, help_text: str, run: Callable[[Context], int], *flags: Flag) -> Command:
        command = Command(f"[options] {usage}", help_text, run, flags, arguments_min=1, arguments_max=1)
        return command._replace(argument_completions=(types if usage == "TYPE" else mounts,))

    return (
        build_command(
            "TYPE",
            enable_help,
            kind.enable,
            *shared_flags,
            *declare_enable_flags(kind.noun.split()[-1]),
            *kind.enable_flags,
        ),
        build_command("PATH", disable_help, kind.disable),
        Command("[options]", f"Lists the mounted {kind.noun}s.", kind.list, flags=(FORMAT, DETAILED)),
        build_command("PATH", tune_help, kind.tune, *shared_flags, *kind.tune_flags),
        Command(
            "[options] SOURCE DESTINATION",
            move_help,
            kind.move,
            arguments_min=2,
            arguments_max=2,
            argument_completions=("auth-paths" if kind.prefix else "engines",),
        ),
    )
