"""`replication switchover`, `promote` and `demote`."""

from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.plans import YES, confirm_plan, report_success
from strongroom_node.cli.commands.replication import format_lag
from strongroom_node.cli.commands.replication_link import SECONDARY, require_secondary_address
from strongroom_node.cli.commands.replication_site import STREAMING, TIMEOUT, SiteClient, has_caught_up
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import SERVER_ERROR, CommandFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.progress import ProgressLine


def _switch_over(context: Context) -> int:
    primary = SiteClient(context)
    secondary = SiteClient(context, require_secondary_address(context))
    primary_status = primary.read_status()
    secondary_status = secondary.read_status()
    is_same_cluster = primary_status.get("cluster_id") == secondary_status.get("cluster_id")
    if is_same_cluster and (primary_status["mode"], secondary_status["mode"]) == ("secondary", "primary"):
        raise CommandFailed(
            f"{primary.address} is not the primary: {secondary.address} already is. Nothing was changed."
            " If you are repeating an interrupted switchover, it has completed."
        )
    if problem := _find_switchover_blocker(primary, primary_status, secondary, secondary_status):
        raise CommandFailed(f"{problem} Nothing was changed.")
    # Read the report of lost writes only to check that the secondary accepts the token.
    secondary.read(f"checking the token at {secondary.address}", "lost", ignore_dry_run=True)
    is_demoted = primary_status["state"] == "idle"
    steps = [] if is_demoted else [f"Demote {primary.address}. Writes fail until the next step is done."]
    steps.append(f"Promote {secondary.address}, whose lag is {format_lag(secondary_status)}, once it has all writes.")
    confirm_plan(context, [*steps, f"Wait until {primary.address} replicates from it."])
    with ProgressLine(context.streams.stderr) as progress:
        progress.start_step(1, 3)
        progress.show_elapsed_time("Demoting the primary")
        if not is_demoted:
            primary.write(f"demoting {primary.address}", "primary/demote")
        progress.start_step(2, 3)
        progress.show_elapsed_time("Promoting the secondary")
        try:
            report = secondary.write(f"promoting {secondary.address}", "secondary/promote").data()
        except CommandFailed as error:
            raise CommandFailed(
                f"{error}\n\n{primary.address} is demoted, so no site may be accepting writes. Repeat this command."
                f" If {secondary.address} has failed and was not promoted, undo the demotion:"
                f"\n{context.program} replication promote -address={primary.address} -force -yes"
            ) from None
        is_lossless = report["exact"]
        if is_lossless:
            progress.start_step(3, 3)
            try:
                primary.wait_for_state(progress, STREAMING)
            except CommandFailed as error:
                raise CommandFailed(f"{secondary.address} is the primary, and no write was lost.\n{error}") from None
    code = _report_promotion(context, secondary, report)
    return code if is_lossless else SERVER_ERROR


def _find_switchover_blocker(
    primary: SiteClient, primary_status: Body, secondary: SiteClient, secondary_status: Body
) -> str:
    """Return why a switchover could lose writes or fail halfway, or "". An already demoted primary is accepted."""
    if primary_status.get("state") not in {"running", "idle"}:
        return f"{primary.address} is not the primary; its mode is {primary_status['mode']}."
    if secondary_status["mode"] != "secondary" or secondary_status["cluster_id"] != primary_status["cluster_id"]:
        return f"{secondary.address} is not a secondary of {primary.address}; its mode is {secondary_status['mode']}."
    if secondary_status["state"] != STREAMING:
        return f"{secondary.address} is not replicating from the primary; its state is {secondary_status['state']}."
    if secondary_status["last_error"]:
        return f"{secondary.address} cannot replicate: {secondary_status['last_error']}."
    if not has_caught_up(secondary_status):
        return f"{secondary.address} has not caught up; its lag is {format_lag(secondary_status)}."
    return ""


def _promote_site(context: Context) -> int:
    site = SiteClient(context)
    is_forced = context.flags.get_bool("force")
    status = site.read_status()
    if status["mode"] != "secondary":
        raise CommandFailed(f"{site.address} is not a secondary; its mode is {status['mode']}")
    steps = [f"Make {site.address} the primary. Its state is {status['state']}, and its lag is {format_lag(status)}."]
    if is_forced:
        steps.append("Discard the writes that it has not received, and fence the old primary once it is reachable.")
    else:
        steps.append(
            "First pull all writes from the demoted primary. If it does not respond in 25 seconds, they are lost."
        )
    confirm_plan(context, steps)
    try:
        report = site.write(f"promoting {site.address}", "secondary/promote", force=is_forced).data()
    except CommandFailed as error:
        if "force=true" in str(error):
            raise CommandFailed(f"{error}\n\nTo set force=true, add -force.") from None
        raise
    return _report_promotion(context, site, report)


def _report_promotion(context: Context, site: SiteClient, report: Body) -> int:
    is_lossless = report["exact"]
    if is_lossless:
        return report_success(context, f"{site.address} is the primary. No write was lost.", report)
    since = f" after {report['last_time'][:19]}Z" if report["last_time"] else ""
    code = report_success(context, f"{site.address} is the primary.", report)
    context.streams.print_stderr(
        f"WARNING! Writes{since} may be lost. Stop client traffic to the old primary."
        f' Once it is fenced, "{context.program} replication lost" lists them.'
    )
    return code


def _demote_site(context: Context) -> int:
    site = SiteClient(context)
    status = site.read_status()
    if status["mode"] != "primary":
        raise CommandFailed(f"{site.address} is not a primary; its mode is {status['mode']}")
    confirm_plan(
        context, [f"Demote {site.address}. It will reject client requests, and replicate from the next promoted site."]
    )
    site.write(f"demoting {site.address}", "primary/demote")
    return report_success(context, f"Demoted {site.address}. Now promote a secondary.")


SWITCHOVER: Final = Command(
    "[options]",
    """Swaps the roles of the primary at -address and the site at -secondary, without losing a
write. It first checks that the secondary has caught up and accepts the token. Writes fail
briefly. If the command is interrupted, run it again. It exits with 2 if the secondary was
promoted without reaching the old primary.

    $ vault replication switchover -secondary=https://west.example.com:8200 -yes""",
    _switch_over,
    flags=(FORMAT, SECONDARY, TIMEOUT._replace(default="1m"), YES),
)
PROMOTE: Final = Command(
    "[options]",
    """Promotes the secondary at -address to primary. After a disaster, stop client traffic to the
old primary and use -force. While both sites are healthy, use "replication switchover".

    $ vault replication promote -address=https://west.example.com:8200 -force -yes""",
    _promote_site,
    flags=(FORMAT, Flag("force", "Promote immediately, even if writes are lost.", kind="bool"), YES),
)
DEMOTE: Final = Command(
    "[options]",
    """Demotes a primary. It stops accepting writes, so that "replication promote" loses none. Use
these two commands instead of "replication switchover" if no machine can reach both sites.

    $ vault replication demote -yes""",
    _demote_site,
    flags=(FORMAT, YES),
)
