"""`kv move` and `kv copy`."""

from functools import partial
from typing import Any, Final

from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.kv_path import MOUNT, prepend_mount
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, CommandFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.counts import format_count
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import ProgressLine


def _transfer_secrets(context: Context, *, is_copy: bool) -> int:
    source, target = (prepend_mount(context, path) for path in context.arguments)
    body = {"from": source, "to": target, "copy": is_copy, "batched": context.flags.get_bool("batched")}
    verb, progress_label, past_tense = ("copy", "Copying", "Copied") if is_copy else ("move", "Moving", "Moved")
    with ProgressLine(context.streams.stderr) as progress:
        progress.show_elapsed_time("Checking")
        plan = context.call(
            f"Error {progress_label.lower()} secrets", "PUT", "sys/move", {**body, "dry_run": True}
        ).data()
    is_table = context.format == "table"
    is_confirmed = context.flags.get_bool("yes")
    if is_table:
        context.streams.print_line(escape_controls(f"Plan: {verb} {_describe_transfer(plan)}."))
        if plan["already_copied"]:
            context.streams.print_line(f"Already copied: {format_count(plan['already_copied'], 'secret')}.")
        for line in _describe_policies(plan["policies"]):
            context.streams.print_line(escape_controls(line))
        if plan.get("unsynced"):  # 0.10.0 omits it
            context.streams.print_line(
                f"Secret sync will delete the cloud copies of {format_count(plan['unsynced'], 'secret')}."
                f' To sync a new path: "{context.program} sync add DESTINATION PATH"'
            )
    result = {**plan, **_run_batches(context, progress_label, body, plan["secrets"])} if is_confirmed else plan
    if not is_table:
        print_value(
            context, {name: value for name, value in result.items() if name != "next"} | {"applied": is_confirmed}
        )
    elif is_confirmed:
        context.streams.print_line(escape_controls(f"Success! {past_tense} {_describe_transfer(result)}."))
    elif plan["secrets"]:
        context.streams.print_line("To apply the plan, run the command again with -yes.")
    return PENDING if plan["secrets"] and not is_confirmed else OK


def _run_batches(context: Context, progress_label: str, body: dict[str, Any], total: int) -> dict[str, int]:
    """Run all batches, and return the numbers of secrets and versions. An atomic move has one batch."""
    counts, cursor = {"secrets": 0, "versions": 0}, ""
    with ProgressLine(context.streams.stderr) as progress:
        while True:
            progress.show_count(progress_label, counts["secrets"], "secrets", total)
            try:
                data = context.call(
                    f"Error {progress_label.lower()} secrets", "PUT", "sys/move", {**body, "after": cursor}
                ).data()
            except CommandFailed as error:
                if not cursor:
                    raise
                hint = f"{counts['secrets']:,} of {total:,} secrets were processed. Run the command again to resume."
                raise CommandFailed(f"{error}\n\n{hint}") from error
            counts = {name: count + data[name] for name, count in counts.items()}
            cursor = data["next"]
            if not cursor:
                return counts


def _describe_transfer(data: dict[str, Any]) -> str:
    secrets = format_count(data["secrets"], "secret")
    versions = format_count(data["versions"], "version")
    return f"{secrets} with {versions} from {data['from']} to {data['to']}"


def _describe_policies(policies: list[dict[str, Any]] | None) -> list[str]:
    if policies is None:
        return [
            "Policies were not compared: the token is not permitted to use `policy who`, or the folder is too large."
        ]
    return [
        f'Policy "{policy["name"]}" will {phrase} to read {format_count(policy[field], "secret")}.'
        for field, phrase in (("gains", "be able"), ("losses", "no longer be able"))
        for policy in policies
        if policy[field]
    ]


def _declare_command(verb: str, text: str) -> Command:
    return Command(
        "[options] SOURCE DESTINATION",
        f"""{text}
The path of a folder ends with a slash. If access to any secret is denied, or its
destination exists, nothing is changed. Without -yes, the command prints its plan and
exits with 2. -mount applies to both paths.

    $ vault kv {verb} -yes secret/team/ secret/shop/""",
        partial(_transfer_secrets, is_copy=verb == "copy"),
        flags=(
            FORMAT,
            MOUNT,
            Flag("batched", "Split a large folder across transactions. Rerun the command to resume.", kind="bool"),
            Flag("yes", f"{verb.capitalize()} the secrets after printing the plan.", kind="bool"),
        ),
        arguments_min=2,
        arguments_max=2,
    )


MOVE: Final = _declare_command(
    "move", "Atomically moves a KV v2 secret or folder with all versions, within or between mounts."
)
COPY: Final = _declare_command(
    "copy", "Atomically copies a KV v2 secret or folder with all versions, within or between mounts."
)
