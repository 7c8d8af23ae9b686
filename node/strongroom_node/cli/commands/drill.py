"""`operator drill`: rehearse a failover under load, or a recovery from the backups."""

import itertools
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from strongroom_client.common.durations import SECOND
from strongroom_client.errors import ClientError
from strongroom_client.response import Body
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.backups.api import MARKER_PATH
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands import recovery_drill
from strongroom_node.cli.context import Context
from strongroom_node.cli.drill.addresses import find_reachable_standbys, is_active_node
from strongroom_node.cli.drill.load import REQUEST_TIMEOUT_SECONDS, LoadGenerator
from strongroom_node.cli.drill.report import build_report, format_report
from strongroom_node.cli.errors import OK, PENDING, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import ProgressLine

API_PATH: Final = "sys/drill"
EXIT_FAILED: Final = 1
SILENCE_SECONDS_MAX: Final = 30
"""Maximum duration of a `silence` drill, in which the active node stops responding to the other nodes."""

POLL_INTERVAL_SECONDS: Final = 0.2
POLL_TIMEOUT_SECONDS: Final = 1.0
"""Timeout of one status poll. It is short, because a load balancer may route a poll to the unresponsive node."""

LOAD_AFTER_FAULT_SECONDS: Final = 2.0
"""How long the load continues after the fault, to catch a second election when the former active node rejoins."""

RECOVERY_SECONDS_MAX: Final = 20.0
"""Maximum wait for the cluster to serve again after the fault: several elections at the slowest Raft timings."""

POLICY: Final = """path "sys/drill" {
  capabilities = ["read", "update", "delete", "sudo"]
}
path "strongroom-drill/*" {
  capabilities = ["create", "read"]
}"""

_FAILOVER_FLAGS: Final = ("max-gap", "seconds", "via")
_RECOVERY_FLAGS: Final = ("config", "from", "max-loss", "recovery-keys", "schedule")

HELP: Final = """Rehearses a failover on a running cluster, and measures the impact on clients.
The command sends 20 reads and 20 writes a second to a temporary mount, fails
the active node, and then reads every acknowledged write back. KIND is one of:

  step-down   The active node transfers leadership, as in a planned restart.
  silence     The active node stops responding to the cluster for -seconds, as
              a frozen host would, and then resumes automatically.

The failover is real, and affects other clients too. Without -yes, the
command only prints its plan:

    $ vault operator drill step-down
    $ vault operator drill silence -seconds=5 -max-gap=2s -yes

A drill is rejected if the cluster cannot tolerate the loss of its active node,
during a snapshot restore, and within a minute of the last drill. It is aborted
if another node fails. If this command is killed, the cluster ends the drill
and removes the mount.

The KIND "recovery" causes no fault. It writes a marker, waits until the log
archive has it, and then recovers the backup into TMPDIR with each seal of
-config, boots the result, and finds the marker. It prints the loss window and
the recovery time. Key shares are prompted for, or read from standard input.

    $ vault operator drill recovery -config=server.hcl -from=s3://bucket/prefix -yes

-output-policy prints the policy that the token needs.

The exit code is:

  - 0 - the drill passed
  - 1 - the drill failed, was rejected, or could not run
  - 2 - the plan was printed; add -yes to run it"""


def _run_drill(context: Context) -> int:
    kind = context.arguments[0]
    if kind not in {"step-down", "silence", "recovery"}:
        raise UsageFailed(f'Unknown kind of drill "{kind}": use "step-down", "silence" or "recovery"')
    is_recovery = kind == "recovery"
    for name in _FAILOVER_FLAGS if is_recovery else _RECOVERY_FLAGS:
        if context.flags.is_provided(name):
            raise UsageFailed(f'-{name} does not apply to "{kind}"')
    request = {} if is_recovery else _build_request(context)
    if context.flags.get_bool("output-policy"):
        context.streams.print_line(recovery_drill.POLICY if is_recovery else POLICY)
        return OK
    context.client_cache.stop_reusing_connections()  # a load balancer must choose a node for each request
    try:
        client = context.create_client().with_settings(wrap_ttl="")
        if client.is_dry_run:
            path = MARKER_PATH if is_recovery else API_PATH
            context.call("", "POST", path, request)  # a dry run prints the request instead of sending it
        return (
            recovery_drill.run_recovery_drill(context, client)
            if is_recovery
            else _plan_and_run(context, client, request)
        )
    except CommandFailed as error:
        error.code = EXIT_FAILED  # the default, 2, would mean that only the plan was printed
        raise


def _build_request(context: Context) -> Body:
    kind = context.arguments[0]
    seconds = context.flags.get_int("seconds")
    if context.flags.get_int("max-gap") <= 0:
        raise UsageFailed("-max-gap must be positive")
    if kind == "step-down":
        if context.flags.is_provided("seconds"):
            raise UsageFailed('-seconds applies only to "silence"')
        return {"kind": kind}
    if not 1 <= seconds <= SILENCE_SECONDS_MAX:
        raise UsageFailed(f"-seconds must be between 1 and {SILENCE_SECONDS_MAX}")
    return {"kind": kind, "seconds": seconds}


def _plan_and_run(context: Context, client: SyncClient, request: Body) -> int:
    status = context.run_request("Error planning the drill", lambda: client.call("GET", API_PATH)).data()
    if not status["ready"]:
        raise CommandFailed(f"Drill rejected: {status['reason']}.")
    _check_capabilities(client, status["mount"])
    try:
        clients = _create_load_clients(context, client, request, status)
    except ClientError as error:
        raise CommandFailed(f"Error planning the drill: {error}") from error
    plan = {
        **request,
        "node": status["active_node"],
        "node_address": status["api_addresses"].get(status["active_node"], ""),
        "mount": status["mount"],
        "addresses": [load_client.settings.address for load_client in clients],
        "max_gap_seconds": context.flags.get_int("max-gap") / SECOND,
    }
    is_table = context.format == "table"
    if is_table:
        context.streams.print_line(_format_plan(plan))
    if not context.flags.get_bool("yes"):
        if is_table:
            context.streams.print_line("Nothing was changed. To run the drill, add -yes.")
        else:
            print_value(context, plan)
        return PENDING
    context.streams.flush()
    drill = context.run_request("Error starting the drill", lambda: client.call("POST", API_PATH, request)).data()
    try:
        report = _measure_failover(context, clients, drill, plan["max_gap_seconds"])
    finally:
        _remove_drill_mount(context, clients[0], drill)
    if is_table:
        context.streams.print_line(format_report(report))
    else:
        print_value(context, {**report, "addresses": plan["addresses"]})
    return OK if report["passed"] else EXIT_FAILED


def _check_capabilities(client: SyncClient, mount: str) -> None:
    """Reject a token that could cause the failover but not measure it."""
    try:
        response = client.call("POST", "sys/capabilities-self", {"paths": [f"{mount}key-0"]})
    except ClientError:
        # A token without the default policy may be denied `sys/capabilities-self`. If it cannot write to the mount
        # either, the drill is cancelled when its first write is denied.
        return
    capabilities = set(response.data().get("capabilities") or ())
    if "root" not in capabilities and not {"create", "read"} <= capabilities:
        raise CommandFailed(f"The token cannot use the drill's temporary mount. It needs this policy:\n\n{POLICY}")


def _create_load_clients(context: Context, client: SyncClient, request: Body, status: Body) -> list[SyncClient]:
    """Create a client for each address that receives load. Raises ClientError if a `-via` address does not work."""
    client = client.with_settings(timeout_seconds=REQUEST_TIMEOUT_SECONDS, retries_max=0, overload_retries_max=0)
    if addresses := context.flags.get_list("via"):
        clients = [client.with_settings(address=address) for address in addresses]
        for load_client in clients:
            load_client.call("GET", API_PATH)
        return clients
    active_node_and_addresses = status["active_node"], status["api_addresses"]
    if request["kind"] != "silence" or not is_active_node(client, *active_node_and_addresses):
        return [client]
    addresses = find_reachable_standbys(client, *active_node_and_addresses)
    if not addresses:
        raise CommandFailed(
            f"{client.settings.address} is the node that the drill would isolate, and no standby is reachable"
            " from here at its api_addr. Pass the address of a standby or a load balancer with -via."
        )
    return [client.with_settings(address=address) for address in addresses]


def _format_plan(plan: Body) -> str:
    fault = f"stops responding for {plan['seconds']} s" if plan["kind"] == "silence" else "steps down"
    return (
        f"fault   the active node, {plan['node']} at {plan['node_address']}, {fault}\n"
        f"load    on the temporary mount {plan['mount']}, through {', '.join(plan['addresses'])}\n"
        f"limits  no acknowledged write lost, no gap longer than {plan['max_gap_seconds']:g} s\n"
    )


def _measure_failover(context: Context, clients: Sequence[SyncClient], drill: Body, max_gap_seconds: float) -> Body:
    """Keep the cluster under load until the drill is over, verify the writes, and build the report."""
    load = LoadGenerator(clients, drill["mount"])
    with ProgressLine(context.streams.stderr) as progress:
        progress.start_step(1, 2)
        with load.run():
            drill = _wait_for_outcome(clients, drill, load, progress)
        progress.start_step(2, 2)
        verification = load.verify(
            lambda verified_count, total: progress.show_count("Verifying", verified_count, "writes", total)
        )
    if drill["state"] == "running":
        # On an overloaded machine, each of the short polls may have timed out.
        drill = _poll_drill(clients[0].with_settings(timeout_seconds=RECOVERY_SECONDS_MAX), drill)
    return build_report(drill, load, verification, max_gap_seconds)


def _wait_for_outcome(clients: Sequence[SyncClient], drill: Body, load: LoadGenerator, progress: ProgressLine) -> Body:
    """Poll until the drill is over and requests succeed again, or until the deadline. Return its last state."""
    pollers = itertools.cycle([client.with_settings(timeout_seconds=POLL_TIMEOUT_SECONDS) for client in clients])
    fault_time = load.start_time + drill["warmup_seconds"]
    resume_time = fault_time + drill["seconds"]
    load_end_time = resume_time + LOAD_AFTER_FAULT_SECONDS
    while (now := time.monotonic()) < resume_time + RECOVERY_SECONDS_MAX:
        if now < resume_time:
            phase = "Warming up" if now < fault_time else "Active node is not responding"
            progress.show_bar(phase, (now - load.start_time) / (resume_time - load.start_time))
        else:
            progress.show_elapsed_time("Recovering")
        if not load.acknowledged and any(sample.failure == "403" for sample in load.writes):
            raise CommandFailed(f"Drill cancelled: the token cannot write to the mount. It needs:\n\n{POLICY}")
        if drill["state"] == "running":
            drill = _poll_drill(next(pollers), drill)
            load_end_time = max(load_end_time, now + LOAD_AFTER_FAULT_SECONDS)
        elif drill["state"] == "aborted" or (now >= load_end_time and load.has_recovered(resume_time)):
            break
        time.sleep(POLL_INTERVAL_SECONDS)
    return drill


def _poll_drill(client: SyncClient, drill: Body) -> Body:
    with suppress(ClientError):
        latest_drill: Body | None = client.call("GET", API_PATH).data().get("latest")
        if latest_drill and latest_drill["id"] == drill["id"]:
            return latest_drill
    return drill


def _remove_drill_mount(context: Context, client: SyncClient, drill: Body) -> None:
    """Remove the temporary mount, or report when the cluster will remove it."""
    try:
        client.call("DELETE", API_PATH)
    except ClientError:
        hint = f"The cluster removes it at {drill['expire_time']}."
        context.streams.print_stderr(f"WARNING! The temporary mount {drill['mount']} could not be removed yet. {hint}")


DRILL: Final = Command(
    "[options] KIND",
    HELP,
    _run_drill,
    flags=(
        FORMAT,
        Flag(
            "config",
            "For recovery: a server configuration with seal stanzas. May be repeated.",
            kind="strings",
            completion="files",
        ),
        Flag("from", "For recovery: the schedule's path_prefix, as for operator recover."),
        Flag(
            "max-gap",
            "Fail if reads or writes are unavailable for longer than this duration.",
            kind="duration",
            default="5s",
        ),
        Flag(
            "max-loss",
            "For recovery: fail if the marker is not archived within this duration.",
            kind="duration",
            default="30s",
        ),
        Flag("recovery-keys", "For recovery: also try the recovery keys.", kind="bool"),
        Flag("schedule", "For recovery: the snapshot schedule, if -from does not identify it."),
        Flag(
            "seconds",
            f"Duration of a silence drill in seconds, from 1 to {SILENCE_SECONDS_MAX}.",
            kind="int",
            default="5",
        ),
        Flag(
            "via",
            "Send the load through this address. May be repeated. The default is the server's address, or the "
            "standbys if that address is the node that the drill isolates.",
            kind="strings",
        ),
        Flag("yes", "Run the drill instead of only printing the plan.", kind="bool"),
    ),
    arguments_min=1,
    arguments_max=1,
)
