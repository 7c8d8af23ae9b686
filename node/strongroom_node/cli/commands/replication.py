"""`replication status`, `lost` and `config`: inspect and configure one site (a cluster in replication).

A timeline is a period during which one site was the primary. The loss report lists the writes that a promotion lost.
"""

from typing import Final

from strongroom_client.common.durations import format_duration
from strongroom_client.response import Body
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.plans import report_success
from strongroom_node.cli.commands.replication_site import STREAMING, TIMEOUT, SiteClient
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, UsageFailed
from strongroom_node.cli.flags import FORMAT, OUTPUT, Flag
from strongroom_node.cli.formats.table import escape_controls, format_key_value_table
from strongroom_node.cli.output import print_map, print_map_field, print_value
from strongroom_node.cli.progress import ProgressLine

_STATE_DESCRIPTIONS: Final = {
    "running": "accepting writes",
    "copying": "receiving a full copy",
    STREAMING: "replicating from the primary",
    "revoked": "the primary no longer has this link; link the site again",
    "idle": "demoted; promote the other site",
    "fenced": "another site was promoted; link this one to it",
    "diverged": "has writes that the primary lost; promote it, or link it again",
}
_STATUS_ROWS: Final = {
    "cluster_id": "Cluster ID",
    "timeline": "Timeline",
    "copies": "Full Copies",
    "last_wal": "Last Index",
    "last_remote_wal": "Primary's Index",
    "last_error": "Last Error",
}


def format_lag(status: Body) -> str:
    """Format a secondary's lag, which is unknown until its first pull after startup."""
    return "unknown" if status.get("lag_seconds") is None else f"{status['lag_seconds']:.1f}s"


def _show_status(context: Context) -> int:
    site = SiteClient(context)
    state = context.flags.get_string("wait")
    if state and state not in _STATE_DESCRIPTIONS:
        raise UsageFailed(f"-wait must be one of: {', '.join(_STATE_DESCRIPTIONS)}")
    with ProgressLine(context.streams.stderr) as progress:
        status = site.wait_for_state(progress, state) if state else site.read_status(ignore_dry_run=False)
    if context.flags.get_string("field"):
        return print_map_field(context, status)
    if context.format != "table":
        return print_value(context, status)
    rows = [("Mode", status["mode"])]
    if "state" in status:
        rows.append(("State", f"{status['state']} ({_STATE_DESCRIPTIONS.get(status['state'], 'unknown')})"))
    if "lag_seconds" in status:
        rows.append(("Lag", format_lag(status)))
    rows += [
        (title, escape_controls(str(status[key]))) for key, title in _STATUS_ROWS.items() if status.get(key, "") != ""
    ]
    context.streams.print_line(format_key_value_table(rows))
    for key, title in (("secondaries", "Secondary"), ("primaries", "Primary")):
        links = [
            [
                link["node_id"],
                link["api_address"],
                link["connection_status"],
                _format_time(link["last_heartbeat"]),
                link["last_error"],
            ]
            for link in status.get(key, ())
        ]
        _print_section(context, (title, "Address", "Connection", "Last Heartbeat", "Error"), links)
    return OK


def _format_time(timestamp: str) -> str:
    return f"{timestamp[:19]}Z" if timestamp else "never"


def _print_section(context: Context, header: tuple[str, ...], rows: list[list[str]]) -> None:
    if rows:
        context.streams.print_line()
        context.streams.print_table(header, [[escape_controls(cell) or "-" for cell in row] for row in rows])


def _show_loss_report(context: Context) -> int:
    site = SiteClient(context)

    def read_report() -> Body:
        return site.read("reading the loss report", "lost")

    with ProgressLine(context.streams.stderr) as progress:
        report = read_report()
        if context.flags.get_bool("wait") and not report["exact"]:
            report = site.poll(
                progress,
                "an exact loss report",
                read_report,
                lambda data: data["exact"],
                lambda _: "the old primary has not sent its report",
            )
    if context.format != "table":
        return print_value(context, report)
    changes = report["changes"]
    leases = report.get("unrevoked_leases", [])
    if not report["exact"]:
        since = f" after {_format_time(report['last_time'])}" if report["last_time"] else ""
        context.streams.print_line(f"The report is not exact: any write{since} may be lost.")
    else:
        context.streams.print_line("The report is exact." if changes or leases else "No write was lost.")
    _print_section(context, ("Lost Change", "Operation"), [[change["path"], change["operation"]] for change in changes])
    _print_section(context, ("Unrevoked Lease", "Account"), [[lease["lease_id"], lease["account"]] for lease in leases])
    if leases:
        context.streams.print_line("\nThese credentials stay valid until you delete them in their external systems.")
    if report["snapshot"]:
        location = escape_controls(f"{report['snapshot']} on the node {report['snapshot_node']}")
        context.streams.print_line(f"\nThis site's former data is in the snapshot {location}.")
    return OK


def _configure_reads(context: Context) -> int:
    site = SiteClient(context)
    flags = context.flags
    fields: Body = {}
    if flags.is_provided("serve-reads"):
        fields["serve_reads"] = flags.get_bool("serve-reads")
    if flags.is_provided("max-staleness"):
        fields["max_staleness"] = format_duration(flags.get_int("max-staleness"))
    if fields:
        site.write("configuring reads", "secondary/config", **fields)
        return report_success(
            context, f"Configured {site.address}. The settings apply while it is a secondary.", fields
        )
    data = site.read("reading the configuration", "secondary/config")
    return print_map(
        context, data | {"max_staleness": f"{data['max_staleness']}s"} if context.format == "table" else data
    )


STATUS: Final = Command(
    "[options]",
    """Prints a site's role, its state and lag, and its links to other sites. It needs no token.

    $ vault replication status -address=https://west.example.com:8200
    $ vault replication status -wait=fenced""",
    _show_status,
    flags=(
        *OUTPUT,
        Flag("wait", "First wait until the site is in this state.", choices=tuple(_STATE_DESCRIPTIONS)),
        TIMEOUT,
    ),
)
LOST: Final = Command(
    "[options]",
    """Lists the writes that the last promotion lost, and the credentials that could not be revoked.
The report is exact once the old primary is reachable and has been fenced. It contains no secret values.

    $ vault replication lost -wait""",
    _show_loss_report,
    flags=(FORMAT, Flag("wait", "First wait until the report is exact.", kind="bool"), TIMEOUT),
)
CONFIG: Final = Command(
    "[options]",
    """Sets whether a site serves reads while it is a secondary, or prints these settings.
They are not replicated, so set them at both sites.

    $ vault replication config -serve-reads -max-staleness=10s""",
    _configure_reads,
    flags=(
        FORMAT,
        Flag("serve-reads", "Serve reads, and redirect writes to the primary.", kind="*bool"),
        Flag("max-staleness", "The lag above which reads are rejected.", kind="duration"),
    ),
)
