"""`operator roll`: restart the nodes of a cluster one at a time."""

import shlex
from collections.abc import Mapping, Sequence
from typing import Final

from strongroom_client.common.durations import SECOND
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.commands.signals import handle_first_signal, interrupt_command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, PENDING, CommandFailed, UsageFailed
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.launcher.program import find_program
from strongroom_node.cli.roll.cluster import POLICY, ClusterClient, check_capabilities
from strongroom_node.cli.roll.decision import Roll
from strongroom_node.cli.roll.members import Members, RollFailed, explain_blockers, parse_members
from strongroom_node.cli.roll.plan import PLACEHOLDER, build_commands
from strongroom_node.cli.roll.runner import RollRunner

EXIT_FAILED: Final = 1
TIMEOUT_SECONDS_MIN: Final = 10
"""The active node takes this long to report a stopped node as unreachable."""

HELP: Final = """Restarts a cluster without an outage, for an upgrade, a kernel update or new
settings. It runs PROGRAM once for each node: first for the standbys, and then
for the active node, after a step-down. Without -yes, it only prints its plan:

    $ vault operator roll -- ssh root@{host} systemctl restart strongroom
    $ vault operator roll -yes -- kubectl delete pod {hostname}

These are replaced within the arguments, without a shell:

  {host}       The host in the node's api_addr, or in its cluster_addr if the
               nodes share an api_addr.
  {hostname}   The name of its machine or pod.
  {node}       Its node ID.

The command continues only when the node runs a new process, has caught up, and
responds at the same addresses as before, including a load balancer's. The next
node must be safe to stop. It waits for the key holders of a sealed node.
It stops at the first failure, and prints how to continue. The exit code 255 of
PROGRAM, which ssh returns after a reboot, is no failure if the node restarts.

-output-policy prints the policy that the token needs.

The exit code is:

  - 0 - all nodes have restarted
  - 1 - the restart failed, or could not start
  - 2 - the plan was printed; add -yes to run it"""


def _run_roll(context: Context) -> int:
    if context.flags.get_bool("output-policy"):
        context.streams.print_line(POLICY)
        return OK
    if not any(PLACEHOLDER.search(word) for word in context.arguments):
        raise UsageFailed(
            "Name a program whose arguments contain {host}, {hostname} or {node}, such as:\n"
            f"{context.program} operator roll -- ssh root@{{host}} systemctl restart strongroom"
        )
    timeout_seconds = context.flags.get_int("timeout") / SECOND
    if timeout_seconds < TIMEOUT_SECONDS_MIN:
        raise UsageFailed(f"-timeout must be at least {TIMEOUT_SECONDS_MIN}s")
    try:
        return _plan_and_run(context, timeout_seconds)
    except CommandFailed as error:
        error.code = EXIT_FAILED  # the default, 2, would mean that only the plan was printed
        raise


def _plan_and_run(context: Context, timeout_seconds: float) -> int:
    context.client_cache.stop_reusing_connections()  # a load balancer must choose a node for each request
    client = context.create_client().with_settings(wrap_ttl="")
    status = context.run_request("Error listing the nodes", lambda: client.call("GET", "sys/ha-status")).data()
    seal = context.run_request("Error reading the seal status", lambda: client.call("GET", "sys/seal-status")).data()
    ignored_blockers = _split_names(context, "ignore-blocker")
    members = parse_members(status, ignored_blockers)
    skipped = _split_names(context, "skip")
    commands = build_commands(members, context.arguments, skipped, is_raft=seal.get("storage_type") == "raft")
    for command in commands.values():
        find_program(command, context.environment)
    check_capabilities(client)
    is_shamir = not seal.get("recovery_seal")
    _print_plan(context, members, commands)
    if is_shamir:
        context.streams.print_line(f"Each node restarts sealed, and needs {seal['t']} of the {seal['n']} key shares.")
    if not context.flags.get_bool("yes"):
        if advice := explain_blockers(members[name] for name in commands):
            context.streams.print_line(advice)
        context.streams.print_line("Nothing was changed. To restart the nodes, add -yes before the program.")
        return PENDING
    context.streams.flush()
    cluster = ClusterClient(client, members, ignored_blockers)
    cluster.discover_balanced_nodes(members)
    runner = RollRunner(context, cluster, commands, timeout_seconds, is_shamir=is_shamir)
    return _restart_nodes(context, runner, skipped)


def _split_names(context: Context, flag: str) -> list[str]:
    return [name for value in context.flags.get_list(flag) for name in value.replace(",", " ").split()]


def _restart_nodes(context: Context, runner: RollRunner, skipped: Sequence[str]) -> int:
    try:
        with handle_first_signal(interrupt_command):
            runner.run()
    except RollFailed as error:
        raise RollFailed(f"{error}\n{_explain_continuation(context, runner.roll, skipped)}") from error
    except KeyboardInterrupt:
        context.streams.print_stderr(f"\nInterrupted.\n{_explain_continuation(context, runner.roll, skipped)}")
        raise
    context.streams.print_line(f"Success! Restarted {', '.join(runner.roll.completed)}.")
    return OK


def _print_plan(context: Context, members: Members, commands: Mapping[str, Sequence[str]]) -> None:
    rows = [
        [name, members[name].state, "yes" if members[name].is_safe_to_stop else "not now", shlex.join(command)]
        for name, command in commands.items()
    ]
    context.streams.print_table(("Node", "State", "Safe To Stop", "Command"), rows)
    context.streams.print_line()


def _explain_continuation(context: Context, roll: Roll, skipped: Sequence[str]) -> str:
    lines = [f'Remaining: {", ".join(sorted(roll.pending))}. Check "{context.program} operator members".']
    names = ",".join([*skipped, *roll.completed])
    flag = f" with -skip={shlex.quote(names)} before the program" if names else ""
    lines.append(f"To continue, repeat this command{flag}.")
    if roll.restart:
        lines.append(f"That runs the program again for {roll.restart.node_id}, which may still be restarting.")
    return "\n".join(lines)


ROLL: Final = Command(
    "[options] -- PROGRAM [ARGUMENT...]",
    HELP,
    _run_roll,
    flags=(
        Flag(
            "ignore-blocker",
            "Codes of restart blockers whose repair takes effect only at a start, such as database_login_rejected"
            " after you have configured a new password. Separated by commas. May be repeated.",
            kind="strings",
        ),
        Flag(
            "lock",
            "Lock the cluster against another roll. Disable this only if the cluster cannot write.",
            kind="bool",
            default="true",
        ),
        Flag("skip", "IDs of nodes not to restart, separated by commas. May be repeated.", kind="strings"),
        Flag(
            "timeout",
            "Limit for each run of the program and each wait. The wait for key holders has no limit.",
            kind="duration",
            default="15m",
        ),
        Flag("yes", "Restart the nodes instead of only printing the plan.", kind="bool"),
    ),
    arguments_max=UNLIMITED,
    starts_program=True,
)
