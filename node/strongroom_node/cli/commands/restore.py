"""`secrets restore`, `auth restore` and `namespace restore`: list the trash, or restore one of its entries.

`trash restore` finds an entry of any kind, and restores it with the same code.
"""

from typing import Final, NamedTuple

from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.namespace import enter_parent_namespace
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_response_warnings, print_value

TO_FLAG: Final = Flag("to", "Restore it at this path instead.")


class TrashKind(NamedTuple):
    """The entries below one path of `sys/trash/`. The defaults are those of mounts."""

    noun: str
    api_path: str
    list_field: str = "mounts"
    id_field: str = "accessor"
    """The field and the flag that select one of several entries with the same path."""
    participle: str = "disabled"
    columns: tuple[tuple[str, str], ...] = (("Path", "path"), ("Type", "type"), ("Accessor", "accessor"))

    def restore(self, context: Context) -> int:
        """Run the command."""
        flags = context.flags
        if not context.arguments:
            if any(map(flags.is_set, (self.id_field, "to", "yes"))):
                raise UsageFailed(f"Specify the PATH at which the {self.noun} was {self.participle}")
            return self._list_trash(context)
        path = context.arguments[0].strip("/")
        if not path:
            raise UsageFailed("The path is empty")
        context, name = enter_parent_namespace(context) if self.list_field == "namespaces" else (context, path)
        url = f"{self.api_path}/{name}"
        return self.restore_entry(context, f"{path}/", url, flags.get_string(self.id_field), flags.get_string("to"))

    def restore_entry(self, context: Context, path: str, url: str, entry_id: str, target: str) -> int:
        """Print the plan for one entry, and apply it with -yes. `entry_id` may be empty if the path has only one."""
        flags = context.flags
        error_prefix = f"Error restoring {escape_controls(path)}"
        is_table = context.format == "table"
        is_confirmed = flags.get_bool("yes")
        body = {self.id_field: entry_id, "to": target}
        plan = context.call(error_prefix, "PUT", url, {**body, "dry_run": True}).data()
        if is_table:
            noun = f"{plan['type']} {self.noun}" if plan.get("type") else self.noun
            subject = f"the {noun} that was {self.participle} at {plan[f'{self.participle}_time'][:19]}Z"
            context.streams.print_line(escape_controls(f"Plan: restore {subject} to {plan['to']}."))
        if is_confirmed:
            response = context.call(error_prefix, "PUT", url, {**body, self.id_field: plan[self.id_field]})
            print_response_warnings(context, response)
        if not is_table:
            print_value(context, {**plan, "applied": is_confirmed})
        elif is_confirmed:
            context.streams.print_line(escape_controls(f"Success! Restored the {self.noun} at: {plan['to']}"))
        else:
            context.streams.print_line("To apply the plan, run the command again with -yes.")
        return OK if is_confirmed else PENDING  # exit code 2: the plan was printed but not applied

    def _list_trash(self, context: Context) -> int:
        data = context.call(f"Error listing {self.participle} {self.noun}s", "GET", self.api_path).data()
        if context.format != "table":
            return print_value(context, data)
        rows = [
            [escape_controls(str(entry[name])) for _, name in self.columns]
            + [f"{entry[name][:19]}Z" for name in (f"{self.participle}_time", "expire_time")]
            for entry in data[self.list_field]
        ]
        if rows:
            titles = (*(title for title, _ in self.columns), self.participle.capitalize(), "Expires")
            context.streams.print_table(titles, rows)
        else:
            reason = "" if data["undo_window"] else " The server's undo_window is 0, so every deletion is permanent."
            context.streams.print_line(f"No {self.noun} can be restored.{reason}")
        return OK

    def build_command(self, summary: str, example: str) -> Command:
        """Build the command. `summary` says what returns."""
        return Command(
            "[options] [PATH]",
            f"""{summary}
Without PATH, lists those that were {self.participle} within the server's undo_window.
Without -yes, the command prints its plan and exits with 2.

    $ vault {example}""",
            self.restore,
            flags=(
                FORMAT,
                Flag(self.id_field, f"Selects one of several {self.noun}s that were {self.participle} at PATH."),
                TO_FLAG,
                Flag("yes", "Restore it after printing the plan.", kind="bool"),
            ),
            arguments_max=1,
        )


KINDS: Final = frozendict(
    secret=TrashKind("secret", "sys/trash/secrets", id_field="id", participle="deleted"),
    key=TrashKind("transit key", "sys/trash/keys", id_field="id", participle="deleted"),
    mount=TrashKind("secrets engine", "sys/trash/mounts"),
    auth=TrashKind("auth method", "sys/trash/auth"),
    namespace=TrashKind(
        "namespace",
        "sys/trash/namespaces",
        list_field="namespaces",
        id_field="id",
        participle="deleted",
        columns=(("Path", "path"), ("ID", "id"), ("Mounts", "mounts"), ("Bytes", "bytes")),
    ),
)

SECRETS_ENGINE: Final = KINDS["mount"].build_command(
    "Restores a secrets engine with its data and settings. Its leases stay revoked.", "secrets restore -yes secret/"
)
AUTH_METHOD: Final = KINDS["auth"].build_command(
    "Restores an auth method with its data, settings and aliases. Its tokens stay revoked.",
    "auth restore -yes userpass/",
)
NAMESPACE: Final = KINDS["namespace"].build_command(
    "Restores a namespace with its mounts, policies and identities. Its tokens and leases stay revoked.",
    "namespace restore -yes team",
)
